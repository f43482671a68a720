//! `export`, `apply` and `--prune`.

use std::time::Duration;

use phalanx_gateway::objects::{Change, Query};
use phalanx_gateway_amqp091::codec::method::QueueDeclare;
use serde_json::{Value as Json, json};

use super::{Operator, definition, id};
use crate::support::table;

#[tokio::test(start_paused = true)]
async fn golden_definitions_are_applied_exported_alike_and_removed() {
    let operator = Operator::start().await;
    let objects = &operator.objects;
    let read = |line| {
        let (kind, name, spec): (String, String, Json) = serde_json::from_str(line).unwrap();
        definition(&kind, &name, spec)
    };
    let golden: Vec<_> = include_str!("../../golden/exported.jsonl").lines().map(read).collect();
    for (is_dry_run, change) in
        [(true, Change::Created), (false, Change::Created), (false, Change::Unchanged)]
    {
        for one in &golden {
            assert_eq!(objects.apply("amqp", "shop", one, is_dry_run).await.unwrap(), change, "{one:?}");
        }
    }
    let mut exported = objects.export("amqp", "shop").await.unwrap().definitions;
    exported.iter_mut().for_each(|one| one.stored.clear());
    assert_eq!(exported, golden);
    let admin = operator.fixture.native.in_namespace("shop").admin();
    let settings = admin.queue_info("orders").await.unwrap().queue.settings;
    assert_eq!(settings.delay, Some(Duration::from_secs(5)));
    assert_eq!(settings.ttl, Some(Duration::from_secs(60)));
    for one in golden.iter().rev() {
        let mut id = id(&one.kind, &one.name);
        id.namespace = "shop".to_owned();
        objects.remove(&id).await.unwrap();
    }
    assert_eq!(operator.names(Query::new("vhost")).await, ["/"]);
    assert!(admin.list_queues().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn what_ends_with_its_clients_is_left_out_and_named() {
    let mut operator = Operator::start().await;
    operator.create("exchange", "replies", json!({"auto_delete": true})).await;
    operator.client.call(QueueDeclare { queue: "mine".into(), exclusive: true, ..Default::default() }).await;
    operator.bind("replies", "mine", "", table([])).await;
    let export = operator.objects.export("amqp", "default").await.unwrap();
    assert!(export.definitions.is_empty());
    assert_eq!(
        export.left_out,
        [
            "1 binding (the destination is temporary): replies -> mine",
            "1 exchange (auto-delete, without a lasting binding): replies",
            "1 queue (exclusive to a connection): mine",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn pruning_a_virtual_host_never_takes_its_queues_along() {
    let operator = Operator::start().await;
    let queue = definition("queue", "q", json!({}));
    operator.objects.apply("amqp", "shop", &queue, false).await.unwrap();
    let hosts = operator.objects.list("amqp", &Query::new("vhost").with_namespace("shop")).await.unwrap();
    operator.objects.remove(&hosts.objects[0].id).await.unwrap();
    assert_eq!(operator.names(Query::new("queue")).await, ["q"]);
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_refuses_what_the_real_run_refuses() {
    let operator = Operator::start().await;
    operator.create("exchange", "x", json!({})).await;
    operator.create("queue", "q", json!({})).await;
    for (kind, name, spec, reason) in [
        ("exchange", "x", json!({"type": "topic"}), "inequivalent arg 'type'"),
        ("exchange", "x", json!({"arguments": {"a": 1}}), "cannot change"),
        ("exchange", "y", json!({"typ": "topic"}), "typ"),
        ("queue", "q", json!({"arguments": {"note": 1}}), "inequivalent arg 'note'"),
        ("queue", "r", json!({"arguments": {"x-message-ttl": -1}}), "value_negative"),
        ("queue", "r", json!({"type": "stream", "durable": false}), "non-durable"),
        ("queue", "", json!({}), "1 to 255 bytes"),
        ("binding", "mine", json!({"source": "x", "destination": "q"}), r#"name = "x -> q""#),
        ("policy", "p", json!({"pattern": "("}), "Validation failed"),
        ("vhost", "shop", json!({}), "virtual host of this namespace"),
    ] {
        for is_dry_run in [true, false] {
            let refusal = operator.apply(kind, name, spec.clone(), is_dry_run).await.unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_asks_for_federation_is_in_trouble() {
    let operator = Operator::start().await;
    let federated = json!({"max-length": 5, "federation-upstream-set": "all"});
    operator.create("policy", "federated", json!({"pattern": "^a", "definition": federated})).await;
    operator.create("policy", "plain", json!({"pattern": "^b", "definition": {"max-length": 5}})).await;
    assert_eq!(operator.names(Query::new("policy").with_only_trouble(true)).await, ["federated"]);
}
