//! The validation of definitions that needs no cluster, so that a dry run applies the same rules as a real
//! one.

use phalanx_proto::v1;
use phalanx_state_machine::catalog::check_policy;
use phalanx_state_machine::catalog::settings::check_kind;
use phalanx_state_machine::command::{CreateQueue, PutPolicy, QueueKind, QueueSettings, Source};
use phalanx_state_machine::limits::NAME_BYTES_MAX;

use super::names::{lookalike_problem, reserved_prefix_problem};
use super::queues::schedules::check_schedule;
use crate::convert::topics::{full_name, subscription_settings_from_proto, topic_settings_from_proto};
use crate::convert::{new_queue_name, settings_from_proto};

/// The reason why a node would reject a definition, or `None` if it passes these checks.
pub type Refusal = Option<String>;

/// Checks the name of a new queue or topic, or with a `topic`, of a new subscription or binding.
#[must_use]
pub fn new_name(topic: Option<&str>, name: &str, settings: v1::QueueSettings) -> Refusal {
    let refused = match topic {
        Some(topic) => full_name(topic, name).err(),
        None => new_queue_name("name", name).err(),
    };
    let settings = settings_from_proto(Some(settings));
    let create = CreateQueue { name: name.to_owned(), settings, ..CreateQueue::default() };
    let problem = lookalike_problem(name).or_else(|| reserved_prefix_problem(&create));
    refused.map(|status| status.message().to_owned()).or(problem.map(|why| format!("name {why}")))
}

/// Checks the name of a new policy or schedule.
#[must_use]
pub fn new_plain_name(name: &str) -> Refusal {
    lookalike_problem(name).map(|why| format!("name {why}"))
}

/// Checks the settings of a queue.
#[must_use]
pub fn queue(settings: v1::QueueSettings) -> Refusal {
    check_kind(QueueKind::Queue, &settings_from_proto(Some(settings))).err()
}

/// Checks the settings of a topic.
#[must_use]
pub fn topic(settings: v1::TopicSettings) -> Refusal {
    check_kind(QueueKind::Topic, &topic_settings_from_proto(settings)).err()
}

/// Checks the settings of a subscription.
#[must_use]
pub fn subscription(settings: v1::SubscriptionSettings) -> Refusal {
    check_kind(QueueKind::Subscription, &subscription_settings_from_proto(settings)).err()
}

/// Checks the pattern and the filter of a subscription or binding.
#[must_use]
pub fn conditions(pattern: &str, filter: &str) -> Refusal {
    Source { pattern: pattern.to_owned(), filter: filter.to_owned(), ..Source::default() }
        .check_syntax()
        .err()
}

/// Checks a policy. Its dead-letter target is assumed to exist.
#[must_use]
pub fn policy(namespace: &str, name: &str, pattern: &str, settings: v1::QueueSettings) -> Refusal {
    let dead_letter_uid = u64::from(!settings.dead_letter.is_empty());
    let policy = PutPolicy {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        pattern: pattern.to_owned(),
        precedence: 0,
        settings: QueueSettings { dead_letter_uid, ..settings_from_proto(Some(settings)) },
    };
    check_policy(&policy).err()
}

/// Checks the name, times and message of a schedule.
#[must_use]
pub fn schedule(schedule: v1::Schedule) -> Refusal {
    if [&schedule.name, &schedule.cron].iter().any(|text| text.len() > NAME_BYTES_MAX) {
        return Some(format!("its name and its cron expression have at most {NAME_BYTES_MAX} bytes"));
    }
    let request = v1::PutScheduleRequest { schedule: Some(schedule), ..Default::default() };
    check_schedule(&request).err().map(|status| status.message().to_owned())
}
