//! Retries of a call: those of an SDK in every stage of an upgrade, and the gateway's own.

use std::rc::Rc;
use std::time::Duration;

use http::Request;
use http_body_util::BodyExt as _;
use phalanx_client::{Message, QueueSettings};
use phalanx_gateway::{Features, OpenDirectory};
use phalanx_gateway_testkit::{MemoryBroker, MemoryCluster};
use phalanx_levels::{Feature, LEVEL};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::support::{Fixture, bodies, start_gateway};

const OLDER_LEVEL: u32 = Feature::WholeRequestIds.level() - 1;

/// How far the upgrade has come, as one gateway sees it.
#[derive(Clone, Copy, Debug)]
enum UpgradeStage {
    BesideOlderNodes,
    AllNodesUpgraded,
    LevelJustRaised,
}

const STAGES: [UpgradeStage; 3] =
    [UpgradeStage::BesideOlderNodes, UpgradeStage::AllNodesUpgraded, UpgradeStage::LevelJustRaised];

/// A gateway for each of the two stages, and the URL of an empty queue.
async fn gateways(stages: [UpgradeStage; 2]) -> (Fixture, Fixture, String) {
    let broker = Rc::new(MemoryBroker::start_at_level(OLDER_LEVEL).await.unwrap());
    let gateway = async |stage| {
        let supported = if matches!(stage, UpgradeStage::BesideOlderNodes) { OLDER_LEVEL } else { LEVEL };
        let features = Features::of_node(OLDER_LEVEL, move || supported);
        if matches!(stage, UpgradeStage::LevelJustRaised) {
            features.raise(LEVEL);
        }
        Fixture::with_features(Rc::clone(&broker), features).await
    };
    let url = gateway(UpgradeStage::BesideOlderNodes).await.queue("orders", json!({})).await;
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

fn all_pairs() -> impl Iterator<Item = [UpgradeStage; 2]> {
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
    let (first, second, url) = gateways([UpgradeStage::AllNodesUpgraded; 2]).await;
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

#[tokio::test(start_paused = true)]
async fn a_receive_that_outlasts_its_visibility_timeout_inside_the_cluster_counts_once() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    native.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    native.send("orders", [Message::new("a")]).await.unwrap();
    let (gateway, _handle) = start_gateway(&native, OpenDirectory);
    let receive_count = async || {
        let url = "http://localhost/000000000000/orders";
        let input = json!({ "QueueUrl": url, "VisibilityTimeout": 0, "AttributeNames": ["All"] });
        let request = Request::post("/").header("x-amz-target", "AmazonSQS.ReceiveMessage");
        let response = gateway.answer(request.body(input.to_string().into()).unwrap()).await;
        let body = response.into_body().collect().await.unwrap().to_bytes();
        sleep(Duration::from_millis(10)).await;
        let body: Value = serde_json::from_slice(&body).unwrap();
        body["Messages"][0]["Attributes"]["ApproximateReceiveCount"].clone()
    };
    assert_eq!(receive_count().await, "1");
    cluster.lose_responses(true);
    let recover = async {
        sleep(Duration::from_millis(300)).await;
        cluster.lose_responses(false);
    };
    assert_eq!(tokio::join!(receive_count(), recover).0, "2");
    assert_eq!(receive_count().await, "3");
}
