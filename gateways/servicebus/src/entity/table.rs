//! Every property that a description may have, and its effect. The manual's table is generated from this one.

use phalanx_gateway::SettingEffect::{self, AsInOriginal, Different, Irrelevant, Refused};

use super::EntityKind::{self, Queue, Subscription, Topic};
use super::Properties;
use super::properties::Field::{self, Flag, Number, Off, Span, SpanOrNever, State, Target, Text};

pub(crate) struct Property {
    pub(crate) name: &'static str,
    pub(crate) kinds: &'static [EntityKind],
    pub(super) effect: SettingEffect,
    /// Whether the property cannot change after creation.
    pub(super) is_fixed: bool,
    /// The engine has no setting for it, or one that does not say everything.
    pub(super) is_annotated: bool,
    field: fn(&mut Properties) -> Field<'_>,
}

const ALL: &[EntityKind] = &[Queue, Topic, Subscription];
const SENT_TO: &[EntityKind] = &[Queue, Topic];
const RECEIVED_FROM: &[EntityKind] = &[Queue, Subscription];
const LOCK_MAX_S: u64 = 12 * 3_600;
const WINDOW_MAX_S: u64 = 7 * 86_400;
const SIZE_MAX_MIB: u64 = 1024 * 1024;
pub(super) const MESSAGE_MAX_KIB: u64 = 16 * 1024;
const COUNT_MAX: u64 = i32::MAX as u64;
const FORWARDING: SettingEffect = Different("see [forwarding](#forwarding)");

pub(crate) const PROPERTIES: &[Property] = &[
    setting("LockDuration", RECEIVED_FROM, |all| Span(&mut all.lock_duration, 1..=LOCK_MAX_S))
        .with(Different("1 s to 12 h")),
    setting("MaxSizeInMegabytes", SENT_TO, |all| Number(&mut all.max_size_mib, 1..=SIZE_MAX_MIB))
        .with(Different("any size up to 1 TiB, at most 10 million messages, not counting dead letters")),
    annotated("RequiresDuplicateDetection", SENT_TO, |all| Flag(&mut all.requires_duplicate_detection))
        .fixed(),
    setting("RequiresSession", RECEIVED_FROM, |all| Flag(&mut all.requires_session)).fixed(),
    annotated("DefaultMessageTimeToLive", ALL, |all| SpanOrNever(&mut all.default_ttl)),
    setting("DeadLetteringOnMessageExpiration", RECEIVED_FROM, |all| Flag(&mut all.dead_letter_on_expiry)),
    annotated("DeadLetteringOnFilterEvaluationExceptions", &[Subscription], |all| {
        Flag(&mut all.dead_letter_on_filter_error)
    })
    .with(Different("see [errors in filters](#errors)")),
    setting("DuplicateDetectionHistoryTimeWindow", SENT_TO, |all| {
        Span(&mut all.duplicate_detection_window, 1..=WINDOW_MAX_S)
    })
    .with(Different("the ids need [memory](../reference/limits.md#ids-and-states)")),
    setting("MaxDeliveryCount", RECEIVED_FROM, |all| Number(&mut all.max_delivery_count, 1..=COUNT_MAX)),
    annotated("EnableBatchedOperations", ALL, |all| Flag(&mut all.enable_batched_operations))
        .with(Irrelevant("writes are always batched")),
    setting("FilteringMessagesBeforePublishing", &[Topic], |_| Off)
        .with(Refused("a sender is not told that no subscription matches")),
    setting("IsAnonymousAccessible", SENT_TO, |_| Off).with(Refused("the access rules decide who may call")),
    annotated("Status", ALL, |all| State(&mut all.status))
        .with(Different("it does not stop clients of other protocols")),
    annotated("ForwardTo", RECEIVED_FROM, |all| Target(&mut all.forward_to)).with(FORWARDING),
    annotated("ForwardDeadLetteredMessagesTo", RECEIVED_FROM, |all| Target(&mut all.forward_dead_letters_to))
        .with(FORWARDING),
    annotated("UserMetadata", ALL, |all| Text(&mut all.user_metadata)),
    annotated("SupportOrdering", SENT_TO, |all| Flag(&mut all.support_ordering))
        .with(Irrelevant("messages are always in order")),
    annotated("AutoDeleteOnIdle", ALL, |all| SpanOrNever(&mut all.auto_delete_on_idle))
        .with(Different("see [idle entities](#idle-entities)")),
    annotated("EnablePartitioning", SENT_TO, |all| Flag(&mut all.enable_partitioning))
        .fixed()
        .with(Different("the entity stays in one shard, and its messages stay in order")),
    setting("EnableSubscriptionPartitioning", &[Topic], |_| Off)
        .with(Refused("subscriptions are on the shard of their topic")),
    annotated("EnableExpress", SENT_TO, |all| Flag(&mut all.enable_express))
        .with(Irrelevant("every message is on disk before it is confirmed")),
    setting("MaxMessageSizeInKilobytes", SENT_TO, |all| {
        Number(&mut all.max_message_size_kib, 1024..=MESSAGE_MAX_KIB)
    })
    .with(Different("at most 16,384, because a message is replicated in one piece")),
];

/// Clients send these back with an update.
pub(super) const READ_ONLY: &[&str] = &[
    "AccessedAt",
    "CorrelationFilterCount",
    "CountDetails",
    "CreatedAt",
    "EntityAvailabilityStatus",
    "MessageCount",
    "SizeInBytes",
    "SqlFilterCount",
    "SubscriptionCount",
    "UpdatedAt",
];

const fn setting(
    name: &'static str,
    kinds: &'static [EntityKind],
    field: fn(&mut Properties) -> Field<'_>,
) -> Property {
    Property { name, kinds, effect: AsInOriginal, is_fixed: false, is_annotated: false, field }
}

const fn annotated(
    name: &'static str,
    kinds: &'static [EntityKind],
    field: fn(&mut Properties) -> Field<'_>,
) -> Property {
    Property { is_annotated: true, ..setting(name, kinds, field) }
}

impl Property {
    /// `None`: it is not set.
    pub(crate) fn text(&self, properties: &Properties) -> Option<String> {
        (self.field)(&mut properties.clone()).text()
    }

    pub(super) fn set(&self, properties: &mut Properties, text: &str) -> Result<(), String> {
        (self.field)(properties).set(text).map_err(|expected| self.refusal(expected, text))
    }

    pub(super) fn check_bounds(&self, properties: &mut Properties) -> Result<(), String> {
        let checked = (self.field)(properties).check_bounds();
        checked.map_err(|expected| self.refusal(&expected, &self.text(properties).unwrap_or_default()))
    }

    fn refusal(&self, expected: &str, given: &str) -> String {
        let why = if let Refused(why) = self.effect { format!(": {why}") } else { String::new() };
        format!("The value for '{}' must be {expected}, not '{given:.64}'{why}.", self.name)
    }

    const fn with(self, effect: SettingEffect) -> Self {
        Self { effect, ..self }
    }

    const fn fixed(self) -> Self {
        Self { is_fixed: true, ..self }
    }
}
