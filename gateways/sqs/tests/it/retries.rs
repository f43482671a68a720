//! Retries of an SDK's call that reach a gateway in another stage of an upgrade than their first attempt.

use std::rc::Rc;

use phalanx_gateway::Features;
use phalanx_gateway_testkit::MemoryBroker;
use phalanx_levels::{Feature, LEVEL};
use serde_json::{Value, json};

use super::support::{Fixture, bodies};

const OLDER_LEVEL: u32 = Feature::WholeRequestIds.level() - 1;

/// How far the upgrade has come, as one gateway sees it.
#[derive(Clone, Copy, Debug)]
enum Stage {
    BesideOlderNodes,
    AllNodesUpgraded,
    LevelJustRaised,
}

const STAGES: [Stage; 3] = [Stage::BesideOlderNodes, Stage::AllNodesUpgraded, Stage::LevelJustRaised];

/// A gateway for each of the two stages, and the URL of an empty queue.
async fn gateways(stages: [Stage; 2]) -> (Fixture, Fixture, String) {
    let broker = Rc::new(MemoryBroker::start_at_level(OLDER_LEVEL).await.unwrap());
    let gateway = async |stage| {
        let supported = if matches!(stage, Stage::BesideOlderNodes) { OLDER_LEVEL } else { LEVEL };
        let features = Features::of_node(OLDER_LEVEL, move || supported);
        if matches!(stage, Stage::LevelJustRaised) {
            features.raise(LEVEL);
        }
        Fixture::with_features(Rc::clone(&broker), features).await
    };
    let url = gateway(Stage::BesideOlderNodes).await.queue("orders", json!({})).await;
    (gateway(stages[0]).await, gateway(stages[1]).await, url)
}

async fn send(gateway: &Fixture, url: &str, body: &str) -> Value {
    let answer =
        gateway.attempt("SendMessage", &json!({ "QueueUrl": url, "MessageBody": body }), Some("call")).await;
    assert!(answer.status.is_success(), "{answer:?}");
    answer.body["MessageId"].clone()
}

async fn consume(gateway: &Fixture, url: &str) -> Vec<Value> {
    let received = gateway.receive(url).await;
    for message in &received {
        gateway
            .ok("DeleteMessage", json!({ "QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"] }))
            .await;
    }
    received
}

fn all_pairs() -> impl Iterator<Item = [Stage; 2]> {
    STAGES.into_iter().flat_map(|first| STAGES.map(|second| [first, second]))
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_stored_once_in_every_stage_even_after_its_message_was_consumed() {
    for stages in all_pairs() {
        let (first, second, url) = gateways(stages).await;
        let id = send(&first, &url, "a").await;
        assert_eq!(send(&second, &url, "a").await, id, "{stages:?}");
        assert_eq!(bodies(&consume(&first, &url).await), ["a"], "{stages:?}");
        assert_eq!(send(&second, &url, "a").await, id, "{stages:?}");
        assert!(consume(&first, &url).await.is_empty(), "{stages:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_other_content_is_stored_in_every_stage() {
    for stages in all_pairs() {
        let (first, second, url) = gateways(stages).await;
        send(&first, &url, "a").await;
        let id = send(&second, &url, "b").await;
        assert_eq!(send(&first, &url, "b").await, id, "{stages:?}");
        assert_eq!(bodies(&consume(&first, &url).await), ["a", "b"], "{stages:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn once_all_nodes_are_upgraded_other_content_is_stored_even_after_the_first_was_consumed() {
    let (first, second, url) = gateways([Stage::AllNodesUpgraded; 2]).await;
    send(&first, &url, "a").await;
    assert_eq!(bodies(&consume(&first, &url).await), ["a"]);
    send(&second, &url, "b").await;
    assert_eq!(bodies(&consume(&first, &url).await), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_retried_receive_finds_its_messages_in_every_stage_but_not_more_than_it_asks_for() {
    for stages in all_pairs() {
        let (first, second, url) = gateways(stages).await;
        for body in ["a", "b", "c"] {
            first.ok("SendMessage", json!({ "QueueUrl": url, "MessageBody": body })).await;
        }
        let receive = async |gateway: &Fixture, count: u32| {
            let input = json!({ "QueueUrl": url, "MaxNumberOfMessages": count });
            gateway.attempt("ReceiveMessage", &input, Some("call")).await.body["Messages"]
                .as_array()
                .unwrap()
                .clone()
        };
        assert_eq!(bodies(&receive(&first, 2).await), ["a", "b"], "{stages:?}");
        assert_eq!(bodies(&receive(&second, 2).await), ["a", "b"], "{stages:?}");
        assert_eq!(bodies(&receive(&second, 1).await), ["c"], "{stages:?}");
    }
}
