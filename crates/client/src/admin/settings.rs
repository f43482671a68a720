//! Settings of queues, subscriptions and topics, and their protobuf forms.

use std::time::Duration;

use phalanx_proto::v1;

use super::types::{millis, non_zero};
use super::{Backoff, DeadLetterReason, Extended};

/// The settings of a queue. `None` means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueSettings {
    /// The lease (visibility timeout) of a delivery, at most 12 h. Default: 30 s.
    pub lease: Option<Duration>,
    /// Treats the whole queue as one ordering group.
    pub strict: bool,
    /// The maximum number of messages in the queue. Default: 10,000,000.
    pub length_max: Option<u64>,
    /// The maximum total size of the queue's messages in bytes, including their headers. Default: 8 GiB.
    pub bytes_max: Option<u64>,
    /// How long deduplication ids are remembered. Default: 5 min.
    pub dedup_window: Option<Duration>,
    /// The reconnect grace: how long a disconnected consumer keeps its leases. Default: 10 s.
    pub resume: Option<Duration>,
    /// The maximum size of a message body in bytes, at most 16 MiB. Default: 1 MiB.
    pub body_bytes_max: Option<u64>,
    /// Deletes the queue after this time without a consumer or a receive. At most 365 days. Default: never.
    pub expires: Option<Duration>,
    /// Allows only one consumer at a time.
    pub exclusive: bool,
    /// Deletes the queue when its last consumer closes or fails to reconnect in time.
    pub auto_delete: bool,
    /// The delay of messages that are sent without their own. Default: none.
    pub delay: Option<Duration>,
    /// Lets later messages of an ordering group overtake a message that was sent with a delay.
    pub group_delay_skip: bool,
    /// The time to live of a message, counted from when it first becomes deliverable. A message does not
    /// expire while it is in flight. Default: unlimited.
    pub ttl: Option<Duration>,
    /// The retry back-off for messages that a consumer returns without a delay. Default: none.
    pub backoff: Option<Backoff>,
    /// The number of delivery attempts after which a message is parked or goes to `dead_letter`. Default: 20.
    pub max_deliveries: Option<u32>,
    /// Makes a message that has exhausted its attempts block its ordering group. By default, the group
    /// continues without it.
    pub exhausted_block: bool,
    /// Counts every expired or lost lease as a delivery attempt. By default, leases that a consumer loses
    /// together do not count, and their messages are retried one at a time to find the poison message.
    pub count_all_deliveries: bool,
    /// The queue or topic that receives messages which were rejected, have expired, or have exhausted their
    /// attempts. By default, rejected and expired messages are dropped, and exhausted ones are parked.
    pub dead_letter: Option<String>,
    /// The reasons for which a message goes to `dead_letter`, or empty for all. For any other reason, the
    /// message is dropped or parked as if there were no `dead_letter`.
    pub dead_letter_on: Vec<DeadLetterReason>,
    /// Delivers all messages to a single active consumer: the one with the highest priority, or the earliest
    /// among equals. When it is gone, the next one takes over.
    pub single_active: bool,
    /// Delivers round-robin across the values of this header, such as a customer id, regardless of how many
    /// messages each value has. By default, messages are delivered in queue order.
    pub fair_by: Option<String>,
    /// What happens to a send when the queue is full. By default, the send is rejected.
    pub overflow: Overflow,
}

/// What happens to a send when the queue is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overflow {
    /// The send is rejected.
    #[default]
    Reject,
    /// The oldest messages that are not in flight are dropped.
    DropOldest,
    /// The oldest messages that are not in flight are dead-lettered, or dropped if the queue has no
    /// `dead_letter`.
    DeadLetterOldest,
}

impl Overflow {
    fn to_wire(self) -> i32 {
        match self {
            Self::Reject => v1::Overflow::Reject,
            Self::DropOldest => v1::Overflow::DropOldest,
            Self::DeadLetterOldest => v1::Overflow::DeadLetterOldest,
        }
        .into()
    }

    fn from_wire(overflow: i32) -> Self {
        match v1::Overflow::try_from(overflow) {
            Ok(v1::Overflow::DropOldest) => Self::DropOldest,
            Ok(v1::Overflow::DeadLetterOldest) => Self::DeadLetterOldest,
            Ok(v1::Overflow::Reject) | Err(_) => Self::Reject,
        }
    }
}

/// The settings of a subscription, including which messages it receives. `None` means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionSettings {
    /// A pattern for routing keys: words separated by dots, where `*` matches one word and `#` any number of
    /// words. Empty matches any key.
    pub pattern: String,
    /// A filter expression over headers, such as `region = 'eu' and amount >= 10.5`. Empty matches any
    /// message.
    pub filter: String,
    /// The lease (visibility timeout) of a delivery, at most 12 h. Default: 30 s.
    pub lease: Option<Duration>,
    /// Treats the whole subscription as one ordering group.
    pub strict: bool,
    /// The reconnect grace: how long a disconnected consumer keeps its leases. Default: 10 s.
    pub resume: Option<Duration>,
    /// Keeps only the latest waiting message of each ordering key. It cannot be changed after creation.
    pub latest_only: bool,
    /// Deletes the subscription after this time without a consumer or a receive. At most 365 days. Default:
    /// never.
    pub expires: Option<Duration>,
    /// Allows only one consumer at a time.
    pub exclusive: bool,
    /// Deletes the subscription when its last consumer closes or fails to reconnect in time.
    pub auto_delete: bool,
    /// The delay of messages that are published without their own. Default: none.
    pub delay: Option<Duration>,
    /// Lets later messages of an ordering group overtake a message that was published with a delay.
    pub group_delay_skip: bool,
    /// The time to live of a message, counted from when it first becomes deliverable. A message does not
    /// expire while it is in flight. Default: unlimited.
    pub ttl: Option<Duration>,
    /// The retry back-off for messages that a consumer returns without a delay. Default: none.
    pub backoff: Option<Backoff>,
    /// The number of delivery attempts after which a message is parked or goes to `dead_letter`. Default: 20.
    pub max_deliveries: Option<u32>,
    /// Makes a message that has exhausted its attempts block its ordering group. By default, the group
    /// continues without it.
    pub exhausted_block: bool,
    /// Counts every expired or lost lease as a delivery attempt. By default, leases that a consumer loses
    /// together do not count, and their messages are retried one at a time to find the poison message.
    pub count_all_deliveries: bool,
    /// The queue or topic that receives messages which were rejected, have expired, or have exhausted their
    /// attempts. By default, rejected and expired messages are dropped, and exhausted ones are parked.
    pub dead_letter: Option<String>,
    /// The reasons for which a message goes to `dead_letter`, or empty for all. For any other reason, the
    /// message is dropped or parked as if there were no `dead_letter`.
    pub dead_letter_on: Vec<DeadLetterReason>,
    /// Delivers all messages to a single active consumer: the one with the highest priority, or the earliest
    /// among equals. When it is gone, the next one takes over.
    pub single_active: bool,
}

/// The settings of a topic. `None` means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicSettings {
    /// The maximum number of messages that subscriptions have not settled. Messages that are kept only by
    /// retention do not count. Default: 10,000,000.
    pub length_max: Option<u64>,
    /// The maximum total size in bytes, including headers, of the messages that subscriptions have not
    /// settled. Default: 8 GiB.
    pub bytes_max: Option<u64>,
    /// How long deduplication ids are remembered. Default: 5 min.
    pub dedup_window: Option<Duration>,
    /// The maximum size of a message body in bytes, at most 16 MiB. Default: 1 MiB.
    pub body_bytes_max: Option<u64>,
    /// How long messages are retained, even if all subscriptions have settled them. Default: no time limit if
    /// `retain_bytes` is set, and otherwise no retention.
    pub retain: Option<Duration>,
    /// The maximum total size of the retained messages, including headers. Default: 8 GiB if `retain` is set.
    pub retain_bytes: Option<u64>,
    /// Enables log compaction, which keeps the latest message of each ordering key. A message without a body
    /// is a tombstone that deletes its key. It cannot be turned off. An update that also sets the time for
    /// which tombstones are kept turns it on for later messages.
    pub compact: bool,
}

/// The queue settings for which [`QueueSettings`] has no fields. See [`Extended`].
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use phalanx_client::{Annotations, Extended, Overflow, QueueSettings};
///
/// let mut settings = Extended::<QueueSettings>::default();
/// settings.overflow = Overflow::DropOldest;
/// settings.extra.ready_max = Some(1);
/// let admin = client.admin();
/// admin.extended().create_queue("position", "", settings, Annotations::new()).await?;
/// assert_eq!(admin.extended().queue_info("position").await?.extra.ready_max, Some(1));
/// # Ok(())
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraQueueSettings {
    /// The maximum number of messages that wait for a consumer, beyond which [`QueueSettings::overflow`]
    /// applies. Messages that are in flight, delayed, parked or in transit to another queue do not count.
    /// Default: unlimited. Requires feature level 9.
    pub ready_max: Option<u64>,
    /// The maximum total body size in bytes of the messages that `ready_max` counts. Default: unlimited.
    /// Requires feature level 9.
    pub ready_bytes_max: Option<u64>,
    /// Allows no message to wait for a consumer, regardless of `ready_max`. Requires feature level 10.
    pub ready_max_zero: bool,
    /// Allows only messages without a body to wait for a consumer, regardless of `ready_bytes_max`. Requires
    /// feature level 10.
    pub ready_bytes_max_zero: bool,
    /// Evicts messages only at the limits on ready messages. At `length_max` and `bytes_max`, sends are
    /// rejected instead. Requires feature level 10.
    pub evicts_only_ready: bool,
    /// Applies a change of `ttl` to waiting messages too, unless they have their own time to live. Requires
    /// feature level 9.
    pub ttl_retroactive: bool,
    /// Makes a receive take as many messages as it can from the ordering groups that its consumer holds,
    /// before it starts another group.
    ///
    /// Messages that return to the queue behind a failed one wait until their leases would have ended.
    /// Requires feature level 9.
    pub batch_by_group: bool,
    /// Applies a change of `delay` to messages that are still delayed too. Requires feature level 10.
    pub delay_retroactive: bool,
    /// Prevents starvation: after this many deliveries by priority, the oldest message goes next, whatever
    /// its priority. Default: never. Requires feature level 9.
    pub priority_burst: Option<u64>,
    /// Serves unary receives alongside an exclusive or single active consumer, without blocking that
    /// consumer. Requires feature level 9.
    pub shared_receives: bool,
    /// Applies `backoff` to messages whose leases have expired too. Requires feature level 9.
    pub backoff_on_expiry: bool,
    /// The queue or topic to which every message is forwarded when it is due. Messages wait while the target
    /// does not exist. Requires feature level 9.
    pub forward_to: Option<String>,
    /// Sends messages without an ordering key to `dead_letter`, if that is set. Requires feature level 9.
    pub requires_group: bool,
    /// Delivers ordering keys as plain labels, which do not affect the order. It cannot be changed after
    /// creation. Requires feature level 9.
    pub ignore_groups: bool,
    /// Makes sends and delayed messages also keep the queue from expiring. Requires feature level 9.
    pub expires_counts_sends: bool,
    /// The header whose value is the deduplication id of messages that are forwarded to this queue.
    ///
    /// More header names may follow, separated by commas. The first of those that a message has becomes part
    /// of its id. Requires feature level 9.
    pub forward_dedup_by: Option<String>,
    /// Partitions the queue into this many parts on different shards, at most 64.
    ///
    /// Order and deduplication then hold within each ordering group, and limits apply to each part. It cannot
    /// be changed after creation. Requires feature level 9.
    pub parts: Option<u32>,
    /// Resolves `dead_letter` and `forward_to` by name, so that these targets can be deleted and recreated.
    ///
    /// While the dead-letter target does not exist, delivery attempts are unlimited. While no `forward_to`
    /// target accepts a message, the message is dead-lettered. Requires feature level 10.
    pub targets_by_name: bool,
    /// Pauses forwarding: messages wait instead of going to `forward_to`. Requires feature level 10.
    pub forward_paused: bool,
    /// Makes queues that forward to this one behave as if it did not exist. Requires feature level 10.
    pub refuses_forwarded: bool,
}

/// The subscription settings for which [`SubscriptionSettings`] has no fields. See [`Extended`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraSubscriptionSettings {
    /// Applies `backoff` to messages whose leases have expired too. Requires feature level 9.
    pub backoff_on_expiry: bool,
    /// Applies a change of `ttl` to waiting messages too, and expires them even while there is no consumer.
    /// Requires feature level 9.
    pub ttl_retroactive: bool,
    /// Delivers ordering keys as plain labels, which do not affect the order. It cannot be changed after
    /// creation. Requires feature level 9.
    pub ignore_groups: bool,
    /// The queue or topic to which every message is forwarded when it is due. Messages wait while the target
    /// does not exist. Requires feature level 9.
    pub forward_to: Option<String>,
    /// Sends messages without an ordering key to `dead_letter`, if that is set. Requires feature level 9.
    pub requires_group: bool,
    /// Resolves `dead_letter` and `forward_to` by name, so that these targets can be deleted and recreated.
    ///
    /// While the dead-letter target does not exist, delivery attempts are unlimited. While no `forward_to`
    /// target accepts a message, the message is dead-lettered. Requires feature level 10.
    pub targets_by_name: bool,
    /// Pauses forwarding: messages wait instead of going to `forward_to`. Requires feature level 10.
    pub forward_paused: bool,
}

/// The topic settings for which [`TopicSettings`] has no fields. See [`Extended`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraTopicSettings {
    /// The minimum time for which a compacted topic keeps a tombstone. A tombstone also stays for as long as
    /// it is the last message. By default, only retention keeps it. Requires feature level 9.
    pub tombstone: Option<Duration>,
    /// How long after its latest message a key of a compacted topic expires. Default: never. Requires feature
    /// level 9.
    pub key_ttl: Option<Duration>,
    /// The maximum total payload size of the latest messages of all keys in a compacted topic, in bytes.
    /// Beyond it, the oldest keys expire. Default: unlimited. Requires feature level 9.
    pub compacted_bytes: Option<u64>,
    /// Keeps delayed messages in the topic until they are due, so that they can be peeked at and
    /// [cancelled](crate::Client::cancel_scheduled). It cannot be changed after creation. Requires feature
    /// level 9.
    pub keep_scheduled: bool,
    /// Deletes the topic after this time without a send or a subscription. Default: never. Requires feature
    /// level 9.
    pub expires: Option<Duration>,
    /// The header whose value is the deduplication id of messages that are forwarded to this topic. See
    /// [`ExtraQueueSettings::forward_dedup_by`].
    pub forward_dedup_by: Option<String>,
    /// The maximum time to live of new messages, in all subscriptions. Requires feature level 9.
    pub message_ttl: Option<Duration>,
    /// Makes queues that forward to this topic behave as if it did not exist. Requires feature level 10.
    pub refuses_forwarded: bool,
}

impl ExtraQueueSettings {
    pub(super) fn needs_holds_level(&self) -> bool {
        self.forward_to.is_some()
            || self.requires_group
            || self.ignore_groups
            || self.expires_counts_sends
            || self.parts.is_some()
            || self.forward_dedup_by.is_some()
    }
}

impl ExtraSubscriptionSettings {
    pub(super) fn needs_holds_level(&self) -> bool {
        self.forward_to.is_some() || self.requires_group || self.ignore_groups
    }
}

impl ExtraTopicSettings {
    pub(super) fn needs_holds_level(&self) -> bool {
        self.keep_scheduled
            || self.expires.is_some()
            || self.forward_dedup_by.is_some()
            || self.message_ttl.is_some()
    }
}

/// Converts settings to protobuf, where 0 and empty strings mean the default. `$own` lists the fields that
/// queues and subscriptions do not share.
///
/// This is a macro because queues and subscriptions have separate types, here and in protobuf, so functions
/// would list the shared settings twice.
macro_rules! to_wire {
    ($settings:ident => $wire:ident { $($own:tt)* }) => {
        v1::$wire {
            lease_ms: millis($settings.lease),
            strict: $settings.strict,
            resume_ms: millis($settings.resume),
            expires_ms: millis($settings.expires),
            exclusive: $settings.exclusive,
            auto_delete: $settings.auto_delete,
            delay_ms: millis($settings.delay),
            group_delay_skip: $settings.group_delay_skip,
            ttl_ms: millis($settings.ttl),
            backoff: $settings.backoff.map(Backoff::to_wire),
            max_deliveries: $settings.max_deliveries.unwrap_or(0),
            exhausted_block: $settings.exhausted_block,
            count_all_deliveries: $settings.count_all_deliveries,
            dead_letter: $settings.dead_letter.clone().unwrap_or_default(),
            dead_letter_on: $settings.dead_letter_on.iter().map(|reason| reason.to_wire()).collect(),
            single_active: $settings.single_active,
            ttl_retroactive: $settings.extra.ttl_retroactive,
            backoff_on_expiry: $settings.extra.backoff_on_expiry,
            ignore_groups: $settings.extra.ignore_groups,
            forward_to: $settings.extra.forward_to.clone().unwrap_or_default(),
            targets_by_name: $settings.extra.targets_by_name,
            forward_paused: $settings.extra.forward_paused,
            requires_group: $settings.extra.requires_group,
            $($own)*
        }
    };
}

/// Converts protobuf settings to the public type. It is the reverse of `to_wire`.
macro_rules! from_wire {
    ($settings:ident => $public:ident { $($own:tt)* }) => {
        $public {
            lease: span($settings.lease_ms),
            strict: $settings.strict,
            resume: span($settings.resume_ms),
            expires: span($settings.expires_ms),
            exclusive: $settings.exclusive,
            auto_delete: $settings.auto_delete,
            delay: span($settings.delay_ms),
            group_delay_skip: $settings.group_delay_skip,
            ttl: span($settings.ttl_ms),
            backoff: $settings.backoff.map(Backoff::from_wire),
            max_deliveries: ($settings.max_deliveries != 0).then_some($settings.max_deliveries),
            exhausted_block: $settings.exhausted_block,
            count_all_deliveries: $settings.count_all_deliveries,
            dead_letter: non_empty($settings.dead_letter),
            dead_letter_on: DeadLetterReason::all_from_wire(&$settings.dead_letter_on),
            single_active: $settings.single_active,
            $($own)*
        }
    };
}

fn span(value_ms: u64) -> Option<Duration> {
    non_zero(value_ms).map(Duration::from_millis)
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl Extended<QueueSettings> {
    #[doc(hidden)]
    #[must_use]
    pub fn to_wire(&self) -> v1::QueueSettings {
        to_wire!(self => QueueSettings {
            length_max: self.length_max.unwrap_or(0),
            bytes_max: self.bytes_max.unwrap_or(0),
            dedup_window_ms: millis(self.dedup_window),
            body_bytes_max: self.body_bytes_max.unwrap_or(0),
            fair_by: self.fair_by.clone().unwrap_or_default(),
            overflow: self.overflow.to_wire(),
            ready_max: self.extra.ready_max.unwrap_or(0),
            ready_bytes_max: self.extra.ready_bytes_max.unwrap_or(0),
            ready_max_zero: self.extra.ready_max_zero,
            ready_bytes_max_zero: self.extra.ready_bytes_max_zero,
            evicts_only_ready: self.extra.evicts_only_ready,
            batch_by_group: self.extra.batch_by_group,
            delay_retroactive: self.extra.delay_retroactive,
            priority_burst: self.extra.priority_burst.unwrap_or(0),
            shared_receives: self.extra.shared_receives,
            parts: self.extra.parts.unwrap_or(0),
            expires_counts_sends: self.extra.expires_counts_sends,
            refuses_forwarded: self.extra.refuses_forwarded,
            forward_dedup_by: self.extra.forward_dedup_by.clone().unwrap_or_default(),
        })
    }
}

impl QueueSettings {
    pub(super) fn from_wire(settings: v1::QueueSettings) -> Extended<Self> {
        let base = from_wire!(settings => Self {
            length_max: non_zero(settings.length_max),
            bytes_max: non_zero(settings.bytes_max),
            dedup_window: span(settings.dedup_window_ms),
            body_bytes_max: non_zero(settings.body_bytes_max),
            fair_by: non_empty(settings.fair_by),
            overflow: Overflow::from_wire(settings.overflow),
        });
        Extended::new(
            base,
            ExtraQueueSettings {
                ready_max: non_zero(settings.ready_max),
                ready_bytes_max: non_zero(settings.ready_bytes_max),
                ready_max_zero: settings.ready_max_zero,
                ready_bytes_max_zero: settings.ready_bytes_max_zero,
                evicts_only_ready: settings.evicts_only_ready,
                ttl_retroactive: settings.ttl_retroactive,
                batch_by_group: settings.batch_by_group,
                delay_retroactive: settings.delay_retroactive,
                priority_burst: non_zero(settings.priority_burst),
                shared_receives: settings.shared_receives,
                parts: (settings.parts != 0).then_some(settings.parts),
                ignore_groups: settings.ignore_groups,
                expires_counts_sends: settings.expires_counts_sends,
                refuses_forwarded: settings.refuses_forwarded,
                forward_dedup_by: non_empty(settings.forward_dedup_by),
                forward_to: non_empty(settings.forward_to),
                targets_by_name: settings.targets_by_name,
                forward_paused: settings.forward_paused,
                requires_group: settings.requires_group,
                backoff_on_expiry: settings.backoff_on_expiry,
            },
        )
    }
}

impl Extended<SubscriptionSettings> {
    /// The protobuf form, which has no pattern and filter: requests carry these separately.
    #[doc(hidden)]
    #[must_use]
    pub fn to_wire(&self) -> v1::SubscriptionSettings {
        to_wire!(self => SubscriptionSettings {
            latest_only: self.latest_only,
        })
    }
}

impl SubscriptionSettings {
    pub(super) fn from_wire(
        settings: v1::SubscriptionSettings,
        pattern: String,
        filter: String,
    ) -> Extended<Self> {
        let base = from_wire!(settings => Self { pattern, filter, latest_only: settings.latest_only });
        let extra = ExtraSubscriptionSettings {
            backoff_on_expiry: settings.backoff_on_expiry,
            ttl_retroactive: settings.ttl_retroactive,
            ignore_groups: settings.ignore_groups,
            forward_to: non_empty(settings.forward_to),
            targets_by_name: settings.targets_by_name,
            forward_paused: settings.forward_paused,
            requires_group: settings.requires_group,
        };
        Extended::new(base, extra)
    }
}

impl Extended<TopicSettings> {
    #[doc(hidden)]
    #[must_use]
    pub fn to_wire(&self) -> v1::TopicSettings {
        v1::TopicSettings {
            length_max: self.length_max.unwrap_or(0),
            bytes_max: self.bytes_max.unwrap_or(0),
            dedup_window_ms: millis(self.dedup_window),
            body_bytes_max: self.body_bytes_max.unwrap_or(0),
            retain_ms: millis(self.retain),
            retain_bytes: self.retain_bytes.unwrap_or(0),
            compact: self.compact,
            tombstone_ms: millis(self.extra.tombstone),
            key_ttl_ms: millis(self.extra.key_ttl),
            compacted_bytes: self.extra.compacted_bytes.unwrap_or(0),
            keep_scheduled: self.extra.keep_scheduled,
            expires_ms: millis(self.extra.expires),
            refuses_forwarded: self.extra.refuses_forwarded,
            forward_dedup_by: self.extra.forward_dedup_by.clone().unwrap_or_default(),
            message_ttl_ms: millis(self.extra.message_ttl),
        }
    }
}

impl TopicSettings {
    pub(super) fn from_wire(settings: v1::TopicSettings) -> Extended<Self> {
        let base = Self {
            length_max: non_zero(settings.length_max),
            bytes_max: non_zero(settings.bytes_max),
            dedup_window: span(settings.dedup_window_ms),
            body_bytes_max: non_zero(settings.body_bytes_max),
            retain: span(settings.retain_ms),
            retain_bytes: non_zero(settings.retain_bytes),
            compact: settings.compact,
        };
        let extra = ExtraTopicSettings {
            tombstone: span(settings.tombstone_ms),
            key_ttl: span(settings.key_ttl_ms),
            compacted_bytes: non_zero(settings.compacted_bytes),
            keep_scheduled: settings.keep_scheduled,
            expires: span(settings.expires_ms),
            refuses_forwarded: settings.refuses_forwarded,
            forward_dedup_by: non_empty(settings.forward_dedup_by),
            message_ttl: span(settings.message_ttl_ms),
        };
        Extended::new(base, extra)
    }
}
