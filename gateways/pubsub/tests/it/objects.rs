//! What operators see of Pub/Sub's resources, and what a file keeps of them.

use std::time::Duration;

use phalanx_gateway::OpenDirectory;
use phalanx_gateway::objects::{Change, ObjectError, Query, Value};
use phalanx_gateway_pubsub::Settings;
use phalanx_gateway_testkit::{ObserverRules, Operator, start_node};
use serde_json::json;

use crate::support::{PubSub, subscription, topic};

const PUSH_KIND: &str = "~gateway.secret.pubsub.push";

async fn start() -> (PubSub, Operator) {
    let mut settings = Settings::default();
    settings.push_hosts = "shop.test".to_owned();
    let pubsub = PubSub::start_with(settings).await;
    let operator = Operator::of(&pubsub.handle);
    (pubsub, operator)
}

#[tokio::test(start_paused = true)]
async fn a_file_keeps_revisions_policies_push_and_native_settings() {
    let ((source, first), (target, second)) = (start().await, start().await);
    let revisions =
        ["0000000a", "0000000c"].map(|id| json!({ "revisionId": id, "definition": "\"string\"" }));
    first.apply("schema", "text", json!({ "type": "AVRO", "revisions": revisions })).await.unwrap();
    let orders = json!({
        "schemaSettings": { "schema": "text", "encoding": "JSON", "firstRevisionId": "0000000a" },
        "iamPolicy": { "bindings": [{ "role": "roles/viewer", "members": ["allUsers"] }] },
    });
    first.apply("topic", "orders", orders).await.unwrap();
    // No message is published, so nothing is sent there.
    let push = json!({
        "topic": "orders",
        "retain_acked_messages": true,
        "pushConfig": { "pushEndpoint": "https://shop.test/in" },
    });
    first.apply("subscription", "pushed", push.clone()).await.unwrap();
    source.subscribe("orders", "slow").await;
    let admin = source.native.admin();
    let mut settings = admin.standalone_subscription("slow").await.unwrap().subscription.settings();
    settings.lease = Some(Duration::from_hours(1));
    admin.extended().update_subscription("", "slow", settings.clone(), None, None).await.unwrap();
    let delete = "DELETE /v1/projects/default/schemas/text@0000000a:deleteRevision";
    assert_eq!(source.rest_raw(delete, &[], "").await.0, 200);

    let export = first.copy_to(&second).await;
    let overlays: Vec<_> = export.definitions.iter().filter_map(|one| one.spec.get("phalanx")).collect();
    assert_eq!(overlays, [&json!({ "lease": "1h" })]);
    assert_eq!(export.definitions[1].spec["schemaSettings"]["firstRevisionId"], "0000000c");
    assert_eq!(
        target.native.admin().standalone_subscription("slow").await.unwrap().subscription.settings(),
        settings
    );
    let records = target.native.records();
    let [registration] = &records.list(PUSH_KIND, "").await.unwrap()[..] else { panic!("not one") };
    records.delete(PUSH_KIND, &registration.key, None).await.unwrap();
    assert_eq!(
        second.apply("subscription", "pushed", push).await,
        Ok(Change::Updated(vec!["pushConfig".into()]))
    );
}

#[tokio::test(start_paused = true)]
async fn a_file_changes_what_a_client_could_and_no_more() {
    let (pubsub, operator) = start().await;
    pubsub.create_topic("orders").await;
    pubsub.subscribe("orders", "billing").await;
    let apply = |spec| operator.apply("subscription", "billing", spec);
    assert_eq!(apply(json!({ "topic": topic("orders") })).await, Ok(Change::Unchanged));
    let changed = apply(json!({ "topic": "orders", "ackDeadlineSeconds": 30 })).await;
    assert_eq!(changed, Ok(Change::Updated(vec!["ackDeadlineSeconds".into()])));
    assert!(matches!(apply(json!({ "topic": "other" })).await, Err(ObjectError::Conflict(_))));
    for spec in [
        json!({}),
        json!({ "topic": "orders", "ackDeadline": 30 }),
        json!({ "topic": "orders", "ackDeadlineSeconds": 601 }),
        json!({ "topic": "orders", "pushConfig": { "pushEndpoint": "no URL" } }),
    ] {
        assert!(matches!(apply(spec).await, Err(ObjectError::Invalid(_))));
    }
    let incompatible =
        json!({ "type": "AVRO", "revisions": [{ "definition": "\"int\"" }, { "definition": "\"string\"" }] });
    assert!(matches!(operator.apply("schema", "bad", incompatible).await, Err(ObjectError::Invalid(_))));
}

#[tokio::test(start_paused = true)]
async fn subscriptions_and_snapshots_stand_under_their_topic_for_who_may_see_them() {
    let (_broker, native) = start_node().await;
    let pubsub = PubSub::on_node(&native, Settings::default(), ObserverRules).await;
    let (operator, observer) = (Operator::of(&pubsub.handle), Operator::observer(&pubsub.handle));
    pubsub.create_topic("public").await;
    pubsub.subscribe("public", "public-news").await;
    pubsub.subscribe("public", "secret").await;
    pubsub.publish("public", &["a", "b"]).await;
    pubsub
        .rest("PUT /v1/projects/default/snapshots/before", json!({ "subscription": subscription("secret") }))
        .await;
    let under = |kind| Query::new(kind).with_parent(operator.id("topic", "public"));
    assert_eq!(operator.names(under("subscription")).await, ["public-news", "secret"]);
    assert_eq!(operator.names(under("snapshot")).await, ["before"]);
    for viewer in [&operator, &observer] {
        let shown = viewer.describe("topic", "public").await.unwrap().object;
        assert_eq!(shown.field("subscriptions"), Some(&Value::Count(2)));
        assert_eq!(shown.field("snapshots"), Some(&Value::Count(1)));
    }
    assert!(operator.export().await.left_out[0].starts_with("snapshot before"));
    let url = format!("https://pubsub.googleapis.com/v1/{}", topic("public"));
    assert_eq!(operator.names(Query::new("topic").with_search(url)).await, ["public"]);

    assert_eq!(observer.describe("topic", "public").await.unwrap().edges.len(), 1);
    let shown = observer.describe("subscription", "public-news").await.unwrap();
    assert_eq!(shown.object.field("waiting"), Some(&Value::Count(2)));
    assert!(matches!(observer.describe("subscription", "secret").await, Err(ObjectError::NotFound(_))));
    assert!(matches!(observer.run("topic", "public", "delete").await, Err(ObjectError::Denied(_))));
    assert!(matches!(observer.apply("schema", "public", json!({})).await, Err(ObjectError::Denied(_))));
    for (kind, name) in [("snapshot", "before"), ("subscription", "secret"), ("topic", "public")] {
        operator.run(kind, name, "delete").await.unwrap();
        assert!(!operator.names(Query::new(kind)).await.contains(&name.to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_cannot_push_says_so_and_why() {
    let (pubsub, operator) = start().await;
    pubsub.create_topic("orders").await;
    // No message is published, so nothing is sent there.
    let push = json!({ "topic": "orders", "pushConfig": { "pushEndpoint": "https://shop.test/in" } });
    operator.apply("subscription", "pushed", push.clone()).await.unwrap();
    let get = format!("GET /v1/{}", subscription("pushed"));
    let troubled = || Query::new("subscription").with_only_trouble(true);
    assert!(operator.names(troubled()).await.is_empty());
    let assert_obstacle = async |gateway: &PubSub, reason: &str| {
        assert_eq!(gateway.rest(&get, json!({})).await.1["state"], "RESOURCE_ERROR");
        let (_, list) = gateway.rest("GET /v1/projects/default/subscriptions", json!({})).await;
        assert_eq!(list["subscriptions"][0]["state"], "RESOURCE_ERROR");
        let shown = Operator::of(&gateway.handle).describe("subscription", "pushed").await.unwrap();
        assert!(shown.object.trouble.unwrap().text.contains(reason), "{reason}");
        // `phalanx check queues`, the console's overview and the metrics ask this.
        assert_eq!(Operator::of(&gateway.handle).names(troubled()).await, ["pushed"]);
    };
    let without_host = PubSub::on_node(&pubsub.native, Settings::default(), OpenDirectory).await;
    assert_obstacle(&without_host, "push_hosts").await;

    let records = pubsub.native.records();
    let registration = records.list(PUSH_KIND, "").await.unwrap().remove(0);
    records.delete(PUSH_KIND, &registration.key, None).await.unwrap();
    assert_obstacle(&pubsub.another_gateway().await, "not registered").await;
    operator.apply("subscription", "pushed", push).await.unwrap();
    assert_eq!(pubsub.rest(&get, json!({})).await.1["state"], "ACTIVE");
}
