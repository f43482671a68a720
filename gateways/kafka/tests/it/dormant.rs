//! Limits that a topic only stored below feature level 9.

use std::time::Duration;

use phalanx_gateway::Gateway as _;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_gateway_kafka::KafkaGateway;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::Record;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::*;

const KIND: &str = "~gateway.kafka.topic";
const POLICY: (&str, &str) = ("cleanup.policy", "compact,delete");
const RETENTION: (&str, &str) = ("retention.ms", "5000");
/// Longer than the gateway takes to upgrade a topic, and than its retention.
const UPGRADED: Duration = Duration::from_secs(60);

/// Gives `t` the row that version 0.1 wrote.
async fn make_old(fixture: &Fixture, configs: Value) {
    let records = fixture.native.records();
    let row: Value = serde_json::from_slice(&records.get(KIND, "t").await.unwrap().unwrap().value).unwrap();
    let old = json!({ "id": row["id"], "partitions": 2, "ready": 2, "configs": configs });
    records.put(KIND, "t", old.to_string(), None).await.unwrap();
    sleep(UPGRADED).await;
}

async fn replace_all(client: &mut TestClient, values: &[(&str, &str)]) {
    let configs = values
        .iter()
        .map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let resources = vec![AlterConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configs: configs.collect(),
    }];
    let response = client.call(AlterConfigsRequest { resources, validate_only: false }).await;
    assert_eq!(response.responses[0].error_code, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn keys_stay_through_other_changes_until_their_policy_is_set_again() {
    let all = [POLICY, RETENTION, ("segment.ms", "1"), ("flush.ms", "2")];
    for again in [Some(POLICY), Some(RETENTION), None] {
        let (fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact")]).await;
        client.produce(batch(&["a", "a", "b"])).await.unwrap();
        let configs = json!({ "cleanup.policy": POLICY.1, "retention.ms": RETENTION.1, "segment.ms": "1" });
        make_old(&fixture, configs).await;
        assert_eq!(client.set("flush.ms", "1").await, ErrorCode::None);
        replace_all(&mut client, &all).await;
        sleep(UPGRADED).await;
        assert_eq!(client.read(0).await.len(), 3);
        match again {
            Some((name, value)) => assert_eq!(client.set(name, value).await, ErrorCode::None),
            None => replace_all(&mut client, &all).await,
        }
        let info = fixture.native.admin().extended().topic_info("t~0").await.unwrap();
        assert_eq!(info.extra.key_ttl, Some(Duration::from_secs(5)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_timestamps_is_in_the_preview_and_refuses_nothing_until_it_is_set_again() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    make_old(&fixture, json!({ "message.timestamp.before.max.ms": "1" })).await;
    for (to, is_dormant) in [(9, false), (10, true)] {
        let preview = KafkaGateway::preview_upgrade(fixture.native.clone(), LevelStep { from: 8, to });
        let note = preview.await.unwrap().remove(0);
        assert_eq!((note.object.as_str(), note.is_dormant), ("topic t", is_dormant));
        assert_ne!(note.is_blocking, is_dormant);
    }
    let enforced = KafkaGateway::preview_upgrade(fixture.native.clone(), LevelStep { from: 9, to: 10 });
    assert!(enforced.await.unwrap().is_empty());
    let old = batch_with(&Record { time_ms: 5, ..Record::default() });
    assert_eq!(client.produce(old.clone()).await, Ok(0));
    assert_eq!(client.set("message.timestamp.before.max.ms", "1").await, ErrorCode::None);
    assert_eq!(client.produce(old).await, Err(ErrorCode::InvalidTimestamp));
}
