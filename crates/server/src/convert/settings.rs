//! Converts settings between `phalanx.v1` and the stored type, which queues, subscriptions and topics share.
//!
//! Only the state machine checks the ranges of settings, so that all nodes make the same decision.

use phalanx_proto::v1;
use phalanx_state_machine::command::{Backoff, QueueSettings};
use phalanx_state_machine::copy_settings;
use phalanx_state_machine::reply::LeaveReason;

/// Converts a queue's settings from the API's type.
#[must_use]
pub fn settings_from_proto(settings: Option<v1::QueueSettings>) -> QueueSettings {
    let settings = settings.unwrap_or_default();
    copy_settings!(of queues: settings => QueueSettings {
        backoff: settings.backoff.map(backoff_from_proto),
        dead_letter_on: reasons_from_proto(&settings.dead_letter_on),
        ..QueueSettings::default()
    })
}

/// Converts a queue's settings to the API's type.
#[must_use]
pub fn settings_to_proto(settings: &QueueSettings) -> v1::QueueSettings {
    copy_settings!(of queues: settings => v1::QueueSettings {
        backoff: settings.backoff.map(backoff_to_proto),
        dead_letter_on: reasons_to_proto(settings.dead_letter_on),
    })
}

/// Converts a subscription's settings from the API's type.
#[must_use]
pub fn subscription_settings_from_proto(settings: v1::SubscriptionSettings) -> QueueSettings {
    copy_settings!(of consumers: settings => QueueSettings {
        backoff: settings.backoff.map(backoff_from_proto),
        dead_letter_on: reasons_from_proto(&settings.dead_letter_on),
        latest_only: settings.latest_only,
        ignore_groups: settings.ignore_groups,
        ..QueueSettings::default()
    })
}

/// Converts a subscription's settings to the API's type.
#[must_use]
pub fn subscription_settings_to_proto(settings: &QueueSettings) -> v1::SubscriptionSettings {
    copy_settings!(of consumers: settings => v1::SubscriptionSettings {
        backoff: settings.backoff.map(backoff_to_proto),
        dead_letter_on: reasons_to_proto(settings.dead_letter_on),
        latest_only: settings.latest_only,
        ignore_groups: settings.ignore_groups,
    })
}

/// Converts a topic's settings from the API's type.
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
        tombstone_ms: settings.tombstone_ms,
        key_ttl_ms: settings.key_ttl_ms,
        compacted_bytes: settings.compacted_bytes,
        keep_scheduled: settings.keep_scheduled,
        expires_ms: settings.expires_ms,
        expires_counts_sends: settings.expires_ms != 0,
        refuses_forwarded: settings.refuses_forwarded,
        forward_dedup_by: settings.forward_dedup_by,
        message_ttl_ms: settings.message_ttl_ms,
        ..QueueSettings::default()
    }
}

/// Converts a topic's settings to the API's type.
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
        tombstone_ms: settings.tombstone_ms,
        key_ttl_ms: settings.key_ttl_ms,
        compacted_bytes: settings.compacted_bytes,
        keep_scheduled: settings.keep_scheduled,
        expires_ms: settings.expires_ms,
        refuses_forwarded: settings.refuses_forwarded,
        forward_dedup_by: settings.forward_dedup_by.clone(),
        message_ttl_ms: settings.message_ttl_ms,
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

/// Converts reasons to a bit set. They have the same numbers in the API. An unknown one becomes a bit that
/// the catalog rejects.
fn reasons_from_proto(reasons: &[i32]) -> u32 {
    let bit = |reason: i32| LeaveReason::try_from(reason).unwrap_or(LeaveReason::Unspecified).bit();
    reasons.iter().fold(0, |bits, reason| bits | bit(*reason))
}

fn reasons_to_proto(bits: u32) -> Vec<i32> {
    LeaveReason::OF_DEAD_LETTERS
        .into_iter()
        .filter(|reason| bits & reason.bit() != 0)
        .map(i32::from)
        .collect()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost::encoding::{string, uint64};

    use super::*;

    /// The API's numbers are in a golden file. So this keeps the stored ones from changing, too.
    #[test]
    fn from_43_on_a_setting_is_stored_under_its_number_in_the_api() {
        let mut compared = 0;
        for number in 43..256 {
            let mut forms = [Vec::new(), Vec::new()];
            uint64::encode(number, &1, &mut forms[0]);
            string::encode(number, &"x".to_owned(), &mut forms[1]);
            for asked in forms.iter().filter_map(|form| v1::QueueSettings::decode(form.as_slice()).ok()) {
                let stored = settings_from_proto(Some(asked.clone()));
                assert_eq!(stored.encode_to_vec(), asked.encode_to_vec(), "field {number}");
                assert_eq!(settings_to_proto(&stored), asked, "field {number}");
                compared += usize::from(asked != v1::QueueSettings::default());
            }
        }
        assert!(compared > 0);
    }
}
