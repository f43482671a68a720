//! Completes an update with the settings that its sender does not know (ADR 0052).
//!
//! The leader does this before it proposes the update. So the log has complete settings, which replicas of
//! every version apply alike.

use std::ops::RangeInclusive;

use super::policies::{SettingFields, fields_of, own_settings_of, settings_from};
use super::upgrade::{SQS_FIFO_SUFFIX, SQS_TENANT_HEADER};
use super::{Catalog, QueueEntry};
use crate::command::{Overflow, PutPolicy, QueueKind, QueueSettings, SETTING_RULES};
use crate::feature_level::HOLDS_LEVEL;

/// The first words of the annotations that gateways write.
const GATEWAY_WORDS: [&str; 8] = ["amqp", "amqp10", "ibmmq", "kafka", "pubsub", "servicebus", "sns", "sqs"];

impl QueueEntry {
    /// The settings of an update, with those of this row that the sender does not know. It knows the settings
    /// up to one of the feature levels `levels`. A repeated update has the result of the first.
    #[must_use]
    pub fn complete_update(&self, sent: &QueueSettings, levels: RangeInclusive<u32>) -> QueueSettings {
        let (lowest, highest) = levels.into_inner();
        // A protocol's guarantees depend on the later settings, so a doubt must not clear them.
        let highest = if is_of_gateway(self) { lowest } else { highest };
        complete(self.kind(), sent, &own_settings_of(self), (lowest, highest))
    }
}

impl Catalog {
    /// As [`QueueEntry::complete_update`], for a policy that may replace one of its name.
    #[must_use]
    pub fn complete_policy(&self, policy: &PutPolicy, levels: RangeInclusive<u32>) -> QueueSettings {
        let policies = self.policies(&policy.namespace);
        let Some(before) = policies.iter().find(|before| before.name == policy.name) else {
            return policy.settings.clone();
        };
        complete(QueueKind::Queue, &policy.settings, &before.settings, levels.into_inner())
    }
}

fn complete(
    kind: QueueKind,
    sent: &QueueSettings,
    stored: &QueueSettings,
    (lowest, highest): (u32, u32),
) -> QueueSettings {
    let lowest = lowest.max(level_of(kind, sent));
    let mut fields = fields_of(&without_derived(stored));
    let in_doubt = fields_of(&kept_in_doubt(kind, sent, stored));
    fields.retain(|number, bytes| {
        let alone = SettingFields::from([(*number, bytes.clone())]);
        let level = level_of(kind, &settings_from(&alone));
        level > lowest && (level > highest || in_doubt.contains_key(number))
    });
    fields.extend(fields_of(sent));
    settings_from(&fields)
}

/// What stays if the sender may have cleared it, or may not know it: all that discards no message.
fn kept_in_doubt(kind: QueueKind, sent: &QueueSettings, stored: &QueueSettings) -> QueueSettings {
    // An empty update asks for all defaults. That of a subscription may only be meant for its filter.
    if *sent == QueueSettings::default() && kind != QueueKind::Subscription {
        return QueueSettings::default().with_fixed_of(stored);
    }
    let mut kept = QueueSettings {
        count_all_deliveries: false,
        dead_letter_on: 0,
        key_ttl_ms: 0,
        compacted_bytes: 0,
        message_ttl_ms: 0,
        expires_ms: 0,
        // A topic has it only together with `expires_ms`.
        expires_counts_sends: stored.expires_counts_sends && kind != QueueKind::Topic,
        ttl_retroactive: stored.ttl_retroactive && sent.ttl_ms == 0,
        ..stored.clone()
    };
    if sent.overflow() != Overflow::Reject {
        kept.ready_max = 0;
        kept.ready_bytes_max = 0;
    }
    kept
}

/// The feature level of the newest setting that is set.
fn level_of(kind: QueueKind, settings: &QueueSettings) -> u32 {
    let set = SETTING_RULES.iter().filter(|rule| (rule.value)(settings) != 0);
    // Topics got this setting later than queues.
    let of_expiry = if kind == QueueKind::Topic && settings.expires_ms != 0 { HOLDS_LEVEL } else { 1 };
    set.map(|rule| rule.level).fold(of_expiry, u32::max)
}

/// Leaves out what the catalog sets, and no request has.
fn without_derived(settings: &QueueSettings) -> QueueSettings {
    QueueSettings {
        dead_letter_uid: 0,
        dead_letter_deleted: false,
        forward_to_uid: 0,
        topic_deleted: false,
        ..settings.clone()
    }
}

/// Queues of SQS and partitions of Kafka may have no annotation.
fn is_of_gateway(row: &QueueEntry) -> bool {
    let is_partition = row.kind() == QueueKind::Topic
        && row.name.rsplit_once('~').is_some_and(|(_, number)| number.parse::<u32>().is_ok());
    let mut words = row.annotations.keys().filter_map(|key| key.split('.').next());
    is_partition
        || row.name.ends_with(SQS_FIFO_SUFFIX)
        || row.settings.fair_by == SQS_TENANT_HEADER
        || words.any(|word| GATEWAY_WORDS.contains(&word))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost::encoding::{string, uint64};

    use super::*;

    fn row(name: &str, settings: &QueueSettings) -> QueueEntry {
        QueueEntry { name: name.into(), version: 2, settings: settings.resolved(), ..QueueEntry::default() }
    }

    #[test]
    fn every_setting_stays_below_its_level_and_is_cleared_from_it_on() {
        let nothing = QueueSettings::default();
        for number in 42..512 {
            let mut forms = [Vec::new(), Vec::new()];
            uint64::encode(number, &1, &mut forms[0]);
            string::encode(number, &"x".to_owned(), &mut forms[1]);
            for stored in forms.iter().filter_map(|form| QueueSettings::decode(form.as_slice()).ok()) {
                let after = |level| complete(QueueKind::Queue, &nothing, &stored, (level, level));
                let level = level_of(QueueKind::Queue, &stored);
                assert_eq!(after(level - 1), without_derived(&stored), "field {number}");
                assert_eq!(after(level), nothing, "field {number}");
            }
        }
    }

    #[test]
    fn a_doubt_clears_only_what_discards_messages_however_often_the_update_comes() {
        let nothing = QueueSettings::default;
        let stored = QueueSettings { ready_max: 2, forward_to: "next".into(), ..nothing() };
        let dropping = QueueSettings { overflow: Overflow::DropOldest.into(), ..nothing() };
        for (name, sent, highest, expected) in [
            ("q", QueueSettings { lease_ms: 45, ..nothing() }, 9, (2, "next")),
            ("q", QueueSettings { priority_burst: 1, ..nothing() }, 9, (0, "")),
            ("q", dropping.clone(), 9, (0, "next")),
            ("q", dropping, 8, (2, "next")),
            ("q", nothing(), 9, (0, "")),
            ("q", nothing(), 8, (2, "next")),
            ("q.fifo", nothing(), 9, (2, "next")),
        ] {
            let first = row(name, &stored).complete_update(&sent, 1..=highest);
            assert_eq!((first.ready_max, first.forward_to.as_str()), expected, "{sent:?}");
            assert_eq!(row(name, &first).complete_update(&sent, 1..=highest), first);
        }
        let partitioned = QueueSettings { parts: 2, ..nothing() };
        assert_eq!(row("q", &partitioned).complete_update(&nothing(), 1..=9), partitioned);
    }
}
