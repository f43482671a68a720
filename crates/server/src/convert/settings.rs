//! Settings between `phalanx.v1` and the stored type, which is one for queues, subscriptions and topics.
//!
//! Only the state machine checks the ranges of settings, so that all nodes decide the same.

use phalanx_proto::v1;
use phalanx_state_machine::command::{Backoff, QueueSettings};
use phalanx_state_machine::reply::LeaveReason;

/// Copies settings from one type to the other. `$own` are those that queues and subscriptions do not share.
///
/// Each message of the API is a type of its own, so functions would list the shared settings four times.
macro_rules! copy_settings {
    ($from:ident => $($to:ident)::+ { backoff: $backoff:ident, reasons: $reasons:ident, $($own:tt)* }) => {
        $($to)::+ {
            lease_ms: $from.lease_ms,
            strict: $from.strict,
            resume_ms: $from.resume_ms,
            expires_ms: $from.expires_ms,
            exclusive: $from.exclusive,
            auto_delete: $from.auto_delete,
            delay_ms: $from.delay_ms,
            group_delay_skip: $from.group_delay_skip,
            ttl_ms: $from.ttl_ms,
            backoff: $from.backoff.map($backoff),
            max_deliveries: $from.max_deliveries,
            exhausted_block: $from.exhausted_block,
            count_all_deliveries: $from.count_all_deliveries,
            dead_letter: $from.dead_letter.clone(),
            dead_letter_on: $reasons(&$from.dead_letter_on),
            single_active: $from.single_active,
            $($own)*
        }
    };
}

/// A queue's settings as clients write them.
#[must_use]
pub fn settings_from_proto(settings: Option<v1::QueueSettings>) -> QueueSettings {
    let settings = settings.unwrap_or_default();
    copy_settings!(settings => QueueSettings {
        backoff: backoff_from_proto,
        reasons: reasons_from_proto,
        length_max: settings.length_max,
        bytes_max: settings.bytes_max,
        dedup_window_ms: settings.dedup_window_ms,
        body_bytes_max: settings.body_bytes_max,
        fair_by: settings.fair_by,
        overflow: settings.overflow,
        ..QueueSettings::default()
    })
}

/// A queue's settings as clients read them.
#[must_use]
pub fn settings_to_proto(settings: &QueueSettings) -> v1::QueueSettings {
    copy_settings!(settings => v1::QueueSettings {
        backoff: backoff_to_proto,
        reasons: reasons_to_proto,
        length_max: settings.length_max,
        bytes_max: settings.bytes_max,
        dedup_window_ms: settings.dedup_window_ms,
        body_bytes_max: settings.body_bytes_max,
        fair_by: settings.fair_by.clone(),
        overflow: settings.overflow,
    })
}

/// A subscription's settings as clients write them.
#[must_use]
pub fn subscription_settings_from_proto(settings: v1::SubscriptionSettings) -> QueueSettings {
    copy_settings!(settings => QueueSettings {
        backoff: backoff_from_proto,
        reasons: reasons_from_proto,
        latest_only: settings.latest_only,
        ..QueueSettings::default()
    })
}

/// A subscription's settings as clients read them.
#[must_use]
pub fn subscription_settings_to_proto(settings: &QueueSettings) -> v1::SubscriptionSettings {
    copy_settings!(settings => v1::SubscriptionSettings {
        backoff: backoff_to_proto,
        reasons: reasons_to_proto,
        latest_only: settings.latest_only,
    })
}

/// A topic's settings as clients write them.
#[must_use]
pub fn topic_settings_from_proto(settings: v1::TopicSettings) -> QueueSettings {
    QueueSettings {
        length_max: settings.length_max,
        bytes_max: settings.bytes_max,
        dedup_window_ms: settings.dedup_window_ms,
        body_bytes_max: settings.body_bytes_max,
        retain_ms: settings.retain_ms,
        retain_bytes: settings.retain_bytes,
        compact: settings.compact,
        ..QueueSettings::default()
    }
}

/// A topic's settings as clients read them.
#[must_use]
pub fn topic_settings_to_proto(settings: &QueueSettings) -> v1::TopicSettings {
    v1::TopicSettings {
        length_max: settings.length_max,
        bytes_max: settings.bytes_max,
        dedup_window_ms: settings.dedup_window_ms,
        body_bytes_max: settings.body_bytes_max,
        retain_ms: settings.retain_ms,
        retain_bytes: settings.retain_bytes,
        compact: settings.compact,
    }
}

fn backoff_from_proto(backoff: v1::Backoff) -> Backoff {
    let v1::Backoff { delay_ms, growth, delay_max_ms, jitter_percent } = backoff;
    Backoff { delay_ms, growth, delay_max_ms, jitter_percent }
}

fn backoff_to_proto(backoff: Backoff) -> v1::Backoff {
    let Backoff { delay_ms, growth, delay_max_ms, jitter_percent } = backoff;
    v1::Backoff { delay_ms, growth, delay_max_ms, jitter_percent }
}

/// Reasons have the same numbers in the API. An unknown one becomes a bit that the catalog refuses.
fn reasons_from_proto(reasons: &[i32]) -> u32 {
    let bit = |reason: i32| LeaveReason::try_from(reason).unwrap_or(LeaveReason::Unspecified).bit();
    reasons.iter().fold(0, |bits, reason| bits | bit(*reason))
}

fn reasons_to_proto(bits: &u32) -> Vec<i32> {
    LeaveReason::OF_DEAD_LETTERS
        .into_iter()
        .filter(|reason| bits & reason.bit() != 0)
        .map(i32::from)
        .collect()
}
