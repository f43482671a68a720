//! Fills in the settings that the sender of an update does not know, so that an older client does not clear
//! newer settings (ADR 0052).
//!
//! The leader does this before it proposes the update. So the log has complete settings, which replicas of
//! every version apply alike.
//!
//! Several releases send the same bytes, so an update can have one *reading* for each feature level that its
//! sender may know. Where they differ, the one that deletes nothing is taken, or the update is rejected.

use std::ops::RangeInclusive;

use phalanx_levels::Feature;
use phalanx_levels::added_settings::ANNOTATION;

use super::policies::{SettingFields, fields_of, own_settings_of, settings_from};
use super::settings::check_fixed;
use super::{Catalog, QueueEntry};
use crate::command::{
    Annotations, Overflow, PutPolicy, QueueKind, QueueSettings, SETTING_RULES, UpdateQueue,
};

/// The complete settings of an update, and the names of those that only a guess clears.
type Completion = Result<(QueueSettings, Vec<&'static str>), String>;

/// An update that may omit settings because its sender does not know them.
struct Guess<'a> {
    kind: QueueKind,
    sent: &'a QueueSettings,
    /// The object's own settings.
    stored: &'a QueueSettings,
    /// The settings in force.
    before: &'a QueueSettings,
    /// The settings that would be in force after a reading.
    after: &'a dyn Fn(&QueueSettings) -> QueueSettings,
    /// Whether the update changes something other than settings.
    changes_more: bool,
    /// The guarantees of a gateway's protocol depend on the later settings, so no guess may clear them.
    is_of_gateway: bool,
}

/// What a setting does to messages, compared with its absence.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It deletes messages.
    Deletes,
    /// It lets another rule end messages sooner.
    Hastens,
    /// It keeps messages that would be deleted.
    Protects,
    /// It needs another setting, which is off.
    Nothing,
    Other,
}

impl Catalog {
    /// The settings of an update of `row`, with those of the row that the sender does not know. It knows the
    /// settings up to one of the feature levels `levels`. Also returns the names of the settings that only a
    /// guess clears.
    ///
    /// # Errors
    /// If no guess is safe. The error names the settings in doubt.
    pub fn complete_update(
        &self,
        row: &QueueEntry,
        update: &UpdateQueue,
        annotations: Option<&Annotations>,
        levels: RangeInclusive<u32>,
    ) -> Completion {
        let (mut lowest, mut highest) = levels.into_inner();
        if annotations.is_some() {
            // They were released together with the settings of this level.
            lowest = lowest.max(highest.min(Feature::GatewayOptions.level()));
        }
        if update.if_version != 0 && update.if_version != row.version {
            // It changes nothing: either it is a retry, or it is rejected for its version.
            highest = lowest;
        }
        let changes_conditions = row
            .source
            .as_ref()
            .is_some_and(|source| source.pattern != update.pattern || source.filter != update.filter);
        let keeps_added = annotations.is_none_or(|all| !all.contains_key(ANNOTATION));
        let after = |wanted: &QueueSettings| {
            let wanted = if keeps_added { self.with_added(row, wanted.clone()) } else { wanted.clone() };
            without_derived(&self.settings_after_update(row, &wanted).unwrap_or(wanted))
        };
        let guess = Guess {
            kind: row.kind(),
            sent: &update.settings,
            stored: &own_settings_of(row),
            before: &without_derived(&row.settings),
            after: &after,
            changes_more: changes_conditions || annotations.is_some_and(|new| *new != row.annotations),
            is_of_gateway: row.has_mark_of_gateway(),
        };
        guess.complete(lowest, highest)
    }

    /// Like [`Self::complete_update`], for a policy that may replace one of its name.
    ///
    /// # Errors
    /// As for [`Self::complete_update`].
    pub fn complete_policy(&self, policy: &PutPolicy, levels: RangeInclusive<u32>) -> Completion {
        let policies = self.policies(&policy.namespace);
        let Some(before) = policies.iter().find(|before| before.name == policy.name) else {
            return Ok((policy.settings.clone(), Vec::new()));
        };
        let guess = Guess {
            kind: QueueKind::Queue,
            sent: &policy.settings,
            stored: &before.settings,
            before: &without_derived(&before.settings),
            after: &QueueSettings::clone,
            changes_more: policy.pattern != before.pattern || policy.precedence != before.precedence,
            is_of_gateway: false,
        };
        guess.complete(*levels.start(), *levels.end())
    }
}

impl Guess<'_> {
    fn complete(&self, lowest: u32, highest: u32) -> Completion {
        let lowest = lowest.max(level_of(self.kind, self.sent));
        let at = |level: u32| reading(self.kind, self.sent, self.stored, level);
        let cautious = at(lowest);
        if lowest >= highest {
            return Ok((cautious, Vec::new()));
        }
        // A sender that knew a fixed setting would have sent it.
        let is_possible = |one: &QueueSettings| !self.is_of_gateway && check_fixed(self.stored, one).is_ok();
        let mut readings = vec![cautious.clone()];
        readings.extend((lowest + 1..=highest).map(at).filter(is_possible));
        let chosen = readings.last().unwrap_or(&cautious);
        // An update is meant to change something, so its sender knows at least the settings of this reading.
        let changes = |one: &&QueueSettings| self.changes_more || (self.after)(one) != *self.before;
        let least = readings.iter().find(changes).unwrap_or(chosen);

        let mut unsafe_guesses = self.differences(&cautious, chosen, |effect| effect == Effect::Protects);
        unsafe_guesses.extend(self.differences(chosen, &at(highest), |effect| effect == Effect::Deletes));
        if !unsafe_guesses.is_empty() {
            return Err(doubt(&unsafe_guesses, ""));
        }
        let open = self.differences(least, chosen, |effect| effect == Effect::Other);
        if !open.is_empty() {
            return Err(doubt(
                &open,
                ". To turn it off with this client, change nothing else in that update",
            ));
        }
        Ok((chosen.clone(), self.differences(&cautious, chosen, |_| true)))
    }

    /// The names of the settings with such an effect that the reading `keeping` keeps, and `clearing` clears.
    fn differences(
        &self,
        keeping: &QueueSettings,
        clearing: &QueueSettings,
        is_wanted: fn(Effect) -> bool,
    ) -> Vec<&'static str> {
        let [keeping, clearing] = [keeping, clearing].map(self.after);
        let differing = SETTING_RULES.iter().filter(|rule| (rule.value)(&keeping) != (rule.value)(&clearing));
        differing.map(|rule| rule.name).filter(|name| is_wanted(self.effect(name, &clearing))).collect()
    }

    /// The effect of a setting together with `others`. `phalanx apply` resets the same ones in older files.
    fn effect(&self, name: &str, others: &QueueSettings) -> Effect {
        let ttl_ms = |settings: &QueueSettings| if settings.ttl_ms == 0 { u64::MAX } else { settings.ttl_ms };
        match name {
            "key_ttl_ms" | "compacted_bytes" | "message_ttl_ms" | "expires_ms" => Effect::Deletes,
            "ready_max" | "ready_bytes_max" if others.overflow() != Overflow::Reject => Effect::Deletes,
            "ttl_retroactive" if ttl_ms(others) > ttl_ms(self.before) => Effect::Protects,
            "forward_to" if discards_waiting(others) => Effect::Protects,
            "count_all_deliveries" | "dead_letter_on" | "ttl_retroactive" => Effect::Hastens,
            "expires_counts_sends" if others.expires_ms == 0 => Effect::Nothing,
            "expires_counts_sends" | "tombstone_ms" => Effect::Protects,
            _ => Effect::Other,
        }
    }
}

/// Whether a queue with these settings deletes messages that nobody takes from it.
fn discards_waiting(settings: &QueueSettings) -> bool {
    settings.ttl_ms != 0 || settings.expires_ms != 0 || settings.overflow() != Overflow::Reject
}

fn doubt(names: &[&str], way_out: &str) -> String {
    format!(
        "the update omits {}, which its sender either does not know or means to turn off. Nothing was \
         changed: send the setting to keep it, if your client has it, or use a client that says which \
         settings it knows (0.3.0 or newer){way_out}",
        names.join(", ")
    )
}

/// What `sent` means if its sender knows the settings up to `level`.
fn reading(kind: QueueKind, sent: &QueueSettings, stored: &QueueSettings, level: u32) -> QueueSettings {
    let mut fields = fields_of(&without_derived(stored));
    fields.retain(|number, bytes| {
        let alone = SettingFields::from([(*number, bytes.clone())]);
        level_of(kind, &settings_from(&alone)) > level
    });
    fields.extend(fields_of(sent));
    settings_from(&fields)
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
mod tests;
