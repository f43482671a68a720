//! What operators set on a partition, while the topic is changed through Kafka.

use std::time::Duration;

use phalanx_client::{Extended, TopicSettings};
use phalanx_gateway::Caller;
use phalanx_gateway::objects::{Change, Definition};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::*;

const KIND: &str = "~gateway.kafka.topic";
const MONTH: Duration = Duration::from_secs(30 * 86_400);
const SHORT: (&str, &str) = ("retention.ms", "3000");
const BYTES_MAX: u64 = 100 << 30;

async fn settings(fixture: &Fixture, log: &str) -> Extended<TopicSettings> {
    fixture.native.admin().extended().topic_info(log).await.unwrap().topic().settings()
}

async fn retained_secs(fixture: &Fixture, count: i32) -> Vec<u64> {
    let mut all = Vec::new();
    for index in 0..count {
        all.push(settings(fixture, &format!("t~{index}")).await.retain.unwrap().as_secs());
    }
    all
}

/// Gives `t~0` a retention of 30 days, and more room.
async fn tune(fixture: &Fixture) -> Extended<TopicSettings> {
    let mut tuned = settings(fixture, "t~0").await;
    tuned.retain = Some(MONTH);
    tuned.bytes_max = Some(BYTES_MAX);
    fixture.native.admin().extended().update_topic("t~0", tuned, None, None).await.unwrap().settings()
}

async fn edit_row(fixture: &Fixture, changes: Value) {
    let records = fixture.native.records();
    let mut row: Value =
        serde_json::from_slice(&records.get(KIND, "t").await.unwrap().unwrap().value).unwrap();
    row.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    row.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    records.put(KIND, "t", row.to_string(), None).await.unwrap();
}

async fn apply(fixture: &Fixture, spec: Value) -> Change {
    let definition = Definition::new("topic", "t", spec.as_object().unwrap().clone());
    fixture.gateway.source().apply(&Caller::default(), "default", &definition, false).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_change_leaves_the_settings_that_do_not_follow_from_its_configs() {
    let (fixture, mut client) = Fixture::start(&[SHORT]).await;
    let tuned = tune(&fixture).await;
    client.produce(batch(&["kept"])).await.unwrap();
    assert_eq!(client.grow(3).await, ErrorCode::None);
    for (name, value) in [("max.message.bytes", "5000"), SHORT] {
        assert_eq!(client.set(name, value).await, ErrorCode::None);
    }
    let configs = vec![CreatableTopicConfig { name: SHORT.0.into(), value: Some(SHORT.1.into()) }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
    let response = client.call(AlterConfigsRequest { resources, validate_only: false }).await;
    assert_eq!(response.responses[0].error_code, ErrorCode::None);
    assert_eq!(settings(&fixture, "t~0").await, tuned);
    assert_eq!(settings(&fixture, "t~2").await, settings(&fixture, "t~1").await);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(client.read(0).await, log(&["kept"]));
}

#[tokio::test(start_paused = true)]
async fn a_changed_config_replaces_only_the_setting_that_follows_from_it() {
    let (fixture, mut client) = Fixture::start(&[SHORT]).await;
    let mut expected = tune(&fixture).await;
    assert_eq!(client.set("retention.bytes", "7").await, ErrorCode::None);
    expected.retain_bytes = Some(7 + (1 << 30));
    assert_eq!(settings(&fixture, "t~0").await, expected);
    assert_eq!(client.set("retention.ms", "9000").await, ErrorCode::None);
    expected.retain = Some(Duration::from_secs(9));
    assert_eq!(settings(&fixture, "t~0").await, expected);
}

#[tokio::test(start_paused = true)]
async fn another_interval_of_retention_checks_leaves_an_operators_retention() {
    let (fixture, _) = Fixture::start(&[SHORT]).await;
    tune(&fixture).await;
    let mut client = fixture.configured(r#"{"retention_check_interval_ms": 2000}"#).connect();
    assert_eq!(client.grow(3).await, ErrorCode::None);
    assert_eq!(retained_secs(&fixture, 3).await, [MONTH.as_secs(), 5, 5]);
}

#[tokio::test(start_paused = true)]
async fn the_upgrade_of_a_topic_leaves_what_an_operator_has_set() {
    let (fixture, _) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    // Version 0.1 kept exactly `retention.bytes`.
    for (log, bytes) in [("t~0", 5 << 30), ("t~1", 1000)] {
        let mut old = settings(&fixture, log).await;
        old.retain_bytes = Some(bytes);
        admin.extended().update_topic(log, old, None, None).await.unwrap();
    }
    let tuned = tune(&fixture).await;
    let old = json!({ "configs": { "retention.bytes": "1000" }, "level": null, "retention_check_ms": null });
    edit_row(&fixture, old).await;
    sleep(Duration::from_secs(70)).await;
    assert_eq!(settings(&fixture, "t~0").await, tuned);
    assert_eq!(settings(&fixture, "t~1").await.retain_bytes, Some(1000 + (1 << 30)));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_is_finished_without_undoing_an_operators_settings() {
    let month = MONTH.as_secs();
    for (retention_ms, pending, expected) in [
        ("3000", json!({}), [month, 3, 3]),
        ("1000", json!({ "named": ["retain"] }), [1, 1, 1]),
        // An older gateway does not say what it has changed.
        ("3000", Value::Null, [month, 3, 3]),
        ("1000", Value::Null, [month, 1, 1]),
        ("9000000000", Value::Null, [9_000_000; 3]),
    ] {
        let (fixture, mut client) = Fixture::start(&[SHORT]).await;
        tune(&fixture).await;
        let configs = json!({ "retention.ms": retention_ms });
        edit_row(
            &fixture,
            json!({ "changing": true, "partitions": 3, "configs": configs, "pending": pending }),
        )
        .await;
        assert_eq!(client.metadata("t", 0).await.partitions.len(), 3);
        assert_eq!(retained_secs(&fixture, 3).await, expected, "{retention_ms} {pending}");
        assert_eq!(settings(&fixture, "t~0").await.bytes_max, Some(BYTES_MAX));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_changes_of_clients_and_operators_all_take_effect() {
    let (fixture, mut client) = Fixture::start(&[SHORT]).await;
    let (mut second, mut third) = (fixture.successor(), fixture.successor());
    for round in 1..=5 {
        let operator = async {
            let admin = fixture.native.admin();
            loop {
                let log = admin.extended().topic_info("t~0").await.unwrap().topic();
                let mut wanted = log.settings();
                wanted.length_max = Some(round);
                if admin.extended().update_topic("t~0", wanted, None, Some(log.version)).await.is_ok() {
                    return;
                }
            }
        };
        let (time_ms, bytes) = ((round * 10_000).to_string(), round.to_string());
        let (time, size, growth, ()) = tokio::join!(
            client.set("retention.ms", &time_ms),
            second.set("retention.bytes", &bytes),
            third.grow(2 + round as i32),
            operator
        );
        assert_eq!([time, size, growth], [ErrorCode::None; 3]);
        assert_eq!(settings(&fixture, "t~0").await.length_max, Some(round));
        for index in 0..2 + round {
            let now = settings(&fixture, &format!("t~{index}")).await;
            let expected = (Some(Duration::from_secs(round * 10)), Some(round + (1 << 30)));
            assert_eq!((now.retain, now.retain_bytes), expected, "partition {index}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn apply_sets_only_the_partitions_that_its_file_has_a_table_for() {
    let (fixture, _) = Fixture::start(&[SHORT]).await;
    let tuned = tune(&fixture).await;
    let configs = json!({ "retention.ms": "3000" });
    assert_eq!(apply(&fixture, json!({ "configs": configs })).await, Change::Unchanged);
    apply(&fixture, json!({ "partitions": 3, "configs": configs })).await;
    assert_eq!(settings(&fixture, "t~0").await, tuned);

    // The partition is not written at all, so it never has the topic's retention in between.
    let version = || async { fixture.native.admin().topic_info("t~0").await.unwrap().topic.version };
    let before = version().await;
    let (configs, own) =
        (json!({ "retention.ms": "1000" }), json!({ "retain": "30d", "bytes_max": "100GiB" }));
    apply(&fixture, json!({ "configs": configs, "phalanx": { "0": own } })).await;
    assert_eq!((version().await, retained_secs(&fixture, 3).await), (before, vec![MONTH.as_secs(), 1, 1]));

    apply(&fixture, json!({ "configs": configs, "phalanx": { "0": {} } })).await;
    assert_eq!(settings(&fixture, "t~0").await, settings(&fixture, "t~1").await);
}
