//! What operators see of queues, topics and subscriptions, and what a file keeps of them.

use phalanx_client::{Client, QueueSettings};
use phalanx_gateway::Gateway as _;
use phalanx_gateway::objects::{Change, ObjectError, Query, Role, Stored};
use phalanx_gateway_sqs::{Settings, SqsGateway};
use phalanx_gateway_testkit::{GatewayHandle, ObserverRules, Operator, start_node};
use serde_json::json;

use crate::support::{Fixture, bodies};

pub fn gateway(native: &Client) -> GatewayHandle {
    GatewayHandle::start::<SqsGateway>(native, Settings::default(), ObserverRules)
}

#[tokio::test(start_paused = true)]
async fn a_url_or_arn_finds_its_queue_whatever_the_host_and_region() {
    let fixture = Fixture::start().await;
    let operator = Operator::of(&gateway(&fixture.client));
    fixture.queue("orders", json!({})).await;
    fixture.queue("orders-2", json!({})).await;
    fixture.client.admin().create_queue("native", QueueSettings::default()).await.unwrap();
    for (search, found) in [
        ("", "orders orders-2"),
        ("https://sqs.eu-west-1.amazonaws.com/000000000000/orders", "orders"),
        ("arn:aws:sqs:eu-west-1:000000000000:native", "native"),
        ("arn:aws:sns:us-east-1:000000000000:orders", ""),
        ("arn:aws:sqs:us-east-1:999999999999:orders", ""),
    ] {
        assert_eq!(
            operator.names(Query::new("queue").with_search(search)).await.join(" "),
            found,
            "{search}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_from_a_file_delivers_by_its_filter() {
    let (_broker, native) = start_node().await;
    let target = Fixture::start().await;
    let gateways = [gateway(&native), gateway(&target.client)];
    let [first, second] = gateways.each_ref().map(Operator::of);
    let topic = json!({ "Tags": { "team": "shop" }, "phalanx": { "length_max": 500 } });
    first.apply("topic", "orders", json!({ "Attributes": { "DisplayName": "old" } })).await.unwrap();
    first.apply("topic", "orders", topic.clone()).await.unwrap();
    first.apply("subscription", "orders/billing", json!({})).await.unwrap();
    let spec = json!({ "Attributes": {
        "FilterPolicy": { "a": { "b": [1] } },
        "FilterPolicyScope": "MessageBody",
        "RawMessageDelivery": true,
        "RedrivePolicy": { "deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead" },
    } });
    assert_eq!(
        first.apply("subscription", "orders/billing", spec).await,
        Ok(Change::Updated(vec!["Attributes".into()]))
    );
    assert_eq!(json!(first.copy_to(&second).await.definitions[0].spec), topic);

    let url = target.queue("billing", json!({ "ReceiveMessageWaitTimeSeconds": "20" })).await;
    let publish = "Action=Publish&Version=2010-03-31&TopicArn=arn:aws:sns:us-east-1:000000000000:orders";
    for body in ["{}", r#"{"a":{"b":1}}"#] {
        target.query("/", &format!("{publish}&Message={body}")).await;
    }
    assert_eq!(bodies(&target.receive(&url).await), [r#"{"a":{"b":1}}"#]);
    assert_eq!(second.names(Query::new("dead-letter-queue")).await, ["dead"]);
    let backlog = native.admin().list_subscriptions("orders.topic").await.unwrap().remove(0);
    let owner = SqsGateway::owner_of(&Stored::Subscription(backlog.queue), &backlog.annotations).unwrap();
    assert!(matches!(owner.role, Role::Part(_)));
    let found = first.describe(owner.kind, &owner.name).await.unwrap().object;
    assert_eq!(found.parent, Some(first.id("topic", "orders")));
    first.run("subscription", &found.id.name, "delete").await.unwrap();
    assert_eq!(first.export().await.definitions.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn mistakes_and_missing_rights_are_refused_also_by_a_dry_run() {
    let (_broker, native) = start_node().await;
    let gateway = gateway(&native);
    let (operator, observer) = (Operator::of(&gateway), Operator::observer(&gateway));
    for topic in ["public", "secret"] {
        operator.apply("topic", topic, json!({})).await.unwrap();
        operator.apply("subscription", &format!("{topic}/q"), json!({})).await.unwrap();
    }
    for (kind, name, spec) in [
        ("topic", "a b", json!({})),
        ("topic", "t", json!({ "Atributes": {} })),
        ("topic", "t", json!({ "phalanx": { "lease": "1s" } })),
        ("subscription", "public", json!({})),
        ("subscription", "public/q.fifo", json!({})),
        ("subscription", "public/q", json!({ "Endpoint": "arn:aws:sqs:us-east-1:000000000000:other" })),
    ] {
        assert!(matches!(operator.apply(kind, name, spec).await, Err(ObjectError::Invalid(_))), "{name}");
    }
    assert_eq!(observer.names(Query::new("subscription")).await, ["public/q"]);
    assert!(matches!(observer.describe("subscription", "secret/q").await, Err(ObjectError::NotFound(_))));
    for (kind, name) in [("topic", "public"), ("subscription", "public/q")] {
        assert_eq!(observer.describe(kind, name).await.unwrap().actions, []);
        assert!(matches!(observer.run(kind, name, "delete").await, Err(ObjectError::Denied(_))));
        assert!(matches!(observer.apply(kind, name, json!({})).await, Err(ObjectError::Denied(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_says_that_its_queue_is_missing_or_full() {
    let fixture = Fixture::start().await;
    let handle = gateway(&fixture.client);
    let operator = Operator::of(&handle);
    operator.apply("topic", "orders", json!({})).await.unwrap();
    operator.apply("subscription", "orders/billing", json!({})).await.unwrap();
    let trouble = async || {
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        operator.describe("subscription", "orders/billing").await.unwrap().object.trouble
    };
    assert!(trouble().await.unwrap().text.contains("does not exist"));
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    fixture.client.admin().create_queue("billing", settings).await.unwrap();
    fixture.client.send("billing", ["first"]).await.unwrap();
    assert_eq!(trouble().await, None);

    let publish = "Action=Publish&Version=2010-03-31&TopicArn=arn:aws:sns:us-east-1:000000000000:orders";
    fixture.query("/", &format!("{publish}&Message=m")).await;
    assert!(trouble().await.unwrap().text.contains("is full"));
    assert_eq!(operator.names(Query::new("subscription").with_only_trouble(true)).await, ["orders/billing"]);
    fixture.ok("PurgeQueue", json!({ "QueueUrl": "billing" })).await;
    assert_eq!(trouble().await, None);
}
