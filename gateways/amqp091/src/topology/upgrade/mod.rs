//! Dormant arguments and policy keys: those that an earlier release stored without applying them. They would
//! drop, delay or requeue messages, so they take effect only if a later version has written them, which
//! records its feature level as a mark (ADR 0087).
//!
//! Redeclaring an existing queue leaves no mark, because libraries do that whenever they reconnect.

use std::time::Duration;

use phalanx_client::{Client, Error, Extended, ExtraQueueSettings, Queue};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_levels::Feature;

use super::DeclaredQueue;
use super::arguments::Arguments;
use super::policies::PolicySet;
use super::records::{Entry, KIND};

pub(super) const CONSUMER_TIMEOUT: &str = "consumer-timeout";
const RETRY_TYPE: &str = "delayed-retry-type";
const LENGTH_LIMITS: [&str; 2] = ["max-length", "max-length-bytes"];
/// The lease that only version 0.1 gave its queues.
const LEASE_OF_0_1: Duration = Duration::from_secs(12 * 3_600);

/// Whether arguments, or the definition of a policy, have such a key.
pub(super) fn needs_mark(values: &Arguments) -> bool {
    values.iter().any(|(name, value)| {
        let key = name.trim_start_matches("x-");
        key == CONSUMER_TIMEOUT
            || key.starts_with("delayed-retry-")
            || (LENGTH_LIMITS.contains(&key) && value.as_u64() == Some(0))
    })
}

/// The release f1fe735b enforced consumer timeouts. It left no mark either, but it gave each queue the
/// delivery settings of level 9. Later versions store this result when they add those.
pub(super) fn has_dormant_timeout(
    queue: &Queue,
    extra: &ExtraQueueSettings,
    declared: &DeclaredQueue,
) -> bool {
    let is_of_0_1 = declared.set_at_level.is_none() && queue.settings.lease == Some(LEASE_OF_0_1);
    declared.dormant_timeout || (is_of_0_1 && !extra.shared_receives && extra.priority_burst.is_none())
}

pub(crate) async fn preview_upgrade(client: Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    let mut notes = Vec::new();
    if !Feature::DormantSettings.is_in(step.to) {
        return Ok(notes);
    }
    let mut policies = PolicySet::default();
    for record in client.records().list(KIND, "").await? {
        if let Ok(Entry::Policy(policy)) = serde_json::from_slice::<Entry>(&record.value) {
            policies.insert(policy);
        }
    }
    for queue in client.admin().extended().list_queues().await? {
        let Some(declared) = DeclaredQueue::of(&queue) else { continue };
        for setting in dormant_settings(&queue, &declared, &policies) {
            let until = "a policy sets it again, or the queue is created anew";
            notes.push(UpgradeNote::dormant(&format!("queue {}", queue.name), &setting, until));
        }
    }
    Ok(notes)
}

fn dormant_settings(queue: &Extended<Queue>, declared: &DeclaredQueue, policies: &PolicySet) -> Vec<String> {
    let marked = |level| policies.definition_since(&queue.name, declared.is_quorum, level);
    let mut settings = Vec::new();
    for key in LENGTH_LIMITS {
        if declared.limit(key) == Some(0)
            && !declared.has_zero_limit(key, &marked(Feature::ZeroReadyLimits.level()))
        {
            settings.push(format!("{key}=0, which counts as 1,"));
        }
    }
    for (key, applies) in [
        (RETRY_TYPE, declared.is_quorum),
        (CONSUMER_TIMEOUT, has_dormant_timeout(queue, &queue.extra, declared)),
    ] {
        if let Some(value) = declared.values(key).next()
            && applies
            && declared.set_at_level.is_none()
            && !marked(Feature::DormantMarks.level()).contains_key(key)
        {
            settings.push(format!("{key}={value}"));
        }
    }
    settings
}
