//! Validates queue settings.
//!
//! The catalog rejects values that are out of bounds. It stores the others with the defaults filled in
//! ([`QueueSettings::resolved`]), so that a later change of a default never affects an existing queue.

use phalanx_levels::Feature;

use super::Catalog;
use crate::command::{
    Overflow, QueueKind, QueueSettings, SETTING_RULES, SettingRule, SettingScope, TopicPosition,
    TopicPositionKind,
};
use crate::limits::{FAIR_BY_BYTES_MAX, FORWARD_DEDUP_BY_BYTES_MAX, LEASE_MAX_MS, OLDER_EXPIRES_MIN_MS};
use crate::reply::{LeaveReason, Rejection};

impl Catalog {
    /// Checks that all nodes know these settings. A node asks before it proposes them: an older replica skips
    /// a field that it does not know, and would apply a command that the others reject.
    ///
    /// # Errors
    /// If the cluster is below the feature level of a setting.
    pub fn check_settings_level(&self, settings: &QueueSettings) -> Result<(), Rejection> {
        let set = SETTING_RULES.iter().filter(|rule| (rule.value)(settings) != 0);
        match set.max_by_key(|rule| rule.level) {
            Some(SettingRule { name, level, .. }) if *level > self.level() => {
                Err(Rejection::Invalid(format!(
                    "{name} is known from feature level {level} on, and the cluster is at {}: when all nodes \
                 run this version, run `phalanx cluster upgrade`",
                    self.level()
                )))
            }
            _ => self.check_expiry_level(settings),
        }
    }

    /// Rejects a time that older replicas reject, or would round up.
    pub(super) fn check_expiry_level(&self, settings: &QueueSettings) -> Result<(), Rejection> {
        if Feature::ShortExpiry.is_in(self.level())
            || !(1..OLDER_EXPIRES_MIN_MS).contains(&settings.expires_ms)
        {
            return Ok(());
        }
        Err(Rejection::Invalid(format!(
            "expires_ms is {}: at least {OLDER_EXPIRES_MIN_MS} is allowed below feature level {}, or 0 \
             for never",
            settings.expires_ms,
            Feature::ShortExpiry.level()
        )))
    }
}

/// Checks settings against their bounds. 0 is always allowed: it means the default.
///
/// # Errors
/// The error names the setting, its value and the bound.
pub fn check(settings: &QueueSettings) -> Result<(), String> {
    let backoff = settings.backoff.unwrap_or_default();
    let bounds = SETTING_RULES.iter().map(|rule| (rule.name, (rule.value)(settings), rule.max));
    let backoff_bounds = [
        ("backoff.delay_max_ms", backoff.delay_max_ms, LEASE_MAX_MS),
        ("backoff.jitter_percent", u64::from(backoff.jitter_percent), 100),
    ];
    for (name, value, max) in bounds.chain(backoff_bounds) {
        if value > max {
            return Err(format!("{name} is {value}: at most {max} is allowed"));
        }
    }
    if settings.fair_by.len() > FAIR_BY_BYTES_MAX {
        let bytes = settings.fair_by.len();
        return Err(format!(
            "fair_by is {bytes} bytes long: the name of a header has at most {FAIR_BY_BYTES_MAX}"
        ));
    }
    if settings.forward_dedup_by.len() > FORWARD_DEDUP_BY_BYTES_MAX {
        let bytes = settings.forward_dedup_by.len();
        return Err(format!("forward_dedup_by is {bytes} bytes long: at most {FORWARD_DEDUP_BY_BYTES_MAX}"));
    }
    check_dead_letter_reasons(settings)?;
    let full = settings.resolved();
    if full.body_bytes_max > full.bytes_max {
        return Err(format!(
            "body_bytes_max is {} and bytes_max only {}: the largest message must fit the queue",
            full.body_bytes_max, full.bytes_max
        ));
    }
    Ok(())
}

fn check_dead_letter_reasons(settings: &QueueSettings) -> Result<(), String> {
    let known: u32 = LeaveReason::OF_DEAD_LETTERS.map(LeaveReason::bit).iter().sum();
    if settings.dead_letter_on & !known != 0 {
        let names = LeaveReason::OF_DEAD_LETTERS.map(LeaveReason::text).join(", ");
        return Err(format!("dead_letter_on has an unknown reason: there are {names}"));
    }
    // The queue would drop the messages that `overflow` asks it to keep.
    let keeps_oldest = settings.overflow() == Overflow::DeadLetterOldest && !settings.dead_letter.is_empty();
    if keeps_oldest && !settings.allows_dead_letter(LeaveReason::Overflow) {
        return Err(
            "dead_letter_on leaves out overflow, but overflow is dead-letter-oldest: add the reason, \
                    or choose drop-oldest"
                .into(),
        );
    }
    Ok(())
}

/// Checks the settings of a queue, topic or subscription. A setting that has no meaning for its kind is
/// rejected, unless it has the default value.
///
/// # Errors
/// The same as for [`check`].
pub fn check_kind(kind: QueueKind, settings: &QueueSettings) -> Result<(), String> {
    check(settings)?;
    for SettingRule { name, scope, value, .. } in SETTING_RULES {
        if let SettingScope::Only(of) = *scope
            && of != kind
            && value(settings) != 0
        {
            return Err(format!("{name} is a setting of a {}, not of a {}", of.noun(), kind.noun()));
        }
    }
    super::parts::check_settings(settings)?;
    if settings.strict && !settings.fair_by.is_empty() {
        return Err("fair_by changes the order of messages, and a strict queue keeps it: choose one".into());
    }
    if settings.ignore_groups && (settings.strict || settings.latest_only) {
        return Err("strict and latest_only need the groups that ignore_groups gives up: choose one".into());
    }
    if settings.requires_group && (settings.ignore_groups || settings.strict) {
        return Err(
            "requires_group needs the groups that strict and ignore_groups give up: choose one".into()
        );
    }
    let needs_keys = [settings.tombstone_ms, settings.key_ttl_ms, settings.compacted_bytes] != [0; 3];
    if needs_keys && !settings.compact {
        return Err("tombstone_ms, key_ttl_ms and compacted_bytes are settings of a compacted topic".into());
    }
    let (meaningless, why): (&[SettingScope], _) = match kind {
        QueueKind::Queue => return Ok(()),
        QueueKind::Topic => (&[SettingScope::Consumers], "of a topic's subscriptions, not of the topic"),
        QueueKind::Subscription => (&[SettingScope::Senders], "of the topic, not of its subscriptions"),
        QueueKind::Binding => (
            &[SettingScope::Consumers, SettingScope::Senders],
            "of the topic or of what it feeds: a binding has none of its own",
        ),
    };
    let mut default = QueueSettings::default().resolved();
    if kind == QueueKind::Topic && settings.expires_counts_sends {
        default.expires_ms = settings.expires_ms;
    }
    let is_set = |rule: &&SettingRule| ![0, (rule.value)(&default)].contains(&(rule.value)(settings));
    let rules_of = |scope| SETTING_RULES.iter().filter(move |rule| rule.scope == scope);
    match meaningless.iter().copied().flat_map(rules_of).find(is_set) {
        Some(rule) => Err(format!("{} is a setting {why}", rule.name)),
        None => Ok(()),
    }
}

/// Checks that no setting changes that is fixed at creation: see [`QueueSettings::with_fixed_of`].
///
/// # Errors
/// The error names the setting.
pub fn check_fixed(made: &QueueSettings, wanted: &QueueSettings) -> Result<(), String> {
    let made = &QueueSettings { compact: made.compact || wanted.may_begin_compaction(), ..made.clone() };
    match SETTING_RULES.iter().find(|rule| rule.is_fixed && (rule.value)(made) != (rule.value)(wanted)) {
        Some(rule) => Err(format!("{} is fixed when a queue is created: create another queue", rule.name)),
        None => Ok(()),
    }
}

/// Checks where a new subscription is to begin.
///
/// # Errors
/// If it is not a subscription or binding, or cannot begin there.
pub fn check_start(kind: QueueKind, start: Option<&TopicPosition>) -> Result<(), String> {
    match start {
        None => Ok(()),
        Some(_) if matches!(kind, QueueKind::Queue | QueueKind::Topic) => {
            Err(format!("a {} begins empty: only subscriptions and bindings have a start", kind.noun()))
        }
        Some(TopicPosition { kind: None }) => Err("a position of an unknown kind".into()),
        Some(TopicPosition { kind: Some(TopicPositionKind::Mark(_)) }) => {
            Err("a new subscription has no marks yet: begin at a sequence or a time".into())
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Backoff;
    use crate::limits::{
        BODY_BYTES_MAX, BYTES_MAX, DEDUP_WINDOW_MAX_MS, EXPIRES_MAX_MS, LENGTH_MAX, RESUME_MAX_MS,
        RETAIN_MAX_MS,
    };

    #[test]
    fn every_bound_is_inclusive_and_one_more_is_refused_by_name() {
        let most = QueueSettings {
            lease_ms: LEASE_MAX_MS,
            length_max: LENGTH_MAX,
            bytes_max: BYTES_MAX,
            dedup_window_ms: DEDUP_WINDOW_MAX_MS,
            resume_ms: RESUME_MAX_MS,
            body_bytes_max: BODY_BYTES_MAX,
            retain_ms: RETAIN_MAX_MS,
            retain_bytes: BYTES_MAX,
            expires_ms: EXPIRES_MAX_MS,
            delay_ms: u64::MAX,
            ttl_ms: u64::MAX,
            backoff: Some(Backoff {
                delay_ms: LEASE_MAX_MS,
                growth: 2,
                delay_max_ms: LEASE_MAX_MS,
                jitter_percent: 100,
            }),
            max_deliveries: u32::MAX,
            dead_letter: "another".into(),
            dead_letter_uid: 1,
            dead_letter_on: LeaveReason::Expired.bit(),
            overflow: Overflow::DropOldest.into(),
            fair_by: "t".repeat(FAIR_BY_BYTES_MAX),
            ..QueueSettings::default()
        };
        assert_eq!(check(&most), Ok(()));
        type Change = fn(&mut QueueSettings);
        let over: [(&str, Change); 15] = [
            ("dead_letter_on has an unknown", |s| s.dead_letter_on |= LeaveReason::Moved.bit()),
            ("dead_letter_on leaves out overflow", |s| s.overflow = Overflow::DeadLetterOldest.into()),
            ("lease_ms", |s| s.lease_ms += 1),
            ("length_max", |s| s.length_max += 1),
            ("bytes_max", |s| s.bytes_max += 1),
            ("dedup_window_ms", |s| s.dedup_window_ms += 1),
            ("resume_ms", |s| s.resume_ms += 1),
            ("body_bytes_max", |s| s.body_bytes_max += 1),
            ("retain_ms", |s| s.retain_ms += 1),
            ("retain_bytes", |s| s.retain_bytes += 1),
            ("expires_ms", |s| s.expires_ms += 1),
            ("backoff.delay_ms", |s| s.backoff.iter_mut().for_each(|b| b.delay_ms += 1)),
            ("backoff.delay_max_ms", |s| s.backoff.iter_mut().for_each(|b| b.delay_max_ms += 1)),
            ("fair_by", |s| s.fair_by.push('t')),
            ("backoff.jitter_percent", |s| s.backoff.iter_mut().for_each(|b| b.jitter_percent += 1)),
        ];
        for (name, break_it) in over {
            let mut settings = most.clone();
            break_it(&mut settings);
            assert!(check(&settings).unwrap_err().starts_with(name), "{name}");
        }
    }

    #[test]
    fn what_is_fixed_does_not_change() {
        let made = QueueSettings::default();
        assert_eq!(check_fixed(&made, &QueueSettings { lease_ms: 7, ..made.clone() }), Ok(()));
        type Change = fn(&mut QueueSettings);
        let changes: [(&str, Change); 3] = [
            ("strict", |s| s.strict = true),
            ("compact", |s| s.compact = true),
            ("latest_only", |s| s.latest_only = true),
        ];
        for (name, change) in changes {
            let mut wanted = made.clone();
            change(&mut wanted);
            assert!(check_fixed(&made, &wanted).unwrap_err().starts_with(name), "{name}");
            assert_eq!(wanted.with_fixed_of(&made), made, "a shard keeps it as well");
        }
    }

    #[test]
    fn the_largest_body_must_fit_the_queue() {
        let settings = QueueSettings { bytes_max: 1_000, ..Default::default() };
        assert!(check(&settings).unwrap_err().contains("must fit"));
        let settings = QueueSettings { bytes_max: 1_000, body_bytes_max: 1_000, ..Default::default() };
        assert_eq!(check(&settings), Ok(()));
    }
}
