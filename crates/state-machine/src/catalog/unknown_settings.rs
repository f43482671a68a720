//! Fills in the settings that the sender of an update does not know, so that an older client does not clear
//! newer settings (ADR 0052).
//!
//! The leader does this before it proposes the update. So the log has complete settings, which replicas of
//! every version apply alike.

use std::ops::RangeInclusive;

use phalanx_levels::Feature;

use super::policies::{SettingFields, fields_of, own_settings_of, settings_from};
use super::settings::check_fixed;
use super::{Catalog, QueueEntry};
use crate::command::{Annotations, PutPolicy, QueueKind, QueueSettings, SETTING_RULES, UpdateQueue};

impl Catalog {
    /// The settings of an update of `row`, with those of the row that the sender does not know. It knows the
    /// settings up to one of the feature levels `levels`: the lowest with which the update changes something.
    /// Also returns the names of the settings that only this guess clears.
    #[must_use]
    pub fn complete_update(
        &self,
        row: &QueueEntry,
        update: &UpdateQueue,
        annotations: Option<&Annotations>,
        levels: RangeInclusive<u32>,
    ) -> (QueueSettings, Vec<&'static str>) {
        let (mut lowest, mut highest) = levels.into_inner();
        if annotations.is_some() {
            // They were released together with the settings of this level.
            lowest = lowest.max(highest.min(Feature::GatewayOptions.level()));
        }
        let is_retry = update.if_version != 0 && update.if_version != row.version;
        let changes_conditions = row
            .source
            .as_ref()
            .is_some_and(|source| source.pattern != update.pattern || source.filter != update.filter);
        let changes_annotations = annotations.is_some_and(|new| *new != row.annotations);
        // The guarantees of a gateway's protocol depend on the later settings, so no guess may clear them.
        if is_retry || changes_conditions || changes_annotations || row.origin().is_of_gateway {
            highest = lowest;
        }
        let before = without_derived(&row.settings);
        let changes = |wanted: &QueueSettings| {
            self.settings_after_update(row, wanted).is_none_or(|after| without_derived(&after) != before)
        };
        complete(row.kind(), &update.settings, &own_settings_of(row), (lowest, highest), &changes)
    }

    /// Like [`Self::complete_update`], for a policy that may replace one of its name.
    #[must_use]
    pub fn complete_policy(
        &self,
        policy: &PutPolicy,
        levels: RangeInclusive<u32>,
    ) -> (QueueSettings, Vec<&'static str>) {
        let policies = self.policies(&policy.namespace);
        let Some(before) = policies.iter().find(|before| before.name == policy.name) else {
            return (policy.settings.clone(), Vec::new());
        };
        let changes = |wanted: &QueueSettings| {
            policy.pattern != before.pattern
                || policy.precedence != before.precedence
                || *wanted != without_derived(&before.settings)
        };
        complete(QueueKind::Queue, &policy.settings, &before.settings, levels.into_inner(), &changes)
    }
}

fn complete(
    kind: QueueKind,
    sent: &QueueSettings,
    stored: &QueueSettings,
    (lowest, highest): (u32, u32),
    changes: &dyn Fn(&QueueSettings) -> bool,
) -> (QueueSettings, Vec<&'static str>) {
    let lowest = lowest.max(level_of(kind, sent));
    let completed = |level: u32| {
        let mut fields = fields_of(&without_derived(stored));
        fields.retain(|number, bytes| {
            let alone = SettingFields::from([(*number, bytes.clone())]);
            level_of(kind, &settings_from(&alone)) > level
        });
        fields.extend(fields_of(sent));
        settings_from(&fields)
    };
    let cautious = completed(lowest);
    if lowest >= highest || changes(&cautious) {
        return (cautious, Vec::new());
    }
    // A sender that knew a fixed setting would have sent it.
    let guessed = (lowest + 1..=highest)
        .map(completed)
        .find(|wanted| check_fixed(stored, wanted).is_ok() && changes(wanted))
        .unwrap_or_else(|| cautious.clone());
    let cleared = SETTING_RULES
        .iter()
        .filter(|rule| (rule.value)(&guessed) != (rule.value)(&cautious))
        .map(|rule| rule.name)
        .collect();
    (guessed, cleared)
}

/// The feature level of the newest setting that is set.
fn level_of(kind: QueueKind, settings: &QueueSettings) -> u32 {
    let set = SETTING_RULES.iter().filter(|rule| (rule.value)(settings) != 0);
    // Topics got this setting later than queues.
    let of_expiry =
        if kind == QueueKind::Topic && settings.expires_ms != 0 { Feature::Holds.level() } else { 1 };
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

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost::encoding::{string, uint64};

    use super::*;

    fn row(name: &str, settings: &QueueSettings) -> QueueEntry {
        QueueEntry { name: name.into(), version: 2, settings: settings.resolved(), ..QueueEntry::default() }
    }

    fn guess(row: &QueueEntry, settings: QueueSettings, if_version: u64) -> QueueSettings {
        let update = UpdateQueue { settings, if_version, ..UpdateQueue::default() };
        Catalog::new().complete_update(row, &update, None, 1..=9).0
    }

    #[test]
    fn every_setting_stays_below_its_level_and_is_cleared_from_it_on() {
        let nothing = QueueSettings::default();
        for number in 42..512 {
            let mut forms = [Vec::new(), Vec::new()];
            uint64::encode(number, &1, &mut forms[0]);
            string::encode(number, &"x".to_owned(), &mut forms[1]);
            for stored in forms.iter().filter_map(|form| QueueSettings::decode(form.as_slice()).ok()) {
                let after =
                    |level| complete(QueueKind::Queue, &nothing, &stored, (level, level), &|_| true).0;
                let level = level_of(QueueKind::Queue, &stored);
                assert_eq!(after(level - 1), without_derived(&stored), "field {number}");
                assert_eq!(after(level), nothing, "field {number}");
            }
        }
    }

    #[test]
    fn an_unknown_sender_clears_only_what_its_update_can_be_meant_for() {
        let nothing = QueueSettings::default;
        let limited = QueueSettings { ready_max: 2, ..nothing() };
        let queue = row("q", &limited);
        assert_eq!(guess(&queue, QueueSettings { lease_ms: 45, ..nothing() }, 2).ready_max, 2);
        assert_eq!(guess(&queue, QueueSettings { priority_burst: 1, ..nothing() }, 2).ready_max, 0);
        assert_eq!(guess(&queue, nothing(), 2), nothing());
        assert_eq!(guess(&queue, nothing(), 1), limited, "a retry");
        assert_eq!(guess(&row("q.fifo", &limited), nothing(), 2), limited);
        let counting = QueueSettings { count_all_deliveries: true, ..limited.clone() };
        assert_eq!(guess(&row("q", &counting), nothing(), 2), limited);
        assert_eq!(guess(&row("q.fifo", &counting), nothing(), 2), counting);
        let partitioned = QueueSettings { parts: 2, ..limited };
        assert_eq!(guess(&row("q", &partitioned), nothing(), 2), partitioned);
    }

    /// A program that does not know `ready_max` sends the same update as one that means to clear it.
    #[test]
    fn a_repeated_update_cannot_be_told_from_one_that_clears_so_the_cleared_settings_are_named() {
        let sent = QueueSettings { lease_ms: 45, ..QueueSettings::default() };
        let update = UpdateQueue { settings: sent.clone(), ..UpdateQueue::default() };
        let run = |stored: &QueueSettings, levels: RangeInclusive<u32>| {
            Catalog::new().complete_update(&row("q", stored), &update, None, levels)
        };
        let limited = QueueSettings { ready_max: 2, ..QueueSettings::default() };
        let both = QueueSettings { ready_max: 2, ..sent.clone() };
        assert_eq!(run(&limited, 1..=9), (both.clone(), vec![]));
        assert_eq!(run(&both, 1..=9), (sent.clone(), vec!["ready_max"]));
        assert_eq!(run(&both, 9..=9), (sent, vec![]), "a known level leaves no doubt");
    }
}
