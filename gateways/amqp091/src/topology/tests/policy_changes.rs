//! Policies and sweeps leave the settings that others have made.

use phalanx_client::{Extended, QueueSettings};

use super::*;

impl Fixture {
    pub(super) async fn settings(&self, queue: &str) -> Extended<QueueSettings> {
        self.client.admin().extended().queue_info(queue).await.unwrap().queue().settings()
    }

    /// Sets the policy `p`, which matches all names.
    pub(super) async fn policy(&self, definition: Value) -> records::Policy {
        let policy = records::Policy {
            name: "p".into(),
            is_operator: false,
            pattern: ".*".into(),
            apply_to: "all".into(),
            priority: 0,
            definition: serde_json::from_value(definition).unwrap(),
            set_at_level: None,
        };
        self.one.policies().put(policy.clone()).await.unwrap();
        self.one.policies().apply().await.unwrap();
        policy
    }
}

async fn operate(
    fixture: &Fixture,
    change: impl Fn(&mut Extended<QueueSettings>),
) -> Extended<QueueSettings> {
    let mut settings = fixture.settings("q").await;
    change(&mut settings);
    fixture.client.admin().extended().update_queue("q", settings, None, None).await.unwrap().settings()
}

#[tokio::test(start_paused = true)]
async fn a_policy_changes_only_the_settings_of_its_keys() {
    let fixture = Fixture::start().await;
    for name in ["q", "dead"] {
        fixture.queue(name, json!({})).await;
    }
    let operated = operate(&fixture, |settings| {
        settings.dead_letter = Some("dead".into());
        settings.max_deliveries = Some(3);
        settings.length_max = Some(5_000);
        settings.bytes_max = Some(1 << 30);
        settings.body_bytes_max = Some(1_000);
    })
    .await;
    fixture.policy(json!({"message-ttl": 9_000, "max-length": 7, "overflow": "reject-publish"})).await;
    let mut expected = operated.clone();
    expected.ttl = Some(Duration::from_secs(9));
    expected.extra.ready_max = Some(7);
    sleep(SWEPT).await;
    assert_eq!(fixture.settings("q").await, expected);
    fixture.policy(json!({})).await;
    assert_eq!(fixture.settings("q").await, operated);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_replaces_that_of_a_policy_stays_until_the_policy_has_a_new_one() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    fixture.policy(json!({"message-ttl": 1_000})).await;
    operate(&fixture, |settings| settings.ttl = Some(Duration::from_secs(99))).await;
    for (definition, seconds) in [
        (json!({"message-ttl": 1_000, "max-length": 5}), 99),
        (json!({}), 99),
        (json!({"message-ttl": 2_000}), 2),
    ] {
        fixture.policy(definition).await;
        assert_eq!(fixture.settings("q").await.ttl, Some(Duration::from_secs(seconds)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_does_not_bring_back_what_an_operator_has_removed() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({"x-queue-type": "quorum", "x-max-length": 1})).await;
    let operated = operate(&fixture, |settings| {
        settings.extra.ready_max = None;
        settings.extra.priority_burst = None;
    })
    .await;
    sleep(SWEPT).await;
    assert_eq!(fixture.settings("q").await, operated);
}

#[tokio::test(start_paused = true)]
async fn a_policy_reaches_a_queue_that_an_operator_changes_at_the_same_time() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let listed = fixture.client.admin().extended().list_queues().await.unwrap();
    let mut policy = fixture.policy(json!({})).await;
    policy.definition.insert("max-length".into(), 7.into());
    fixture.one.policies().put(policy).await.unwrap();
    operate(&fixture, |settings| settings.max_deliveries = Some(3)).await;
    fixture.one.host.policy_applier.apply(listed).await.unwrap();
    let settings = fixture.settings("q").await;
    assert_eq!((settings.extra.ready_max, settings.max_deliveries), (Some(7), Some(3)));
}
