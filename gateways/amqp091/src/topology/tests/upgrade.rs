//! Arguments that an earlier release only stored.

use phalanx_client::{Annotations, Extended, QueueSettings};
use phalanx_gateway::upgrade::LevelStep;

use super::*;

/// Whether `q` has a length limit of 0, a consumer timeout and a delayed retry.
async fn effects(fixture: &Fixture) -> [bool; 3] {
    let admin = fixture.client.admin();
    let settings = admin.extended().queue_info("q").await.unwrap().queue().settings();
    let queues = fixture.one.queues();
    let status = queues.check("q").await.unwrap();
    let is_delayed = |is_failure| queues.retry_delay("q", status.retry.unwrap(), is_failure, 0).is_some();
    // The second answer also decides whether a nack is spared from the delivery limit.
    assert_eq!(is_delayed(true), is_delayed(false));
    [
        settings.extra.ready_max_zero,
        queues.consumer_timeout("q", status.timeout, None).is_some(),
        is_delayed(true),
    ]
}

#[tokio::test(start_paused = true)]
async fn stored_arguments_stay_dormant_until_a_policy_sets_them_again() {
    let fixture = Fixture::start().await;
    let arguments = json!({
        "x-queue-type": "quorum",
        "x-max-length": 0,
        "x-consumer-timeout": 5,
        "x-delayed-retry-type": "all",
        "x-delayed-retry-min": 5,
    });
    let old = json!({"durable": true, "is_quorum": true, "arguments": arguments}).to_string();
    let settings = serde_json::from_str::<DeclaredQueue>(&old).unwrap().settings("q");
    let settings = QueueSettings { lease: Some(Duration::from_secs(12 * 3_600)), ..settings };
    let annotations = Annotations::from([(ANNOTATION.to_owned(), old.into())]);
    fixture.client.admin().extended().create_queue("q", "", settings.into(), annotations).await.unwrap();
    fixture.queue("q", arguments).await;
    let again =
        json!({"max-length": 0, "consumer-timeout": 5, "delayed-retry-type": "all", "delayed-retry-min": 5});
    for (definition, dormant_count) in [(json!({}), 3), (json!({"message-ttl": 9}), 3), (again, 0)] {
        let policy = records::Policy {
            name: "p".into(),
            is_operator: false,
            pattern: "q".into(),
            apply_to: "all".into(),
            priority: 0,
            definition: serde_json::from_value(definition).unwrap(),
            set_at_level: None,
        };
        fixture.one.policies().put(policy).await.unwrap();
        fixture.one.policies().apply().await.unwrap();
        sleep(SWEPT).await;
        assert_eq!(effects(&fixture).await, [dormant_count == 0; 3]);
        let notes = preview_upgrade(fixture.client.clone(), LevelStep { from: 9, to: 10 }).await.unwrap();
        assert_eq!(notes.len(), dormant_count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_that_a_release_has_enforced_stays_in_force() {
    let fixture = Fixture::start().await;
    let old = r#"{"durable":true,"is_quorum":true,"arguments":{"x-consumer-timeout":5}}"#;
    let declared: DeclaredQueue = serde_json::from_str(old).unwrap();
    let lease = Some(Duration::from_secs(12 * 3_600));
    let mut settings = Extended::from(QueueSettings { lease, ..declared.settings("q") });
    declared.add_delivery_settings(&mut settings);
    let annotations = declared.annotate(Annotations::new());
    fixture.client.admin().extended().create_queue("q", "", settings, annotations).await.unwrap();
    assert_eq!(effects(&fixture).await, [false, true, false]);
    sleep(SWEPT).await;
    assert_eq!(effects(&fixture).await, [false, true, false]);
    assert!(preview_upgrade(fixture.client.clone(), LevelStep { from: 9, to: 10 }).await.unwrap().is_empty());
}

#[test]
fn the_mark_of_a_queue_stays_readable() {
    let declared: DeclaredQueue =
        serde_json::from_str(r#"{"set_at_level":10,"dormant_timeout":true}"#).unwrap();
    assert_eq!(declared.set_at_level, Some(10));
    assert!(declared.dormant_timeout);
}
