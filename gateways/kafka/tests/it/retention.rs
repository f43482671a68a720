//! What a partition keeps, and for how long.

use std::time::Duration;

use phalanx_client::TopicSettings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::{BatchBuilder, Record, RecordBatch};
use tokio::time::sleep;

use crate::support::*;

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const SMALL_SEGMENTS: (&str, &str) = ("segment.ms", "1");
const SHORT_TOMBSTONES: (&str, &str) = ("delete.retention.ms", "1000");

async fn delete_key(client: &mut TestClient, key: &'static str) {
    client.produce(batch_with(&Record { key: Some(key.into()), ..Record::default() })).await.unwrap();
}

async fn batches(client: &mut TestClient) -> Vec<RecordBatch> {
    let mut rest = client.call(fetch(&[(0, 0)], 0)).await.responses[0].partitions[0].records.to_bytes();
    std::iter::from_fn(|| RecordBatch::split_from(&mut rest).ok()).collect()
}

async fn offsets_after(client: &mut TestClient, seconds: u64) -> Vec<i64> {
    sleep(Duration::from_secs(seconds)).await;
    let offsets = |batch: RecordBatch| {
        batch.records().unwrap().into_iter().map(move |(delta, _)| batch.base_offset() + delta)
    };
    batches(client).await.into_iter().flat_map(offsets).collect()
}

async fn start_after(client: &mut TestClient, seconds: u64) -> i64 {
    sleep(Duration::from_secs(seconds)).await;
    client.call(fetch(&[(0, 0)], 0)).await.responses[0].partitions[0].log_start_offset
}

#[tokio::test(start_paused = true)]
async fn the_last_record_stays_even_if_it_is_an_old_tombstone() {
    let (_fixture, mut client) = Fixture::start(&[COMPACT, SMALL_SEGMENTS, SHORT_TOMBSTONES]).await;
    client.produce(batch(&["a", "b", "a"])).await.unwrap();
    delete_key(&mut client, "b").await;
    assert_eq!(offsets_after(&mut client, 15).await, [2, 3]);
    client.produce(batch(&["c"])).await.unwrap();
    assert_eq!(offsets_after(&mut client, 2).await, [2, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_record_stays_for_the_least_lag() {
    let lag = ("min.compaction.lag.ms", "20000");
    let (_fixture, mut client) = Fixture::start(&[COMPACT, SMALL_SEGMENTS, SHORT_TOMBSTONES, lag]).await;
    client.produce(batch(&["a", "a"])).await.unwrap();
    assert_eq!(offsets_after(&mut client, 18).await, [0, 1]);
    assert_eq!(offsets_after(&mut client, 5).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_record_goes_after_the_longest_lag_and_its_tombstone_stays() {
    let (_fixture, mut client) = Fixture::start(&[COMPACT, ("max.compaction.lag.ms", "12000")]).await;
    client.produce(batch(&["a"])).await.unwrap();
    delete_key(&mut client, "a").await;
    client.produce(batch(&["b"])).await.unwrap();
    assert_eq!(offsets_after(&mut client, 15).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn with_both_policies_keys_expire_and_can_be_deleted() {
    let (_fixture, mut client) = Fixture::start(&[COMPACT, ("retention.ms", "20000")]).await;
    client.produce(batch(&["a", "b", "c"])).await.unwrap();
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let delete = DeleteRecordsRequest { topics, timeout_ms: 0 };
    assert_eq!(
        client.call(delete.clone()).await.topics[0].partitions[0].error_code,
        ErrorCode::PolicyViolation
    );
    assert_eq!(client.set("cleanup.policy", "compact,delete").await, ErrorCode::None);
    assert_eq!(client.call(delete).await.topics[0].partitions[0].error_code, ErrorCode::None);
    assert_eq!(start_after(&mut client, 15).await, 1);
    client.produce(batch(&["b"])).await.unwrap();
    assert_eq!(start_after(&mut client, 8).await, 3);
    assert_eq!(client.read(3).await, [(3, "b".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn a_record_outlasts_its_retention_by_the_interval_of_checks() {
    let (fixture, _) = Fixture::start(&[]).await;
    let mut client = fixture.configured(r#"{"retention_check_interval_ms": 10000}"#).connect();
    client.set("retention.ms", "1000").await;
    client.produce(batch(&["a"])).await.unwrap();
    assert_eq!(start_after(&mut client, 10).await, 0);
    assert_eq!(start_after(&mut client, 4).await, 1);
}

#[tokio::test(start_paused = true)]
async fn without_a_policy_nothing_expires() {
    let (_fixture, mut client) = Fixture::start(&[("cleanup.policy", ""), ("retention.ms", "1000")]).await;
    client.produce(batch(&["a"])).await.unwrap();
    assert_eq!(start_after(&mut client, 5).await, 0);
    client.set("cleanup.policy", "delete").await;
    assert_eq!(start_after(&mut client, 2).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_partition_keeps_its_retention_bytes_and_a_segment() {
    let (_fixture, mut client) = Fixture::start(&[("retention.bytes", "1000")]).await;
    let large = batch(&[&"x".repeat(500_000)]);
    for _ in 0..20 {
        client.produce(large.clone()).await.unwrap();
    }
    assert_eq!(start_after(&mut client, 2).await, 0);
    client.set("segment.bytes", "1048576").await;
    assert_eq!(start_after(&mut client, 2).await, 3, "17 MiB stay");
}

#[tokio::test(start_paused = true)]
async fn a_record_keeps_the_type_of_its_time_in_every_stored_form() {
    for form in [("phalanx.messages", "false"), ("phalanx.messages", "true"), COMPACT] {
        let (_fixture, mut client) = Fixture::start(&[form]).await;
        let mut expected = Vec::new();
        for kind in ["CreateTime", "LogAppendTime", "LogAppendTime", "CreateTime"] {
            client.set("message.timestamp.type", kind).await;
            let response = client.call(produce(0, batch(&["a"]))).await;
            expected.push((
                kind == "LogAppendTime",
                response.responses[0].partition_responses[0].log_append_time_ms.max(1000),
            ));
        }
        let times = |batch: RecordBatch| {
            batch.records().unwrap().into_iter().map(move |(_, one)| (batch.has_append_time(), one.time_ms))
        };
        assert_eq!(batches(&mut client).await.into_iter().flat_map(times).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn without_compact_replaced_records_stay_and_keys_expire_until_it_is_set_again() {
    let (_fixture, mut client) = Fixture::start(&[COMPACT, SMALL_SEGMENTS, ("retention.ms", "20000")]).await;
    let keyless = batch_with(&Record::default());
    assert_eq!(client.produce(keyless.clone()).await, Err(ErrorCode::InvalidRecord));
    assert_eq!(client.set("cleanup.policy", "delete").await, ErrorCode::None);
    client.produce(batch(&["a", "a"])).await.unwrap();
    client.produce(keyless).await.unwrap();
    assert_eq!(offsets_after(&mut client, 15).await, [0, 1, 2]);
    client.produce(batch(&["b", "b"])).await.unwrap();
    assert_eq!(start_after(&mut client, 8).await, 3);
    assert_eq!(client.set("cleanup.policy", "compact").await, ErrorCode::None);
    sleep(Duration::from_secs(15)).await;
    assert_eq!(client.read(3).await, [(4, "b".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn adding_compact_keeps_earlier_records_and_the_tombstones_that_hide_them() {
    let (_fixture, mut client) =
        Fixture::start(&[SMALL_SEGMENTS, SHORT_TOMBSTONES, ("retention.ms", "5000")]).await;
    client.produce(batch(&["a", "b"])).await.unwrap();
    assert_eq!(client.set("cleanup.policy", "compact").await, ErrorCode::None);
    delete_key(&mut client, "a").await;
    client.produce(batch(&["c", "c"])).await.unwrap();
    assert_eq!(offsets_after(&mut client, 15).await, [0, 1, 2, 4]);
    assert_eq!(client.set("cleanup.policy", "compact,delete").await, ErrorCode::None);
    assert_eq!(start_after(&mut client, 2).await, 5);
}

#[tokio::test(start_paused = true)]
async fn adding_compact_makes_no_tombstone_of_an_empty_value() {
    let (_fixture, mut client) = Fixture::start(&[("phalanx.messages", "true")]).await;
    for policy in ["delete", "compact"] {
        assert_eq!(client.set("cleanup.policy", policy).await, ErrorCode::None);
        client.produce(batch(&[""])).await.unwrap();
        delete_key(&mut client, "a").await;
    }
    let records = batches(&mut client).await[0].records().unwrap();
    let lengths: Vec<_> =
        records.iter().map(|(_, record)| record.value.as_deref().map(<[u8]>::len)).collect();
    assert_eq!(lengths, [Some(0), None, Some(0), None]);
}

#[tokio::test(start_paused = true)]
async fn an_empty_value_stays_although_its_gateway_has_not_heard_of_the_compaction() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    let mut settings = admin.extended().topic_info("t~0").await.unwrap().topic().settings();
    settings.compact = true;
    settings.retain = Some(Duration::from_secs(1));
    settings.extra.tombstone = Some(Duration::from_secs(1));
    admin.extended().update_topic("t~0", settings, None, None).await.unwrap();
    client.produce(batch(&[""])).await.unwrap();
    delete_key(&mut client, "a").await;
    client.produce(batch(&["last"])).await.unwrap();
    assert_eq!(offsets_after(&mut client, 15).await, [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_topic_names_the_records_that_lack_a_key() {
    let (_fixture, mut client) = Fixture::start(&[COMPACT]).await;
    let mut builder = BatchBuilder::new(0);
    for (offset, key) in (0..).zip([None, Some("a".into()), None]) {
        builder.push(offset, &Record { key, ..Record::default() });
    }
    let mut bytes = Vec::new();
    builder.finish(None, &mut bytes);
    let response = client.call(produce(0, bytes.into())).await;
    assert_eq!(produced(&response), Err(ErrorCode::InvalidRecord));
    assert!(
        response.responses[0].partition_responses[0]
            .record_errors
            .iter()
            .map(|one| one.batch_index)
            .eq([0, 2])
    );
}

#[tokio::test(start_paused = true)]
async fn length_max_bounds_what_is_retained_and_again_what_only_a_subscription_keeps() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    for (retain, taken_count) in [(None, 4), (Some(Duration::from_secs(3600)), 8)] {
        client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
        admin
            .create_topic("t", TopicSettings { length_max: Some(4), retain, ..Default::default() })
            .await
            .unwrap();
        admin.create_subscription("t", "s", Default::default()).await.unwrap();
        for offset in 0..taken_count {
            assert_eq!(client.produce(batch(&["a"])).await, Ok(offset));
        }
        assert_eq!(client.produce(batch(&["a"])).await, Err(ErrorCode::NotEnoughReplicas));
    }
}

#[tokio::test(start_paused = true)]
async fn an_existing_topic_follows_only_defaults_that_keep_more() {
    for (keys, own_retention, start) in [
        (r#"{"retention_ms": -1, "retention_check_interval_ms": 0}"#, None, 0),
        (r#"{"retention_ms": 1, "cleanup_policy": "compact", "retention_check_interval_ms": 0}"#, None, 0),
        (r#"{"retention_ms": 1, "retention_check_interval_ms": 0}"#, None, 1),
        (r#"{"retention_ms": -1, "retention_check_interval_ms": 0}"#, Some("50000"), 1),
    ] {
        let (fixture, _) = Fixture::start(&[]).await;
        let before = fixture.configured(r#"{"retention_ms": 50000, "retention_check_interval_ms": 0}"#);
        let mut client = before.connect();
        client.recreate().await;
        if let Some(value) = own_retention {
            client.set("retention.ms", value).await;
        }
        client.produce(batch(&["a"])).await.unwrap();
        before.shutdown.cancel();
        let mut client = fixture.configured(keys).connect();
        assert_eq!(start_after(&mut client, 40).await, 0, "{keys}");
        assert_eq!(start_after(&mut client, 25).await, start, "{keys}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_longer_default_lag_reaches_each_partition_and_leaves_its_native_settings() {
    const DAY: Duration = Duration::from_secs(86_400);
    let (fixture, mut client) = Fixture::start(&[COMPACT]).await;
    client.create("u", 2, &[COMPACT]).await;
    let admin = fixture.native.admin();
    let mut settings = admin.extended().topic_info("t~1").await.unwrap().topic().settings();
    settings.length_max = Some(7);
    admin.extended().update_topic("t~1", settings, None, None).await.unwrap();
    let mut settings = admin.extended().topic_info("u~0").await.unwrap().topic().settings();
    assert_eq!(settings.retain, Some(DAY));
    settings.retain = Some(9 * DAY);
    settings.extra.tombstone = Some(10 * DAY);
    admin.extended().update_topic("u~0", settings, None, None).await.unwrap();
    let _gateway = fixture.configured(r#"{"min_compaction_lag_ms": 172800000}"#);
    sleep(Duration::from_secs(40)).await;
    for (partition, retain) in [("t~1", 2 * DAY), ("u~0", 9 * DAY), ("u~1", 2 * DAY)] {
        assert_eq!(admin.topic_info(partition).await.unwrap().topic.settings.retain, Some(retain));
    }
    assert_eq!(admin.topic_info("t~1").await.unwrap().topic.settings.length_max, Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_an_interrupted_round_has_raised_follows_the_next_default() {
    const DAY: Duration = Duration::from_secs(86_400);
    let (fixture, _) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    let mut settings = admin.extended().topic_info("t~0").await.unwrap().topic().settings();
    settings.retain = Some(14 * DAY);
    admin.extended().update_topic("t~0", settings, None, None).await.unwrap();
    let _gateway = fixture.configured(r#"{"retention_ms": 2592000000}"#);
    sleep(Duration::from_secs(40)).await;
    assert!(admin.topic_info("t~0").await.unwrap().topic.settings.retain >= Some(30 * DAY));
}

#[tokio::test(start_paused = true)]
async fn a_default_retention_from_below_level_9_follows_a_longer_one() {
    for (level_fields, default_ms, retain_secs) in [
        ("", 50_000, 90),
        ("", 60_000, 50),
        (r#","level":9"#, 50_000, 90),
        (r#","level":9"#, 60_000, 50),
        // A change at level 10 has confirmed the value as the topic's own.
        (r#","level":9,"retention_check_ms":0"#, 50_000, 50),
    ] {
        let (fixture, _) = Fixture::start(&[]).await;
        let admin = fixture.native.admin();
        let keys = format!(r#"{{"retention_ms": {default_ms}, "retention_check_interval_ms": 0}}"#);
        let before = fixture.configured(&keys);
        let settings = TopicSettings { retain: Some(Duration::from_secs(50)), ..TopicSettings::default() };
        let annotations = [("kafka.topic-id".into(), "7".into())].into();
        admin.create_topic_with("u~0", settings, annotations).await.unwrap();
        let fields = r#""id":7,"partitions":1,"ready":1,"configs":{"retention.ms":"50000"}"#;
        let row = format!("{{{fields}{level_fields}}}");
        fixture.native.records().put("~gateway.kafka.topic", "u", row, None).await.unwrap();
        sleep(Duration::from_secs(40)).await;
        before.shutdown.cancel();
        let _gateway = fixture.configured(r#"{"retention_ms": 90000}"#);
        sleep(Duration::from_secs(40)).await;
        let retain = admin.topic_info("u~0").await.unwrap().topic.settings.retain;
        assert_eq!(retain, Some(Duration::from_secs(retain_secs)));
    }
}
