//! Maps entity properties to and from engine settings. Where the engine has a setting, that setting is
//! authoritative.

use std::time::Duration;

use phalanx_client::headers::{amqp10, servicebus};
use phalanx_client::{DeadLetterReason, Extended, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_gateway::catalog_objects::SettingValues;
use phalanx_gateway::objects::Stored;
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;
use phalanx_levels::Feature;

use super::{EngineSettings, Entity, EntityKind, Properties, TargetRules, dead_letter};
use crate::Scope;

const KIB: u64 = 1024;
pub(super) const MIB: u64 = 1024 * KIB;
/// Longest `expires` of the engine.
const EXPIRES_MAX: Duration = Duration::from_secs(365 * 86_400);
/// What the engine does without `max_deliveries`.
const ENGINE_DELIVERIES_DEFAULT: u32 = 20;

/// The settings that queues and subscriptions share.
pub(super) struct ReceiverSettings<'a> {
    lease: &'a mut Option<Duration>,
    ttl: &'a mut Option<Duration>,
    max_deliveries: &'a mut Option<u32>,
    count_all_deliveries: &'a mut bool,
    group_delay_skip: &'a mut bool,
    ignore_groups: &'a mut bool,
    requires_group: &'a mut bool,
    dead_letter: &'a mut Option<String>,
    dead_letter_on: &'a mut Vec<DeadLetterReason>,
    pub(super) forward_to: &'a mut Option<String>,
}

/// The settings that queues and topics share.
struct SenderSettings<'a> {
    bytes_max: &'a mut Option<u64>,
    body_bytes_max: &'a mut Option<u64>,
    dedup_window: &'a mut Option<Duration>,
}

impl EngineSettings {
    /// Returns the settings of a new entity, without its targets.
    pub(super) fn new(kind: EntityKind, properties: &Properties) -> Self {
        let mut settings = match kind {
            EntityKind::Topic => {
                let mut topic = Extended::<TopicSettings>::default();
                topic.extra.keep_scheduled = true;
                Self::Topic(topic)
            }
            EntityKind::Subscription => Self::Subscription(Extended::<SubscriptionSettings>::default()),
            _ => Self::Queue(Extended::<QueueSettings>::default()),
        };
        if let Some(receivers) = settings.of_receivers() {
            *receivers.count_all_deliveries = true;
            *receivers.group_delay_skip = properties.requires_session;
            *receivers.requires_group = properties.requires_session;
            *receivers.ignore_groups = !properties.requires_session;
        }
        settings.write(properties, None);
        settings
    }

    /// Writes only what differs from `before`, because properties round the settings that others have made.
    pub(super) fn write(&mut self, wanted: &Properties, before: Option<&Properties>) {
        let changes = |value: fn(&Properties) -> u64| before.map(value) != Some(value(wanted));
        if let Some(senders) = self.of_senders() {
            *senders.dedup_window = Some(wanted.duplicate_detection_window);
            if changes(|all| all.max_size_mib) {
                *senders.bytes_max = Some(wanted.max_size_mib * MIB);
            }
            if changes(|all| all.max_message_size_kib) {
                *senders.body_bytes_max = Some(wanted.max_message_size_kib * KIB);
            }
        }
        if let Some(receivers) = self.of_receivers() {
            *receivers.lease = Some(wanted.lock_duration);
            *receivers.ttl = wanted.default_ttl;
            if changes(|all| all.max_delivery_count) {
                *receivers.max_deliveries = Some(wanted.max_delivery_count as u32);
            }
            if changes(|all| all.dead_letter_on_expiry.into()) {
                set_expiry_reason(receivers.dead_letter_on, wanted.dead_letter_on_expiry);
            }
        }
        self.write_for_forwarded(wanted);
        let expires = wanted.auto_delete_on_idle.filter(|idle| *idle <= EXPIRES_MAX);
        if std::mem::replace(self.expires(), expires) != expires
            && let Self::Queue(queue) = self
        {
            queue.extra.expires_counts_sends = expires.is_some();
        }
    }

    /// What the engine must apply itself, because forwarded messages pass no gateway.
    fn write_for_forwarded(&mut self, wanted: &Properties) {
        let dedup_by = match self {
            Self::Queue(queue) => &mut queue.extra.forward_dedup_by,
            Self::Topic(topic) => {
                topic.extra.message_ttl = wanted.default_ttl;
                &mut topic.extra.forward_dedup_by
            }
            Self::Subscription(_) => return,
        };
        if wanted.requires_duplicate_detection {
            // These give the id that `message::to_native` gives.
            dedup_by.get_or_insert_with(|| match wanted.enable_partitioning {
                true => [amqp10::MESSAGE_ID, amqp10::GROUP_ID, servicebus::PARTITION_KEY].join(","),
                false => amqp10::MESSAGE_ID.to_owned(),
            });
        }
    }

    /// Completes the properties that the annotation has.
    pub(super) fn read(mut self, properties: &mut Properties) {
        if let Some(senders) = self.of_senders() {
            properties.max_size_mib = senders.bytes_max.unwrap_or_default().div_ceil(MIB);
            properties.max_message_size_kib = senders.body_bytes_max.unwrap_or_default().div_ceil(KIB);
            properties.duplicate_detection_window = senders.dedup_window.unwrap_or_default();
        }
        if let Some(receivers) = self.of_receivers() {
            let deliveries = receivers.max_deliveries.unwrap_or(ENGINE_DELIVERIES_DEFAULT);
            let reasons = receivers.dead_letter_on;
            properties.lock_duration = receivers.lease.unwrap_or_default();
            properties.default_ttl = *receivers.ttl;
            properties.max_delivery_count = deliveries.min(i32::MAX as u32).into();
            properties.requires_session = *receivers.requires_group;
            properties.dead_letter_on_expiry = receivers.dead_letter.is_some()
                && (reasons.is_empty() || reasons.contains(&DeadLetterReason::Expired));
            let written = properties.forward_to.take();
            properties.forward_to = receivers.forward_to.as_deref().map(|name| spelled(name, written));
        }
        if let Self::Topic(topic) = &self {
            properties.default_ttl = topic.extra.message_ttl.or(properties.default_ttl);
        }
        let beyond_engine = properties.auto_delete_on_idle.filter(|idle| *idle > EXPIRES_MAX);
        properties.auto_delete_on_idle = self.expires().or(beyond_engine);
    }

    pub(crate) fn dead_letter(&self) -> Option<&str> {
        match self {
            Self::Queue(queue) => queue.dead_letter.as_deref(),
            Self::Subscription(subscription) => subscription.dead_letter.as_deref(),
            Self::Topic(_) => None,
        }
    }

    /// Below feature level 10, only this setting lets messages expire in a subscription without receivers.
    pub(super) fn set_ttl_retroactive(&mut self, scope: &Scope) {
        if let Self::Subscription(subscription) = self {
            subscription.extra.ttl_retroactive = !scope.state.features.has(Feature::Ends);
        }
    }

    /// A target that is in force keeps its reasons, which an operator may have chosen.
    pub(super) fn set_dead_letter(&mut self, name: &str, takes_expired: bool) {
        if let Some(receivers) = self.of_receivers().filter(|one| one.dead_letter.as_deref() != Some(name)) {
            *receivers.dead_letter = Some(name.to_owned());
            receivers.dead_letter_on.clear();
            set_expiry_reason(receivers.dead_letter_on, takes_expired);
        }
    }

    pub(super) fn of_receivers(&mut self) -> Option<ReceiverSettings<'_>> {
        macro_rules! borrow {
            ($settings:ident) => {
                ReceiverSettings {
                    lease: &mut $settings.base.lease,
                    ttl: &mut $settings.base.ttl,
                    max_deliveries: &mut $settings.base.max_deliveries,
                    count_all_deliveries: &mut $settings.base.count_all_deliveries,
                    group_delay_skip: &mut $settings.base.group_delay_skip,
                    ignore_groups: &mut $settings.extra.ignore_groups,
                    requires_group: &mut $settings.extra.requires_group,
                    dead_letter: &mut $settings.base.dead_letter,
                    dead_letter_on: &mut $settings.base.dead_letter_on,
                    forward_to: &mut $settings.extra.forward_to,
                }
            };
        }
        match self {
            Self::Queue(queue) => Some(borrow!(queue)),
            Self::Subscription(subscription) => Some(borrow!(subscription)),
            Self::Topic(_) => None,
        }
    }

    fn of_senders(&mut self) -> Option<SenderSettings<'_>> {
        match self {
            Self::Queue(Extended {
                base: QueueSettings { bytes_max, body_bytes_max, dedup_window, .. },
                ..
            })
            | Self::Topic(Extended {
                base: TopicSettings { bytes_max, body_bytes_max, dedup_window, .. },
                ..
            }) => Some(SenderSettings { bytes_max, body_bytes_max, dedup_window }),
            Self::Subscription(_) => None,
        }
    }

    fn expires(&mut self) -> &mut Option<Duration> {
        match self {
            Self::Queue(queue) => &mut queue.base.expires,
            Self::Topic(topic) => &mut topic.extra.expires,
            Self::Subscription(subscription) => &mut subscription.base.expires,
        }
    }
}

impl Entity {
    /// What it and its dead-letter queue would get, if it were created with these properties and its rules.
    pub(crate) fn implied_settings(
        &self,
        properties: &Properties,
        dead_letter_target: Option<String>,
        target_rules: TargetRules,
    ) -> Vec<SettingValues> {
        let mut settings = EngineSettings::new(self.kind, properties);
        settings
            .set_dead_letter(&format!("{}{DEAD_LETTER_SUFFIX}", self.name), properties.dead_letter_on_expiry);
        if let (Some(implied), Some(actual)) = (settings.of_receivers(), self.settings.clone().of_receivers())
        {
            *implied.forward_to = actual.forward_to.take();
        }
        if let (EngineSettings::Subscription(implied), EngineSettings::Subscription(actual)) =
            (&mut settings, &self.settings)
        {
            implied.filter.clone_from(&actual.filter);
            // It follows from the feature level at which the time to live was set.
            implied.extra.ttl_retroactive = actual.extra.ttl_retroactive;
        }
        target_rules.write(&mut settings);
        let own = match settings {
            EngineSettings::Topic(topic) => return vec![SettingValues::of(&topic)],
            EngineSettings::Queue(queue) => SettingValues::of(&queue),
            EngineSettings::Subscription(subscription) => SettingValues::of(&subscription),
        };
        let mut dead_letters = dead_letter::new_settings(properties, dead_letter_target);
        target_rules.write_for_dead_letters(&mut dead_letters.extra);
        vec![own, SettingValues::of(&dead_letters)]
    }
}

/// An entity with this native name, and then its dead-letter queue, with the sizes that they get.
pub(crate) fn planned_rows(
    kind: EntityKind,
    name: String,
    properties: &Properties,
) -> Vec<(Stored, SettingValues)> {
    let dead_letters = Stored::Queue(format!("{name}{DEAD_LETTER_SUFFIX}"));
    let own = match EngineSettings::new(kind, properties) {
        EngineSettings::Topic(topic) => return vec![(Stored::Topic(name), SettingValues::of(&topic))],
        EngineSettings::Queue(queue) => (Stored::Queue(name), SettingValues::of(&queue)),
        EngineSettings::Subscription(_) => (Stored::Subscription(name), SettingValues::default()),
    };
    vec![own, (dead_letters, SettingValues::of(&dead_letter::new_settings(properties, None)))]
}

/// A name of the engine as the client has `written` it, unless that was another name.
pub(crate) fn spelled(name: &str, written: Option<String>) -> String {
    written.filter(|written| written.to_lowercase() == name).unwrap_or_else(|| name.to_owned())
}

fn set_expiry_reason(reasons: &mut Vec<DeadLetterReason>, takes_expired: bool) {
    // No reasons stand for all.
    let takes_others = reasons.iter().all(|reason| *reason == DeadLetterReason::Expired);
    let is_taken = |reason: &DeadLetterReason| match reason {
        DeadLetterReason::Expired => takes_expired,
        other => takes_others || reasons.contains(other),
    };
    *reasons = DeadLetterReason::ALL.iter().copied().filter(is_taken).collect();
}
