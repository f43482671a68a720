//! Settings of topics, and the operator's defaults. `retention.rs` has those that say what is kept.

use std::time::{Duration, SystemTime};

use phalanx_client::unix_ms;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::Record;

use crate::support::*;

const HOUR_MS: i64 = 3_600_000;

/// The value of `retention.ms` of `t`, and where it comes from.
async fn retention(client: &mut TestClient) -> (i64, i8) {
    let resources = vec![DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configuration_keys: Some(vec!["retention.ms".into()]),
    }];
    let response = client.call(DescribeConfigsRequest { resources, ..Default::default() }).await;
    let config = &response.results[0].configs[0];
    (config.value.as_ref().unwrap().parse().unwrap(), config.config_source)
}

#[tokio::test(start_paused = true)]
async fn timestamps_too_far_from_now_are_refused() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    for (name, value, accepted_hours) in [
        ("difference.max.ms", "7200000", -1..=1),
        ("before.max.ms", "14400000", -3..=1),
        ("after.max.ms", "0", -3..=-1),
        ("type", "LogAppendTime", -5..=3),
    ] {
        assert_eq!(client.set(&format!("message.timestamp.{name}"), value).await, ErrorCode::None);
        for hours in [-5, -3, -1, 1, 3] {
            let time_ms = unix_ms(SystemTime::now()) as i64 + hours * HOUR_MS;
            let error = client.produce(batch_with(&Record { time_ms, ..Record::default() })).await.err();
            assert_eq!(error, (!accepted_hours.contains(&hours)).then_some(ErrorCode::InvalidTimestamp));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn settings_for_replicas_and_tiers_are_kept_and_impossible_topics_refused() {
    let (_fixture, mut client) =
        Fixture::start(&[("remote.log.copy.disable", "true"), ("remote.log.delete.on.disable", "true")])
            .await;
    for (name, value) in [("remote.storage.enable", "true"), ("min.insync.replicas", "3")] {
        assert_eq!(client.set(name, value).await, ErrorCode::None);
        assert_eq!(client.create(name, 1, &[(name, value)]).await, ErrorCode::None);
    }
    let topics = vec![CreatableTopic { name: "u".into(), replication_factor: 5, ..Default::default() }];
    let created = client.call(CreateTopicsRequest { topics, ..Default::default() }).await;
    assert_eq!(created.topics[0].error_code, ErrorCode::InvalidReplicationFactor);
    assert_eq!(client.create("__consumer_offsets", 1, &[]).await, ErrorCode::InvalidRequest);
    let topics = Some(vec![MetadataRequestTopic { name: "__consumer_offsets".into(), topic_id: 0 }]);
    let asked = client.call(MetadataRequest { topics, ..Default::default() }).await;
    assert_eq!(asked.topics[0].error_code, ErrorCode::UnknownTopicOrPartition);
}

#[tokio::test(start_paused = true)]
async fn a_topic_keeps_the_defaults_that_it_was_created_with() {
    let (fixture, _) = Fixture::start(&[]).await;
    let keys = r#"{"retention_ms": 5000, "retention_bytes": 7, "message_bytes": 100}"#;
    let mut client = fixture.configured(keys).connect();
    let resources =
        vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs: Vec::new() }];
    let reset = AlterConfigsRequest { resources, validate_only: false };
    client.call(reset.clone()).await;
    assert_eq!(retention(&mut client).await, (604_800_000, 5));

    client.recreate().await;
    let settings = fixture.native.admin().topic_info("t~1").await.unwrap().topic.settings;
    assert_eq!(
        (settings.retain, settings.retain_bytes),
        (Some(Duration::from_secs(305)), Some(7 + (1 << 30)))
    );
    assert_eq!(client.produce(batch(&[&"x".repeat(100)])).await, Err(ErrorCode::MessageTooLarge));

    let mut client = fixture.configured(r#"{"retention_ms": 4000}"#).connect();
    client.call(reset.clone()).await;
    assert_eq!(retention(&mut client).await, (5000, 4));
    client.set("retention.ms", "5000").await;
    assert_eq!(retention(&mut client).await, (5000, 1));
    client.call(reset).await;
    assert_eq!(retention(&mut client).await, (4000, 4));
}

#[tokio::test(start_paused = true)]
async fn offsets_go_after_the_operators_retention() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let topics = vec![OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![OffsetCommitRequestPartition::default()],
    }];
    client.call(OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() }).await;
    assert_eq!(client.committed_after_sweep().await, Ok(0));
    let mut client = fixture.configured(r#"{"offsets_retention_ms": 1}"#).connect();
    assert_eq!(client.committed_after_sweep().await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn compaction_does_not_end_by_omission() {
    let (_fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    let policy = CreatableTopicConfig { name: "cleanup.policy".into(), value: Some("delete".into()) };
    for (configs, error) in [(Vec::new(), ErrorCode::InvalidConfig), (vec![policy], ErrorCode::None)] {
        let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
        let response = client.call(AlterConfigsRequest { resources, validate_only: false }).await;
        assert_eq!(response.responses[0].error_code, error);
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_an_earlier_release_took_can_be_sent_back() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let row = r#"{"id":7,"partitions":1,"changing":true,"configs":{"remote.storage.enable":"true"}}"#;
    fixture.native.records().put("~gateway.kafka.topic", "u", row, None).await.unwrap();
    let configs =
        vec![CreatableTopicConfig { name: "remote.storage.enable".into(), value: Some("true".into()) }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "u".into(), configs }];
    let response = client.call(AlterConfigsRequest { resources, validate_only: false }).await;
    assert_eq!(response.responses[0].error_code, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn only_a_topic_that_0_3_0_has_created_refuses_timestamps_far_ahead_by_default() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let ahead = |by_ms| {
        batch_with(&Record { time_ms: unix_ms(SystemTime::now()) as i64 + by_ms, ..Record::default() })
    };
    assert_eq!(client.produce(ahead(2 * HOUR_MS)).await, Ok(0));
    let row = r#"{"id":7,"partitions":1,"has_old_defaults":false,"changing":true,"level":9}"#;
    fixture.native.records().put("~gateway.kafka.topic", "t", row, None).await.unwrap();
    assert_eq!(client.set("retention.ms", "-1").await, ErrorCode::None);
    assert_eq!(client.produce(ahead(HOUR_MS)).await, Ok(0));
    assert_eq!(client.produce(ahead(2 * HOUR_MS)).await, Err(ErrorCode::InvalidTimestamp));
}

#[tokio::test(start_paused = true)]
async fn a_value_is_checked_as_kafka_checks_it() {
    let (_fixture, mut client) = Fixture::start(&[("max.compaction.lag.ms", "5")]).await;
    for (name, good, bad) in [
        ("min.compaction.lag.ms", "5", "6"),
        ("cleanup.policy", "", "delete,"),
        ("compression.gzip.level", "-1", "0"),
        ("errors.deadletterqueue.group.enable", "true", "1"),
        ("leader.replication.throttled.replicas", "0:1,1:1", "0"),
        ("remote.copy.lag.ms", "-1", "-2"),
        ("segment.bytes", "2147483647", "2147483648"),
    ] {
        assert_eq!(client.set(name, good).await, ErrorCode::None, "{name}");
        assert_eq!(client.set(name, bad).await, ErrorCode::InvalidConfig, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_that_is_ambiguous_is_refused() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let set = |values: &[Option<&str>]| {
        let change = |value: &Option<&str>| AlterableConfig {
            name: "retention.ms".into(),
            config_operation: 0,
            value: value.map(str::to_owned),
        };
        IncrementalAlterConfigsResource {
            resource_type: 2,
            resource_name: "t".into(),
            configs: values.iter().map(change).collect(),
        }
    };
    for resources in [vec![set(&[None])], vec![set(&[Some("1"), Some("2")])], vec![set(&[Some("1")]); 2]] {
        let response = client.call(IncrementalAlterConfigsRequest { resources, validate_only: false }).await;
        assert_eq!(response.responses[0].error_code, ErrorCode::InvalidRequest);
    }
    assert_eq!(retention(&mut client).await, (604_800_000, 5));
}

#[tokio::test(start_paused = true)]
async fn the_operator_sets_the_policy_forbids_deletions_and_closes_idle_connections() {
    let (fixture, _) = Fixture::start(&[]).await;
    let keys = r#"{"cleanup_policy": "compact", "delete_topics": false, "idle_timeout_ms": 2000}"#;
    let mut client = fixture.configured(keys).connect();
    client.create("u", 1, &[]).await;
    assert!(fixture.native.admin().topic_info("u~0").await.unwrap().topic.settings.compact);
    for (version, error) in [(2, ErrorCode::InvalidRequest), (3, ErrorCode::TopicDeletionDisabled)] {
        let request = DeleteTopicsRequest { topic_names: vec!["u".into()], ..Default::default() };
        assert_eq!(client.call_in(version, request).await.responses[0].error_code, error);
    }
    assert_eq!(client.frame().await, None);
}
