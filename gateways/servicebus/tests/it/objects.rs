//! What operators see of entities, sessions and connections, and what a file keeps of them.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, condition};
use phalanx_client::{Message, Queue, QueueSettings};
use phalanx_gateway::Gateway as _;
use phalanx_gateway::objects::{Change, Field, ObjectError, Owner, Query, Role, Stored, Value};
use phalanx_gateway_servicebus::{ServiceBusGateway, Settings};
use phalanx_gateway_testkit::{ObserverRules, Operator};
use serde_json::json;

use crate::sessions::{session, session_receiver};
use crate::support::Fixture;

async fn start() -> (Fixture, Operator) {
    let fixture = Fixture::start_with(Settings::default(), ObserverRules).await;
    let operator = Operator::of(&fixture.gateway);
    (fixture, operator)
}

#[tokio::test(start_paused = true)]
async fn a_file_keeps_properties_rules_and_native_settings_as_they_were_written() {
    let ((_source, first), (target, second)) = (start().await, start().await);
    let queue = json!({
        "LockDuration": "PT45S",
        "UserMetadata": "007",
        "ForwardDeadLetteredMessagesTo": "Events",
        "phalanx": { "length_max": 500, "annotations": { "team": "shop" } },
        "phalanx_dead_letters": { "ttl": "1h" },
    });
    let typed = json!({ "a": 5, "b": "5", "c": { "long": "5" } });
    let rules = json!([
        { "Name": "large", "Filter": "amount > 100", "Action": "SET size = 'L'" },
        { "Name": "none", "Filter": false },
        { "Name": "red", "Filter": { "Label": "red", "Properties": typed } },
    ]);
    let subscription =
        json!({ "DeadLetteringOnMessageExpiration": true, "ForwardTo": "Shop/Orders", "Rules": rules });
    let declared = [
        ("queue", "Shop/Orders", queue),
        ("topic", "Events", json!({ "RequiresDuplicateDetection": true, "AutoDeleteOnIdle": "P1D" })),
        ("subscription", "Events/Subscriptions/Billing", subscription),
    ];
    for (kind, name, spec) in declared.clone() {
        first.apply(kind, name, spec).await.unwrap();
    }
    let export = first.copy_to(&second).await.definitions;
    assert_eq!(Vec::from_iter(export.iter().map(|one| (&*one.kind, &*one.name, json!(one.spec)))), declared);
    let url = "sb://shop.test/events/subscriptions/billing/$DeadLetterQueue";
    assert_eq!(second.names(Query::new("subscription").with_search(url)).await, [declared[2].1]);
    assert_eq!(second.names(Query::new("queue")).await, ["Shop/Orders"]);

    second.apply("queue", "Shop/Orders", json!({})).await.unwrap();
    let dead_letters = target.native.admin().queue_info("shop/orders/$deadletterqueue").await.unwrap();
    assert_eq!(dead_letters.queue.settings.ttl, None);
    let stored: BTreeMap<String, String> =
        serde_json::from_str(include_str!("../stored/dead-letter-source-9.json")).unwrap();
    let Queue { name, annotations, .. } = dead_letters.queue;
    assert_eq!(annotations, stored.into_iter().map(|(key, text)| (key, text.into())).collect());
    let owner = ServiceBusGateway::owner_of(&Stored::Queue(name), &annotations);
    assert_eq!(owner, Some(Owner::new("queue", "Shop/Orders", Role::DeadLetters)));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_foresees_each_refusal() {
    let (fixture, operator) = start().await;
    fixture.create("Queue", "Shop/Orders", "").await;
    fixture.create("Topic", "Events", "").await;
    fixture.native.admin().create_queue("native", QueueSettings::default()).await.unwrap();
    for (name, spec) in [
        ("Shop/Orders", json!({ "RequiresSession": true })),
        ("Events", json!({})),
        ("native", json!({})),
        ("new", json!({ "LockTime": "PT1M" })),
        ("new", json!({ "phalanx": { "strict": true } })),
    ] {
        operator.apply("queue", name, spec).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_reported_as_left_out_and_outlast_a_file_without_them() {
    let (fixture, operator) = start().await;
    let with_key =
        json!({ "AuthorizationRules": [{ "KeyName": "till", "Rights": ["Send"], "PrimaryKey": "sesame" }] });
    operator.apply("queue", "public", with_key).await.unwrap();
    let export = operator.export().await;
    assert!(export.left_out[0].contains("keys") && !format!("{export:?}").contains("sesame"));
    let without = json!({ "AuthorizationRules": [{ "KeyName": "till", "Rights": ["Listen"] }] });
    assert!(matches!(operator.apply("queue", "public", without).await, Ok(Change::Updated(_))));
    assert!(fixture.gateway.http("GET /public", &["host: localhost"], "").await.text.contains("sesame"));

    operator.apply("queue", "secret", json!({})).await.unwrap();
    let observer = Operator::observer(&fixture.gateway);
    let seen = format!("{:?}", observer.export().await);
    assert!(seen.contains("public") && !seen.contains("till") && !seen.contains("secret"), "{seen}");
    assert!(matches!(observer.describe("queue", "secret").await, Err(ObjectError::NotFound(_))));
    assert!(matches!(observer.apply("queue", "public", json!({})).await, Err(ObjectError::Denied(_))));
    assert!(matches!(observer.run("queue", "public", "delete").await, Err(ObjectError::Denied(_))));
}

#[tokio::test(start_paused = true)]
async fn a_session_shows_its_state_and_is_freed_by_closing_the_connection_that_it_names() {
    let (fixture, operator) = start().await;
    fixture.gateway.objects().await;
    operator.apply("queue", "public", json!({ "RequiresSession": true })).await.unwrap();
    fixture.native.send("public", ["a#1", "a#1", "b"].map(|id| Message::new("").group(id))).await.unwrap();
    let mut client = fixture.connect().await;
    let attach = Attach { name: "worker".to_owned(), ..session_receiver("public", Some("a#1")) };
    let link = client.attach(attach).await.unwrap();
    client.drain(link, 1).await;
    client
        .manage("public", "set-session-state", session("a#1").with("session-state", Bytes::from("paid")))
        .await;

    assert_eq!(operator.names(Query::new("session")).await, ["public#a#1", "public#b"]);
    let shown = operator.describe("session", "public#a#1").await.unwrap();
    assert_eq!(shown.object.fields[..2], [Field::new("messages", 2), Field::new("locked_by", "worker")]);
    assert_eq!(shown.facts[0].value, Value::Data(b"paid".to_vec()));
    let Value::Object(connection) = &shown.facts[1].value else { panic!("{shown:?}") };
    let observer = Operator::observer(&fixture.gateway);
    assert!(observer.names(Query::new("session")).await.is_empty());
    assert!(matches!(observer.describe("session", "public#b").await, Err(ObjectError::Denied(_))));
    let holder = observer.describe("connection", &connection.name).await.unwrap().object;
    assert_eq!(holder.field("held"), Some(&Value::Count(1)));

    operator.run("connection", &connection.name, "close").await.unwrap();
    assert_eq!(client.closed().await.unwrap().condition, condition::CONNECTION_FORCED);
    let freed = operator.describe("session", "public#a#1").await.unwrap().object;
    assert_eq!(freed.field("locked_by"), Some(&Value::Empty));
    assert!(operator.names(Query::new("connection")).await.is_empty());
}
