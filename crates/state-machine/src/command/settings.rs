//! Settings of queues, topics and subscriptions, as the catalog and the shards store them.
//!
//! This is the only file of the machine that lists them. A setting is a field of [`QueueSettings`], a row of
//! [`SETTING_RULES`], and a line of [`copy_settings!`](crate::copy_settings).

#[cfg(test)]
mod tests;

use phalanx_levels::Feature;

use super::QueueKind;
use crate::digest;
use crate::ids::QueueUid;
use crate::limits::{
    BODY_BYTES_DEFAULT, BODY_BYTES_MAX, BYTES_DEFAULT, BYTES_MAX, DEDUP_WINDOW_DEFAULT_MS,
    DEDUP_WINDOW_MAX_MS, EXPIRES_MAX_MS, LEASE_DEFAULT_MS, LEASE_MAX_MS, LENGTH_DEFAULT, LENGTH_MAX,
    RESUME_DEFAULT_MS, RESUME_MAX_MS, RESUME_SINGLE_DEFAULT_MS, RETAIN_MAX_MS,
};
use crate::parts::PARTS_MAX;
use crate::reply::LeaveReason;

/// Settings of a queue. 0 in a numeric field means the documented default.
///
/// From 43 on, a field has the same number here and in the messages of the API.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueSettings {
    /// Lease of a delivery, ms. Default 30,000; at most 12 h.
    #[prost(uint64, tag = "1")]
    pub lease_ms: u64,
    /// The whole queue is one ordering group.
    #[prost(bool, tag = "2")]
    pub strict: bool,
    /// Maximum number of messages, waiting and leased together. Default 10,000,000.
    #[prost(uint64, tag = "3")]
    pub length_max: u64,
    /// Maximum number of payload bytes, waiting and leased together. Default 8 GiB.
    #[prost(uint64, tag = "4")]
    pub bytes_max: u64,
    /// Deduplication window, ms. Default 300,000; at most 7 days.
    #[prost(uint64, tag = "5")]
    pub dedup_window_ms: u64,
    /// How long a detached consumer's leases wait for it, ms. Default 10,000; at most 10 min.
    #[prost(uint64, tag = "6")]
    pub resume_ms: u64,
    /// Largest body of one message, bytes. Default 1 MiB; at most 16 MiB.
    #[prost(uint64, tag = "7")]
    pub body_bytes_max: u64,
    /// Topics only: keeps messages for this time, even if all subscriptions have settled them, ms. 0: keeps
    /// them without a limit by time if `retain_bytes` is set, otherwise not at all.
    #[prost(uint64, tag = "8")]
    pub retain_ms: u64,
    /// Topics only: keeps the newest messages up to this many payload bytes, even if all subscriptions have
    /// settled them. Default 8 GiB if `retain_ms` is set; otherwise 0: none are kept.
    #[prost(uint64, tag = "9")]
    pub retain_bytes: u64,
    /// Topics only: keeps the newest message of each ordering key. See [`Self::may_begin_compaction`].
    #[prost(bool, tag = "10")]
    pub compact: bool,
    /// Subscriptions only, fixed at creation: of each ordering key only the newest message waits.
    #[prost(bool, tag = "11")]
    pub latest_only: bool,
    /// The queue is deleted after this time without a consumer or a receive, ms; 0 = never. At most 365 days.
    #[prost(uint64, tag = "12")]
    pub expires_ms: u64,
    /// Only one consumer at a time may attach; others are rejected.
    #[prost(bool, tag = "13")]
    pub exclusive: bool,
    /// Default delay of messages that set none themselves, ms.
    #[prost(uint64, tag = "14")]
    pub delay_ms: u64,
    /// Later messages of a group may overtake one that was delayed when it was sent.
    #[prost(bool, tag = "15")]
    pub group_delay_skip: bool,
    /// A message that no consumer has received yet expires this long after it was first offered, ms; 0 =
    /// never.
    #[prost(uint64, tag = "16")]
    pub ttl_ms: u64,
    /// How long a message waits after a nack that sets no delay; absent = not at all.
    #[prost(message, optional, tag = "17")]
    pub backoff: Option<Backoff>,
    /// Attempts after which a message is parked or becomes a dead letter. Default 20.
    #[prost(uint32, tag = "18")]
    pub max_deliveries: u32,
    /// A message that has used up its attempts blocks its group, instead of leaving it.
    #[prost(bool, tag = "19")]
    pub exhausted_block: bool,
    /// Every lost lease counts as an attempt at once: no message becomes a suspect.
    #[prost(bool, tag = "43")]
    pub count_all_deliveries: bool,
    /// The queue or topic of the same namespace that gets messages which were rejected, have used up their
    /// attempts, or have expired. Empty: none.
    #[prost(string, tag = "40")]
    pub dead_letter: String,
    /// Uid of that queue or topic, as the catalog found it. 0 = none.
    #[prost(uint64, tag = "41")]
    pub dead_letter_uid: QueueUid,
    /// The reasons for which messages go there, each as its [`LeaveReason::bit`]. 0 = all.
    #[prost(uint32, tag = "42")]
    pub dead_letter_on: u32,
    /// What happens when a send finds the queue full.
    #[prost(enumeration = "Overflow", tag = "20")]
    pub overflow: i32,
    /// Only one consumer gets messages. When it is gone, the next one by priority takes over.
    #[prost(bool, tag = "21")]
    pub single_active: bool,
    /// The queue is deleted when its last consumer with a stream has gone permanently.
    #[prost(bool, tag = "22")]
    pub auto_delete: bool,
    /// Header by whose value deliveries rotate, such as a customer id. Empty: they do not rotate. Not allowed
    /// with `strict`.
    #[prost(string, tag = "23")]
    pub fair_by: String,
    /// Maximum number of ready messages: those that are not leased, delayed, parked or leaving. 0 = no such
    /// limit.
    #[prost(uint64, tag = "44")]
    pub ready_max: u64,
    /// Compacted topics only: keeps a tombstone at least this long, and while it is the last message, ms.
    #[prost(uint64, tag = "45")]
    pub tombstone_ms: u64,
    /// Compacted topics only: a key expires this long after its newest message, ms; 0 = never.
    #[prost(uint64, tag = "46")]
    pub key_ttl_ms: u64,
    /// Compacted topics only: the oldest keys expire while the newest messages of all keys have more payload
    /// bytes than this; 0 = no such limit.
    #[prost(uint64, tag = "47")]
    pub compacted_bytes: u64,
    /// A change of `ttl_ms` also applies to the messages that wait, unless they have one of their own.
    #[prost(bool, tag = "48")]
    pub ttl_retroactive: bool,
    /// A change of `delay_ms` also applies to the messages that still wait for that delay.
    #[prost(bool, tag = "81")]
    pub delay_retroactive: bool,
    /// A receive takes all it can of the ordering groups that its consumer holds, before it takes another.
    /// Received messages that come back behind a failed one wait until their leases would have ended.
    #[prost(bool, tag = "49")]
    pub batch_by_group: bool,
    /// Like `ready_max`, for the bytes of bodies.
    #[prost(uint64, tag = "50")]
    pub ready_bytes_max: u64,
    /// No message may wait for a consumer, whatever `ready_max` says.
    #[prost(bool, tag = "110")]
    pub ready_max_zero: bool,
    /// Only messages without a body may wait, whatever `ready_bytes_max` says.
    #[prost(bool, tag = "111")]
    pub ready_bytes_max_zero: bool,
    /// Only the limits of ready messages evict; the others reject sends.
    #[prost(bool, tag = "112")]
    pub evicts_only_ready: bool,
    /// After this many deliveries by priority, the oldest goes next, whatever its priority. 0 = never.
    #[prost(uint64, tag = "55")]
    pub priority_burst: u64,
    /// Receives are served alongside an exclusive or single active consumer, and do not hold it up.
    #[prost(bool, tag = "56")]
    pub shared_receives: bool,
    /// Fixed at creation: ordering keys are delivered, and order nothing.
    #[prost(bool, tag = "57")]
    pub ignore_groups: bool,
    /// `backoff` also delays a message whose lease has expired.
    #[prost(bool, tag = "58")]
    pub backoff_on_expiry: bool,
    /// Set by the catalog: the topic was deleted, and only its log stays, for standalone subscriptions.
    #[prost(bool, tag = "59")]
    pub topic_deleted: bool,
    /// Set by the catalog: the dead-letter target was deleted, and the next one of its name will replace it.
    #[prost(bool, tag = "60")]
    pub dead_letter_deleted: bool,
    /// Topics only, fixed at creation: it keeps a delayed message until that is due, and its bindings pass it
    /// on only then. So it can be listed and cancelled.
    #[prost(bool, tag = "61")]
    pub keep_scheduled: bool,
    /// The queue or topic of the same namespace to which every message goes when it is due. Empty: none.
    #[prost(string, tag = "62")]
    pub forward_to: String,
    /// Set by the catalog: the uid of `forward_to`; 0 while nothing has that name.
    #[prost(uint64, tag = "63")]
    pub forward_to_uid: QueueUid,
    /// Sends and delayed messages also keep it from expiring. Only with this may a topic have `expires_ms`.
    #[prost(bool, tag = "64")]
    pub expires_counts_sends: bool,
    /// With `dead_letter`: a message without an ordering key goes there when it is due.
    #[prost(bool, tag = "65")]
    pub requires_group: bool,
    /// The headers that give a forwarded message its deduplication id here, between commas. Empty: none.
    #[prost(string, tag = "66")]
    pub forward_dedup_by: String,
    /// Topics only: the longest time to live of a new message, ms; 0 = no limit.
    #[prost(uint64, tag = "67")]
    pub message_ttl_ms: u64,
    /// For a partitioned queue and each of its parts, fixed at creation: the number of parts.
    #[prost(uint32, tag = "70")]
    pub parts: u32,
    /// Dead letters go to whatever has the name `dead_letter`, and attempts have no limit while nothing has
    /// it. Messages become dead letters while nothing takes them under the name `forward_to`.
    #[prost(bool, tag = "130")]
    pub targets_by_name: bool,
    /// Messages wait instead of going to `forward_to`.
    #[prost(bool, tag = "131")]
    pub forward_paused: bool,
    /// Queues that forward to it act as if it did not exist.
    #[prost(bool, tag = "132")]
    pub refuses_forwarded: bool,
}

/// What happens when a queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Overflow {
    /// The send is rejected.
    Reject = 0,
    /// The oldest messages that are not in flight are dropped to make room.
    DropOldest = 1,
    /// The oldest messages that are not in flight become dead letters.
    DeadLetterOldest = 2,
}

/// How a back-off grows with each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Growth {
    /// The delay stays the same.
    Fixed = 0,
    /// The delay grows by `delay_ms` with each attempt.
    Linear = 1,
    /// The delay doubles with each attempt (exponential back-off).
    Exponential = 2,
}

/// How long returned messages wait.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Backoff {
    /// Delay after the first attempt, ms; at most 12 h.
    #[prost(uint64, tag = "1")]
    pub delay_ms: u64,
    /// How the delay grows with each further attempt.
    #[prost(enumeration = "Growth", tag = "2")]
    pub growth: i32,
    /// Longest delay, ms. Default and maximum: 12 h.
    #[prost(uint64, tag = "3")]
    pub delay_max_ms: u64,
    /// Up to this part of the delay is taken off at random, so that messages which failed together do not
    /// return together; at most 100.
    #[prost(uint32, tag = "4")]
    pub jitter_percent: u32,
}

/// The kinds of queue that a setting applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingScope {
    /// The kinds that are consumed from: queues and subscriptions.
    Consumers,
    /// The kinds that are sent to: queues and topics.
    Senders,
    /// One kind.
    Only(QueueKind),
}

/// What the catalog allows for one setting.
#[derive(Clone, Copy, Debug)]
pub struct SettingRule {
    /// The setting's name in the API.
    pub name: &'static str,
    /// The kinds of queue that have the setting.
    pub scope: SettingScope,
    /// The setting's value as a number: 0 if it is not set, and a hash if it is a string.
    pub value: fn(&QueueSettings) -> u64,
    /// Largest value.
    pub max: u64,
    /// The feature level from which all nodes know it.
    pub level: u32,
    /// Whether it is fixed at creation: see [`QueueSettings::with_fixed_of`].
    pub is_fixed: bool,
}

/// The rule of every setting. A new one goes to the end, where it enters the digest of its queue.
pub const SETTING_RULES: &[SettingRule] = {
    use Feature::{
        DeliverySettings, Ends, Forwarding, GatewayOptions, Holds, KeyRetention, NamedTargets, Parts,
        Standalone, ZeroReadyLimits,
    };
    use QueueKind::{Queue, Subscription, Topic};
    use SettingScope::{Consumers, Only, Senders};
    &[
        rule("lease_ms", Consumers, |s| s.lease_ms).at_most(LEASE_MAX_MS),
        // Parallel groups cannot become one while their messages are in flight, nor the reverse.
        rule("strict", Consumers, |s| s.strict.into()).fixed(),
        rule("length_max", Senders, |s| s.length_max).at_most(LENGTH_MAX),
        rule("bytes_max", Senders, |s| s.bytes_max).at_most(BYTES_MAX),
        rule("dedup_window_ms", Senders, |s| s.dedup_window_ms).at_most(DEDUP_WINDOW_MAX_MS),
        rule("resume_ms", Consumers, |s| s.resume_ms).at_most(RESUME_MAX_MS),
        rule("body_bytes_max", Senders, |s| s.body_bytes_max).at_most(BODY_BYTES_MAX),
        rule("retain_ms", Only(Topic), |s| s.retain_ms).at_most(RETAIN_MAX_MS),
        rule("retain_bytes", Only(Topic), |s| s.retain_bytes).at_most(BYTES_MAX),
        // Messages that were dropped do not come back, and a cursor cannot leave out single messages.
        rule("compact", Only(Topic), |s| s.compact.into()).fixed(),
        rule("latest_only", Only(Subscription), |s| s.latest_only.into()).fixed(),
        rule("expires_ms", Consumers, |s| s.expires_ms).at_most(EXPIRES_MAX_MS),
        rule("exclusive", Consumers, |s| s.exclusive.into()),
        rule("auto_delete", Consumers, |s| s.auto_delete.into()),
        rule("delay_ms", Consumers, |s| s.delay_ms),
        rule("group_delay_skip", Consumers, |s| s.group_delay_skip.into()),
        rule("ttl_ms", Consumers, |s| s.ttl_ms),
        rule("backoff.delay_ms", Consumers, |s| s.backoff.unwrap_or_default().delay_ms).at_most(LEASE_MAX_MS),
        rule("max_deliveries", Consumers, |s| s.max_deliveries.into()),
        rule("exhausted_block", Consumers, |s| s.exhausted_block.into()),
        rule("count_all_deliveries", Consumers, |s| s.count_all_deliveries.into()).since(GatewayOptions),
        rule("dead_letter", Consumers, |s| text_value(&s.dead_letter)),
        rule("dead_letter_on", Consumers, |s| s.dead_letter_on.into()).since(GatewayOptions),
        rule("overflow", Only(Queue), |s| s.overflow() as u64),
        rule("single_active", Consumers, |s| s.single_active.into()),
        rule("fair_by", Only(Queue), |s| text_value(&s.fair_by)),
        rule("ready_max", Only(Queue), |s| s.ready_max).at_most(LENGTH_MAX).since(DeliverySettings),
        rule("ready_bytes_max", Only(Queue), |s| s.ready_bytes_max)
            .at_most(BYTES_MAX)
            .since(DeliverySettings),
        rule("ready_max_zero", Only(Queue), |s| s.ready_max_zero.into()).since(ZeroReadyLimits),
        rule("ready_bytes_max_zero", Only(Queue), |s| s.ready_bytes_max_zero.into()).since(ZeroReadyLimits),
        rule("evicts_only_ready", Only(Queue), |s| s.evicts_only_ready.into()).since(ZeroReadyLimits),
        rule("tombstone_ms", Only(Topic), |s| s.tombstone_ms).since(KeyRetention),
        rule("key_ttl_ms", Only(Topic), |s| s.key_ttl_ms).since(KeyRetention),
        rule("compacted_bytes", Only(Topic), |s| s.compacted_bytes).since(KeyRetention),
        rule("ttl_retroactive", Consumers, |s| s.ttl_retroactive.into()).since(DeliverySettings),
        rule("batch_by_group", Only(Queue), |s| s.batch_by_group.into()).since(DeliverySettings),
        rule("priority_burst", Only(Queue), |s| s.priority_burst).since(DeliverySettings),
        rule("shared_receives", Only(Queue), |s| s.shared_receives.into()).since(DeliverySettings),
        rule("ignore_groups", Consumers, |s| s.ignore_groups.into()).fixed().since(DeliverySettings),
        rule("backoff_on_expiry", Consumers, |s| s.backoff_on_expiry.into()).since(DeliverySettings),
        rule("topic_deleted", Only(Topic), |s| s.topic_deleted.into()).since(Standalone),
        rule("dead_letter_deleted", Consumers, |s| s.dead_letter_deleted.into()).since(Standalone),
        rule("keep_scheduled", Only(Topic), |s| s.keep_scheduled.into()).fixed().since(Holds),
        rule("forward_to", Consumers, |s| text_value(&s.forward_to)).since(Forwarding),
        rule("forward_to_uid", Consumers, |s| s.forward_to_uid).since(Forwarding),
        rule("expires_counts_sends", Senders, |s| s.expires_counts_sends.into()).since(Holds),
        rule("requires_group", Consumers, |s| s.requires_group.into()).since(Holds),
        rule("forward_dedup_by", Senders, |s| text_value(&s.forward_dedup_by)).since(Forwarding),
        rule("message_ttl_ms", Only(Topic), |s| s.message_ttl_ms).since(Holds),
        rule("parts", Only(Queue), |s| s.parts.into()).at_most(PARTS_MAX as u64).fixed().since(Parts),
        rule("delay_retroactive", Only(Queue), |s| s.delay_retroactive.into()).since(Ends),
        rule("targets_by_name", Consumers, |s| s.targets_by_name.into()).since(NamedTargets),
        rule("forward_paused", Consumers, |s| s.forward_paused.into()).since(NamedTargets),
        rule("refuses_forwarded", Senders, |s| s.refuses_forwarded.into()).since(NamedTargets),
    ]
};

/// The first rules are of settings that `queue/persist/digest.rs` hashes in groups of their own.
const RULES_HASHED_IN_GROUPS: usize = 26;

/// Copies settings between [`QueueSettings`] and a message of the API, whose fields have the same names.
/// `$rest` are the fields that differ in type, or that only one side has.
///
/// Each message of the API is a type of its own, so functions would list the settings four times.
#[macro_export]
macro_rules! copy_settings {
    (of consumers: $from:ident => $($to:ident)::+ { $($rest:tt)* }) => {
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
            max_deliveries: $from.max_deliveries,
            exhausted_block: $from.exhausted_block,
            count_all_deliveries: $from.count_all_deliveries,
            dead_letter: $from.dead_letter.clone(),
            single_active: $from.single_active,
            ttl_retroactive: $from.ttl_retroactive,
            backoff_on_expiry: $from.backoff_on_expiry,
            forward_to: $from.forward_to.clone(),
            targets_by_name: $from.targets_by_name,
            forward_paused: $from.forward_paused,
            requires_group: $from.requires_group,
            $($rest)*
        }
    };
    (of queues: $from:ident => $($to:ident)::+ { $($rest:tt)* }) => {
        $crate::copy_settings!(of consumers: $from => $($to)::+ {
            length_max: $from.length_max,
            bytes_max: $from.bytes_max,
            dedup_window_ms: $from.dedup_window_ms,
            body_bytes_max: $from.body_bytes_max,
            fair_by: $from.fair_by.clone(),
            overflow: $from.overflow,
            ready_max: $from.ready_max,
            ready_bytes_max: $from.ready_bytes_max,
            ready_max_zero: $from.ready_max_zero,
            ready_bytes_max_zero: $from.ready_bytes_max_zero,
            evicts_only_ready: $from.evicts_only_ready,
            batch_by_group: $from.batch_by_group,
            delay_retroactive: $from.delay_retroactive,
            priority_burst: $from.priority_burst,
            shared_receives: $from.shared_receives,
            parts: $from.parts,
            ignore_groups: $from.ignore_groups,
            expires_counts_sends: $from.expires_counts_sends,
            refuses_forwarded: $from.refuses_forwarded,
            forward_dedup_by: $from.forward_dedup_by.clone(),
            $($rest)*
        })
    };
}

impl QueueSettings {
    /// The settings with every default filled in and every number inside its limits.
    #[must_use]
    pub fn resolved(&self) -> Self {
        let pick = |value: u64, default: u64, max: u64| if value == 0 { default } else { value.min(max) };
        // A queue that is deleted with its last consumer gives it time to come back.
        let hands_over_soon = self.single_active && !self.auto_delete;
        let resume_default_ms = if hands_over_soon { RESUME_SINGLE_DEFAULT_MS } else { RESUME_DEFAULT_MS };
        Self {
            lease_ms: pick(self.lease_ms, LEASE_DEFAULT_MS, LEASE_MAX_MS),
            length_max: pick(self.length_max, LENGTH_DEFAULT, LENGTH_MAX),
            bytes_max: pick(self.bytes_max, BYTES_DEFAULT, BYTES_MAX),
            dedup_window_ms: pick(self.dedup_window_ms, DEDUP_WINDOW_DEFAULT_MS, DEDUP_WINDOW_MAX_MS),
            resume_ms: pick(self.resume_ms, resume_default_ms, RESUME_MAX_MS),
            body_bytes_max: pick(self.body_bytes_max, BODY_BYTES_DEFAULT, BODY_BYTES_MAX),
            retain_ms: self.retain_ms.min(RETAIN_MAX_MS),
            retain_bytes: if self.retain_ms == 0 && self.retain_bytes == 0 {
                0
            } else {
                pick(self.retain_bytes, BYTES_DEFAULT, BYTES_MAX)
            },
            expires_ms: self.expires_ms.min(EXPIRES_MAX_MS),
            backoff: self.backoff.filter(|backoff| backoff.delay_ms > 0).map(|backoff| Backoff {
                delay_ms: backoff.delay_ms.min(LEASE_MAX_MS),
                growth: backoff.growth().into(),
                delay_max_ms: pick(backoff.delay_max_ms, LEASE_MAX_MS, LEASE_MAX_MS),
                jitter_percent: backoff.jitter_percent.min(100),
            }),
            overflow: self.overflow().into(),
            ready_max: self.ready_max.min(LENGTH_MAX),
            ready_bytes_max: self.ready_bytes_max.min(BYTES_MAX),
            parts: self.parts.min(PARTS_MAX),
            // In later settings 0 stays, also in `max_deliveries`: rows of older queues have it, too.
            ..self.clone()
        }
    }

    /// The most messages that may be ready, if there is such a limit.
    #[inline]
    pub(crate) fn ready_limit(&self) -> Option<u64> {
        if self.ready_max_zero { Some(0) } else { (self.ready_max != 0).then_some(self.ready_max) }
    }

    /// The most bytes that the bodies of ready messages may have, if there is such a limit.
    #[inline]
    pub(crate) fn ready_bytes_limit(&self) -> Option<u64> {
        if self.ready_bytes_max_zero {
            Some(0)
        } else {
            (self.ready_bytes_max != 0).then_some(self.ready_bytes_max)
        }
    }

    /// Whether `dead_letter_on` lets a message become a dead letter for this reason.
    #[must_use]
    pub fn allows_dead_letter(&self, reason: LeaveReason) -> bool {
        self.dead_letter_on == 0 || self.dead_letter_on & reason.bit() != 0
    }

    /// These settings, but those that are fixed at creation are taken from `made`.
    #[must_use]
    pub fn with_fixed_of(self, made: &Self) -> Self {
        Self {
            strict: made.strict,
            compact: made.compact,
            latest_only: made.latest_only,
            ignore_groups: made.ignore_groups,
            keep_scheduled: made.keep_scheduled,
            parts: made.parts,
            ..self
        }
    }

    /// Whether an update with these settings turns `compact` on, which is otherwise fixed. Only nodes of
    /// feature level 9 know `tombstone_ms`.
    #[must_use]
    pub fn may_begin_compaction(&self) -> bool {
        self.compact && self.tombstone_ms > 0
    }

    /// Hash of the settings that `queue/persist/digest.rs` does not name.
    pub(crate) fn hash_of_newer(&self) -> u64 {
        self.hash_by(&SETTING_RULES[RULES_HASHED_IN_GROUPS..])
    }

    /// A setting that is not set adds nothing, so that older checkpoints keep their digest.
    fn hash_by(&self, rules: &[SettingRule]) -> u64 {
        let hash = |rule: &SettingRule| match (rule.value)(self) {
            0 => 0,
            value => digest::mix(digest::bytes(rule.name.as_bytes()), value),
        };
        rules.iter().fold(0, |all, rule| all ^ hash(rule))
    }
}

impl SettingRule {
    const fn at_most(self, max: u64) -> Self {
        Self { max, ..self }
    }

    const fn since(self, feature: Feature) -> Self {
        Self { level: feature.level(), ..self }
    }

    const fn fixed(self) -> Self {
        Self { is_fixed: true, ..self }
    }
}

const fn rule(name: &'static str, scope: SettingScope, value: fn(&QueueSettings) -> u64) -> SettingRule {
    SettingRule { name, scope, value, max: u64::MAX, level: 1, is_fixed: false }
}

/// The numeric value of a string setting for its rule. Only an empty string gives 0.
fn text_value(text: &str) -> u64 {
    if text.is_empty() { 0 } else { digest::bytes(text.as_bytes()) | 1 }
}
