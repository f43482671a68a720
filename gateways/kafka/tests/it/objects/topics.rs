use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_topic_is_one_row_that_counts_records_and_not_batches() {
    let (_fixture, mut client, operator) = lagging().await;
    let started_at = Instant::now();
    let [topic] = &operator.list("topic").await[..] else { panic!("one row") };
    assert_eq!(topic.stored, ["t~0", "t~1"].map(|log| Stored::Topic(log.into())));
    assert_eq!(topic.field("records"), Some(&Value::Count(30)));
    assert_eq!(topic.field("sent_per_second"), Some(&Value::Rate(0.0)));
    client.produce(batch(&["a"; 100])).await.unwrap();
    sleep(Duration::from_secs(20) - started_at.elapsed()).await;
    let detail = operator.describe("topic", "t").await.unwrap();
    assert!(
        matches!(detail.object.field("sent_per_second"), Some(Value::Rate(rate)) if rate.round() as u64 == 5)
    );
    assert_eq!(column(&detail.tables[0], "records"), [110, 20].map(Value::Count));
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_deletion_spares_a_later_topic_of_the_same_name() {
    let (_fixture, mut client, Operator { source, caller }) = lagging().await;
    let topic = id("topic", "t");
    let preview = source.act(&caller, &topic, "delete", &inputs(""), true).await.unwrap();
    assert!(preview.summary.contains("30 records in 2 partitions"), "{preview:?}");
    client.recreate().await;
    let outcome = source.act(&caller, &topic, "delete", &preview.confirmed_inputs, false).await;
    assert!(matches!(outcome, Err(ObjectError::Conflict(_))));
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_exported_as_it_was_applied_also_with_native_settings() {
    let (fixture, mut client, operator) = lagging().await;
    for policy in ["delete", "compact", "compact,delete"] {
        operator.remove("topic", "t").await.unwrap();
        let spec = json!({
            "partitions": 3,
            "configs": { "cleanup.policy": policy, "retention.ms": "-1" },
            "phalanx": { "1": { "length_max": 7, "annotations": { "team": "web" } } },
        });
        assert_eq!(operator.apply("t", &spec, true).await, Ok(Change::Created));
        assert_eq!(client.metadata("t", 0).await.error_code, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(operator.apply("t", &spec, false).await, Ok(Change::Created));
        assert_eq!(operator.apply("t", &spec, false).await, Ok(Change::Unchanged));
        assert_eq!(json!(operator.export().await.definitions[0].spec), spec);
    }
    assert_eq!(fixture.native.admin().topic_info("t~1").await.unwrap().topic.settings.length_max, Some(7));
    assert!(operator.export().await.left_out[0].contains("offsets"));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_says_and_refuses_the_same_as_the_real_run() {
    let (_fixture, mut client, operator) = lagging().await;
    for is_dry_run in [true, false] {
        for spec in [
            json!({ "partitions": 1 }),
            json!({ "partition": 3 }),
            json!({ "configs": { "retention.ms": "long" } }),
            json!({ "configs": { "min.insync.replicas": 0 } }),
            json!({ "phalanx": { "2": {} } }),
        ] {
            operator.apply("t", &spec, is_dry_run).await.unwrap_err();
        }
        let spec = json!({ "partitions": 3, "configs": { "retention": { "ms": 60_000 } } });
        let changed = ["partitions: 2 -> 3", "retention.ms: 604800000 -> 60000"].map(str::to_owned);
        assert_eq!(operator.apply("t", &spec, is_dry_run).await, Ok(Change::Updated(changed.into())));
    }
    assert_eq!(client.metadata("t", 0).await.partitions.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_exported_default_still_gives_way_to_a_longer_one() {
    let (fixture, _) = Fixture::start(&[]).await;
    let before = fixture.configured(r#"{"retention_ms": 50000}"#);
    before.connect().recreate().await;
    let operator = Operator::of(&before);
    let spec = json!(operator.export().await.definitions[0].spec);
    assert_eq!(spec["inherited"], json!(["retention.ms"]));
    operator.remove("topic", "t").await.unwrap();
    operator.apply("t", &json!({ "inherited": ["retention.ms"] }), false).await.unwrap_err();
    assert_eq!(operator.apply("t", &spec, false).await, Ok(Change::Created));
    before.shutdown.cancel();

    let after = fixture.configured(r#"{"retention_ms": 90000}"#);
    sleep(Duration::from_secs(40)).await;
    let operator = Operator::of(&after);
    assert_eq!(operator.apply("t", &spec, false).await, Ok(Change::Unchanged));
    assert_eq!(operator.export().await.definitions[0].spec["configs"]["retention.ms"], "90000");
}
