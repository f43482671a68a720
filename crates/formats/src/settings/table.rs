//! The table of settings. Tests compare it with the API, the state machine and docs/reference/settings.md.

use phalanx_levels::Feature;

use super::field::{Field, FieldType};
use super::{Category, InfoWords, Kind, OtherDefault, Setting};

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// Completes a row with its field, its flag, its kind, and which of `queue`, `subscription` and `topic` have
/// it. `FIELD in extra` is a field of `Extended::extra`.
macro_rules! setting {
    ($field:ident, $($rest:tt)+) => {
        setting!($field in base, $($rest)+)
    };
    (
        $field:ident in $part:ident,
        $flag:literal: $kind:ident $(($placeholder:literal))? of $($holder:ident),+
    ) => {
        Setting {
            $($holder: Some(Field {
                get: |settings, kind| settings.$part.$field.to_value(kind),
                set: |settings, value| {
                    settings.$part.$field = value.and_then(FieldType::from_value).unwrap_or_default();
                },
            }),)+
            ..bare(stringify!($field), $flag, Kind::$kind $(($placeholder))?)
        }
    };
}

/// All settings, in the order of JSON output and of `phalanx export`.
pub static SETTINGS: &[Setting] = &[
    Setting {
        short: Some('p'),
        label: "Pattern",
        category: Category::Selection,
        unset: "any",
        help: "Receive only messages whose routing key matches this pattern of dot-separated words: * \
            matches one word, # any number of words. '' matches every key",
        guide: "selects the messages that the subscription receives by their routing key \
            ([topics](topics.md))",
        ..setting!(pattern, "pattern": Condition("PATTERN") of subscription)
    },
    Setting {
        short: Some('f'),
        label: "Filter",
        category: Category::Selection,
        unset: "any",
        help: "Receive only messages whose headers match this filter, such as \"region = 'eu' and amount >= \
            10.5\". '' matches every message",
        guide: "selects the messages that the subscription receives by their headers",
        ..setting!(filter, "filter": Condition("EXPRESSION") of subscription)
    },
    Setting {
        label: "Lease",
        category: Category::Consumers,
        default: Some(30 * SECOND_MS),
        max: Some(12 * HOUR_MS),
        help: "How long a consumer has to acknowledge a message before it is redelivered, such as 30s or 5m. \
            Client libraries extend the lease automatically [default: {default}]",
        guide: "how long a consumer has to settle a message before it is redelivered; the clients extend it \
            automatically ([leases](retries-and-leases.md))",
        ..setting!(lease, "lease": Span of queue, subscription)
    },
    Setting {
        label: "Strict order",
        category: Category::Order,
        is_fixed: true,
        help: "Deliver all messages in order, as if they had the same ordering key. Fixed at creation",
        guide: "delivers all messages in order: the whole queue is one [ordering \
            group](ordering-groups.md#the-whole-queue-in-order)",
        ..setting!(strict, "strict": Switch of queue, subscription)
    },
    Setting {
        label: "Most messages",
        category: Category::Limits,
        default: Some(10_000_000),
        max: Some(1_000_000_000),
        help: "Maximum number of messages in the queue, including those in flight [default: {default}]",
        topic_help: Some(
            "Maximum number of messages that are kept only because a subscription has not settled them. The \
            same limit applies separately to retained messages [default: {default}]",
        ),
        guide: "maximum number of messages, including those in flight. In a topic it applies separately to \
            retained messages and to those that are kept only for subscriptions",
        ..setting!(length_max, "length-max": Count of queue, topic)
    },
    Setting {
        label: "Most bytes",
        category: Category::Limits,
        default: Some(8 * GIB),
        max: Some(64 * TIB),
        help: "Maximum total size of the messages in the queue, counting both bodies and headers, such as \
            512MiB [default: {default}]",
        topic_help: Some(
            "Maximum total size (bodies and headers) of the messages that are kept only because a \
            subscription has not settled them, such as 512MiB [default: {default}]",
        ),
        guide: "maximum total size of the messages, counting both bodies and headers. In a topic, retained \
            messages count towards `--retain-bytes` instead",
        ..setting!(bytes_max, "bytes-max": Size of queue, topic)
    },
    Setting {
        label: "Deduplication window",
        category: Category::Deduplication,
        default: Some(5 * MINUTE_MS),
        max: Some(7 * DAY_MS),
        help: "How long a deduplication id is remembered, so that further messages with the same id are \
            dropped [default: {default}]",
        guide: "how long a [deduplication id](exactly-once.md#deduplication-ids) is remembered",
        ..setting!(dedup_window, "dedup-window": Span of queue, topic)
    },
    Setting {
        alias: Some("resume"),
        label: "Reconnect grace",
        category: Category::Consumers,
        default: Some(10 * SECOND_MS),
        other_default: Some(OtherDefault {
            value: SECOND_MS,
            with_flag: "single-active",
            applies: |others| others.get("single_active").is_some() && others.get("auto_delete").is_none(),
        }),
        max: Some(10 * MINUTE_MS),
        help: "How long a disconnected consumer keeps its messages while it reconnects [default: \
            {default}]",
        guide: "how long a disconnected consumer keeps its messages while it reconnects",
        ..setting!(resume, "reconnect-grace": Span of queue, subscription)
    },
    Setting {
        label: "Largest body",
        category: Category::Limits,
        default: Some(MIB),
        max: Some(16 * MIB),
        help: "Maximum size of one message body, such as 4MiB; at most {max} [default: {default}]",
        guide: "maximum size of one message body",
        ..setting!(body_bytes_max, "body-bytes-max": Size of queue, topic)
    },
    Setting {
        label: "Latest only",
        category: Category::Selection,
        is_fixed: true,
        help: "Keep only the newest waiting message of each ordering key. Fixed at creation",
        guide: "skips a waiting message when a newer one with the same ordering key arrives \
            ([more](replay.md#the-newest-of-each-key))",
        ..setting!(latest_only, "latest-only": Switch of subscription)
    },
    Setting {
        label: "Delete when unused for",
        category: Category::Lifetime,
        unset: "never",
        min: Some(1),
        max: Some(365 * DAY_MS),
        help: "Delete the queue or subscription automatically once it has had no consumer and no receive for \
            this long, such as 10m; 0 for never [default: {default}]",
        guide: "deletes a queue that has been unused for this long \
            ([more](replay.md#subscriptions-that-delete-themselves)); from feature level 9, also a topic \
            that has had no sends and no subscriptions",
        topic_help: Some(
            "Delete the topic automatically once it has had no sends and no subscriptions for this long; 0 \
            for never. Needs feature level 9 [default: {default}]",
        ),
        topic: setting!(expires in extra, "expires": Span of topic).topic,
        ..setting!(expires, "expires": Span of queue, subscription)
    },
    Setting {
        label: "Exclusive",
        category: Category::Consumers,
        help: "Allow only one consumer at a time, and reject others",
        guide: "allows only one consumer at a time, and rejects others",
        ..setting!(exclusive, "exclusive": Switch of queue, subscription)
    },
    Setting {
        label: "Delete with the last consumer",
        category: Category::Lifetime,
        help: "Delete the queue or subscription automatically when its last consumer has closed, or has not \
            reconnected in time",
        guide: "deletes the queue when its last consumer is gone",
        ..setting!(auto_delete, "auto-delete": Switch of queue, subscription)
    },
    Setting {
        label: "Delay",
        category: Category::Timing,
        help: "Default delay for messages that are sent without one, such as 10s; 0 for no delay [default: \
            no delay]",
        guide: "default delay for messages that are sent without one ([delayed \
            messages](delayed-messages.md))",
        ..setting!(delay, "delay": Span of queue, subscription)
    },
    Setting {
        alias: Some("group-delay-skip"),
        label: "Allow overtaking",
        category: Category::Order,
        help: "Let later messages of an ordering group overtake one that was sent with a delay",
        guide: "lets later messages of an ordering group overtake one that was sent with a delay",
        ..setting!(group_delay_skip, "allow-overtaking": Switch of queue, subscription)
    },
    Setting {
        label: "Time to live",
        category: Category::Timing,
        info: Some(InfoWords { label: "time to live", unset: "unlimited" }),
        help: "Time to live: messages expire after waiting this long, such as 1h; 0 for never [default: \
            never]",
        guide: "how long a message may wait before it expires ([time to live](time-to-live.md))",
        ..setting!(ttl, "ttl": Span of queue, subscription)
    },
    Setting {
        label: "Back-off",
        category: Category::Retries,
        max: Some(12 * HOUR_MS),
        help: "Delay the redelivery of a message that a consumer returns without specifying a delay, such as \
            \"exponential 1s max 5m jitter 20%\", \"linear 10s\" or \"fixed 30s\"; none for no delay \
            [default: {default}]",
        guide: "delays the redelivery of a message that a consumer returns without specifying a delay: \
            `fixed 10s`, `linear 10s`, `exponential 1s max 5m jitter 20%`",
        ..setting!(backoff, "backoff": Backoff of queue, subscription)
    },
    Setting {
        label: "Most deliveries",
        category: Category::Retries,
        default: Some(20),
        help: "Maximum number of delivery attempts. After the last one, the message goes to the dead-letter \
            target or, if there is none, is parked until it is redriven [default: {default}]",
        guide: "maximum number of delivery attempts, after which a message becomes a dead letter or is \
            parked ([more](retries-and-leases.md#parked-messages))",
        ..setting!(max_deliveries, "max-deliveries": SmallCount of queue, subscription)
    },
    Setting {
        alias: Some("exhausted-block"),
        label: "Block on exhausted",
        category: Category::Retries,
        help: "Block an ordering group when its first message has reached --max-deliveries [default: park \
            the message and continue with the next]",
        guide: "blocks an ordering group when its first message has reached `--max-deliveries`, so that no \
            later one is processed without it",
        ..setting!(exhausted_block, "block-on-exhausted": Switch of queue, subscription)
    },
    Setting {
        label: "Count all deliveries",
        category: Category::Retries,
        level: Feature::GatewayOptions.level(),
        help: "Count every expired or lost lease as a delivery attempt [default: messages that a consumer \
            loses together are first retried one by one]",
        guide: "counts every expired or lost lease as a delivery attempt, as Amazon SQS does. Without it, \
            messages that are lost together are first [retried one by \
            one](retries-and-leases.md#poison-messages-that-kill-their-consumer)",
        ..setting!(count_all_deliveries, "count-all-deliveries": Switch of queue, subscription)
    },
    Setting {
        label: "Dead-letter queue",
        category: Category::Retries,
        info: Some(InfoWords { label: "dead letters to", unset: "nowhere" }),
        help: "Queue or topic for messages that were rejected, have expired, or have reached \
            --max-deliveries; '' for none [default: {default}]",
        guide: "queue or topic that receives [dead letters](dead-letters.md)",
        ..setting!(dead_letter, "dead-letter": Name("NAME") of queue, subscription)
    },
    Setting {
        label: "Reasons for dead letters",
        category: Category::Retries,
        level: Feature::GatewayOptions.level(),
        help: "Send messages to the dead-letter target only for these comma-separated reasons: rejected, \
            max-deliveries, expired, overflow. For other reasons they are dropped or parked, as if there \
            were no target [default: {default}]",
        guide: "the [reasons](dead-letters.md#only-for-some-reasons) for which a message goes to the \
            dead-letter target: `rejected`, `max-deliveries`, `expired`, `overflow`",
        ..setting!(dead_letter_on, "dead-letter-on": Reasons of queue, subscription)
    },
    Setting {
        label: "Single active consumer",
        category: Category::Consumers,
        help: "Deliver to one consumer at a time. The others stand by, and one of them takes over when it is \
            gone",
        guide: "delivers to one consumer at a time, while the others stand by \
            ([more](single-active-consumer.md))",
        ..setting!(single_active, "single-active": Switch of queue, subscription)
    },
    Setting {
        label: "Fair by header",
        category: Category::Order,
        info: Some(InfoWords { label: "fair by", unset: "nothing" }),
        help: "Share deliveries fairly: go round robin over the values of this header, such as a customer \
            id; '' for none [default: {default}]",
        guide: "shares deliveries fairly, round robin over the values of this header ([fair \
            queues](fair-queues.md)); not with `--strict`",
        ..setting!(fair_by, "fair-by": Name("HEADER") of queue)
    },
    Setting {
        label: "When full",
        category: Category::Limits,
        help: "What happens when the queue is full: reject new messages, or evict the oldest ones that are \
            not in flight [default: {default}]",
        guide: "what happens when the queue is full: `reject`, `drop-oldest` or `dead-letter-oldest` \
            ([more](latest-values.md))",
        ..setting!(overflow, "overflow": Overflow of queue)
    },
    Setting {
        label: "Most ready messages",
        category: Category::Limits,
        level: Feature::DeliverySettings.level(),
        max: Some(1_000_000_000),
        help: "Maximum number of ready messages, not counting those in flight, delayed or parked; 0 for no \
            limit [default: {default}]",
        guide: "maximum number of ready messages: those that wait for a consumer \
            ([more](latest-values.md#count-only-what-waits))",
        ..setting!(ready_max in extra, "ready-max": Count of queue)
    },
    Setting {
        label: "Most ready bytes",
        category: Category::Limits,
        level: Feature::DeliverySettings.level(),
        max: Some(64 * TIB),
        help: "Maximum total size of the bodies of ready messages, not counting headers; 0 for no limit \
            [default: {default}]",
        guide: "maximum total size of the bodies of ready messages, not counting headers",
        ..setting!(ready_bytes_max in extra, "ready-bytes-max": Size of queue)
    },
    Setting {
        label: "No ready messages",
        category: Category::Gateways,
        gateways: Some("RabbitMQ"),
        level: Feature::ZeroReadyLimits.level(),
        help: "Allow no message to wait for a consumer. This is a separate flag because --ready-max 0 means \
            no limit",
        guide: "allows no message to wait for a consumer (`--ready-max 0` means no limit)",
        ..setting!(ready_max_zero in extra, "ready-max-zero": Switch of queue)
    },
    Setting {
        label: "No ready bytes",
        category: Category::Gateways,
        gateways: Some("RabbitMQ"),
        level: Feature::ZeroReadyLimits.level(),
        help: "Allow only messages with an empty body to wait for a consumer. This is a separate flag \
            because --ready-bytes-max 0 means no limit",
        guide: "allows only messages with an empty body to wait for a consumer (`--ready-bytes-max 0` means \
            no limit)",
        ..setting!(ready_bytes_max_zero in extra, "ready-bytes-max-zero": Switch of queue)
    },
    Setting {
        label: "Evicts only ready messages",
        category: Category::Gateways,
        gateways: Some("RabbitMQ"),
        level: Feature::ZeroReadyLimits.level(),
        help: "Apply --overflow only to the limits on ready messages. Sends beyond --length-max or \
            --bytes-max are rejected",
        guide: "applies `--overflow` only to the limits on ready messages; sends beyond `--length-max` or \
            `--bytes-max` are rejected",
        ..setting!(evicts_only_ready in extra, "evicts-only-ready": Switch of queue)
    },
    Setting {
        label: "Retroactive time to live",
        category: Category::Timing,
        level: Feature::DeliverySettings.level(),
        help: "Apply a change of --ttl also to messages that are already waiting",
        guide: "applies a change of `--ttl` also to [messages that are already \
            waiting](time-to-live.md#exact-behaviour)",
        ..setting!(ttl_retroactive in extra, "ttl-retroactive": Switch of queue, subscription)
    },
    Setting {
        label: "Retroactive delay",
        category: Category::Gateways,
        gateways: Some("SQS"),
        level: Feature::Ends.level(),
        help: "Apply a change of --delay also to messages that are still waiting out that delay",
        guide: "applies a change of `--delay` also to [messages that are still waiting out that \
            delay](delayed-messages.md)",
        ..setting!(delay_retroactive in extra, "delay-retroactive": Switch of queue)
    },
    Setting {
        label: "Batch by group",
        category: Category::Order,
        level: Feature::DeliverySettings.level(),
        help: "Leave more ordering groups for other receivers: a receive takes as many messages as it can \
            from one group before it starts on another",
        guide: "lets more receivers work in parallel: a receive takes as many messages as it can from one \
            [ordering group](ordering-groups.md) before it starts on another, so that it occupies few \
            groups. Streaming consumers are not affected",
        ..setting!(batch_by_group in extra, "batch-by-group": Switch of queue)
    },
    Setting {
        label: "Priority burst",
        category: Category::Order,
        level: Feature::DeliverySettings.level(),
        help: "Keep low priorities from starving: after this many deliveries by priority, the oldest message \
            is delivered next; 0 for never [default: {default}]",
        guide: "keeps low priorities from starving: after this many deliveries by priority, the oldest \
            message is delivered next. Returned messages go first, and do not count. An ordering group that \
            a consumer holds is still delivered by priority",
        ..setting!(priority_burst in extra, "priority-burst": Count of queue)
    },
    Setting {
        label: "Shared receives",
        category: Category::Gateways,
        gateways: Some("RabbitMQ, IBM MQ"),
        level: Feature::DeliverySettings.level(),
        help: "Serve receive calls even while the queue has an exclusive or single active consumer",
        guide: "serves receive calls even while the queue has an exclusive or single active consumer; their \
            leases do not block that consumer",
        ..setting!(shared_receives in extra, "shared-receives": Switch of queue)
    },
    Setting {
        label: "Back-off on expiry",
        category: Category::Gateways,
        gateways: Some("Pub/Sub"),
        level: Feature::DeliverySettings.level(),
        help: "Apply --backoff also to messages whose lease has expired",
        guide: "applies `--backoff` also to messages whose lease has expired",
        ..setting!(backoff_on_expiry in extra, "backoff-on-expiry": Switch of queue, subscription)
    },
    Setting {
        label: "Ignore groups",
        category: Category::Order,
        level: Feature::DeliverySettings.level(),
        is_fixed: true,
        help: "Do not enforce ordering keys: messages with the same key can go to several consumers at once. \
            Fixed at creation",
        guide: "delivers [ordering keys](ordering-groups.md) with their messages, but does not enforce their \
            order; not with `--strict` or `--latest-only`",
        ..setting!(ignore_groups in extra, "ignore-groups": Switch of queue, subscription)
    },
    Setting {
        label: "Parts",
        category: Category::Partitioning,
        level: Feature::Parts.level(),
        is_fixed: true,
        max: Some(64),
        help: "Partition the queue into this many parts, which are spread over the shards. Limits then apply \
            to each part. Fixed at creation",
        guide: "spreads the queue over shards as a [partitioned queue](partitioned-queues.md) with this many \
            parts; limits then apply to each part",
        ..setting!(parts in extra, "parts": Count of queue)
    },
    Setting {
        label: "Requires a group",
        category: Category::Gateways,
        gateways: Some("Service Bus"),
        level: Feature::Holds.level(),
        help: "Send messages without an ordering key to the dead-letter target, if there is one",
        guide: "sends messages without an ordering key to the `--dead-letter` target, if there is one, with \
            the reason `no-group`; not with `--strict` or `--ignore-groups`",
        ..setting!(requires_group in extra, "requires-group": Switch of queue, subscription)
    },
    Setting {
        label: "Forward to",
        category: Category::Forwarding,
        level: Feature::Forwarding.level(),
        help: "Forward every message to this queue or topic as soon as it is due; '' for none [default: \
            {default}]",
        guide: "[forwards](forwarding.md) every message to this queue or topic; not in a policy",
        ..setting!(forward_to in extra, "forward-to": Name("NAME") of queue, subscription)
    },
    Setting {
        label: "Forwarding paused",
        category: Category::Gateways,
        gateways: Some("Service Bus"),
        level: Feature::NamedTargets.level(),
        help: "Pause forwarding: messages wait instead of going to the target of --forward-to",
        guide: "pauses [forwarding](forwarding.md), so that messages wait; not in a policy",
        ..setting!(forward_paused in extra, "forward-paused": Switch of queue, subscription)
    },
    Setting {
        label: "Refuses forwarded",
        category: Category::Gateways,
        gateways: Some("Service Bus"),
        level: Feature::NamedTargets.level(),
        help: "Accept no forwarded messages: queues that forward here act as if their target did not exist",
        guide: "accepts no forwarded messages: queues that [forward](forwarding.md) here act as if their \
            target did not exist; not in a policy",
        ..setting!(refuses_forwarded in extra, "refuses-forwarded": Switch of queue, topic)
    },
    Setting {
        label: "Targets by name",
        category: Category::Retries,
        level: Feature::NamedTargets.level(),
        help: "Let the dead-letter target be deleted and recreated: dead letters go to whichever queue or \
            topic currently has its name. Also, messages that cannot be forwarded become dead letters",
        guide: "lets the dead-letter target be deleted and recreated: dead letters go to [whatever currently \
            has its name](dead-letters.md#targets-by-name); not in a policy",
        ..setting!(targets_by_name in extra, "targets-by-name": Switch of queue, subscription)
    },
    Setting {
        label: "Sends count as use",
        category: Category::Gateways,
        gateways: Some("Service Bus"),
        level: Feature::Holds.level(),
        help: "Count sends and delayed messages as use, so that they keep --expires from deleting the \
            queue",
        guide: "counts sends and delayed messages as use, so that they keep `--expires` from deleting the \
            queue",
        ..setting!(expires_counts_sends in extra, "expires-counts-sends": Switch of queue)
    },
    Setting {
        label: "Retain for",
        category: Category::Retention,
        max: Some(3_653 * DAY_MS),
        help: "Keep messages for this long after they are published, even if all subscriptions have settled \
            them, such as 7d; 0 for no time limit [default: keep none]",
        guide: "keeps messages for replay for this long after they are published, even if all subscriptions \
            have settled them ([retention](replay.md))",
        ..setting!(retain, "retain": Span of topic)
    },
    Setting {
        label: "Retained bytes",
        category: Category::Retention,
        other_default: Some(OtherDefault {
            value: 8 * GIB,
            with_flag: "retain",
            applies: |others| others.get("retain").is_some(),
        }),
        max: Some(64 * TIB),
        help: "Keep the newest messages up to this total size, counting bodies and headers, even if all \
            subscriptions have settled them [default: {default}]",
        guide: "keeps the newest messages for replay up to this total size, counting bodies and headers",
        ..setting!(retain_bytes, "retain-bytes": Size of topic)
    },
    Setting {
        label: "Compact",
        category: Category::Retention,
        is_fixed: true,
        help: "Keep the newest message of each ordering key. A message without a body (a tombstone) deletes \
            its key. Fixed at creation, except that an update with --tombstone can turn it on for later \
            messages",
        guide: "keeps the newest message of each ordering key ([more](replay.md#the-newest-of-each-key)). To \
            turn it on later, give `--tombstone` in the same update",
        ..setting!(compact, "compact": Switch of topic)
    },
    Setting {
        label: "Keep tombstones for",
        category: Category::Retention,
        level: Feature::KeyRetention.level(),
        help: "In a compacted topic, keep a tombstone (a message that deletes its key) at least this long, \
            and for as long as it is the last message; 0 leaves that to retention [default: {default}]",
        guide: "how long a compacted topic keeps a message that deletes its key \
            ([more](replay.md#how-long-keys-and-deletions-stay))",
        ..setting!(tombstone in extra, "tombstone": Span of topic)
    },
    Setting {
        label: "Keys expire after",
        category: Category::Retention,
        level: Feature::KeyRetention.level(),
        help: "In a compacted topic, a key expires this long after its newest message; 0 for never \
            [default: {default}]",
        guide: "expires a key of a compacted topic this long after its newest message",
        ..setting!(key_ttl in extra, "key-ttl": Span of topic)
    },
    Setting {
        label: "Compacted bytes",
        category: Category::Retention,
        level: Feature::KeyRetention.level(),
        help: "Limit the size of a compacted topic: while the newest messages of all keys together exceed \
            this size, the oldest keys expire; 0 for no limit [default: {default}]",
        guide: "limits the size of a compacted topic: while the newest messages of all keys together exceed \
            it, the oldest keys expire",
        ..setting!(compacted_bytes in extra, "compacted-bytes": Size of topic)
    },
    Setting {
        label: "Keep scheduled messages",
        category: Category::Timing,
        level: Feature::Holds.level(),
        is_fixed: true,
        help: "Keep a delayed message in the topic until it is due, so that it can be listed and cancelled. \
            Fixed at creation",
        guide: "keeps a delayed message until it is due, so that it can be listed and cancelled",
        ..setting!(keep_scheduled in extra, "keep-scheduled": Switch of topic)
    },
    Setting {
        label: "Time to live of messages",
        category: Category::Timing,
        level: Feature::Holds.level(),
        help: "Upper limit on the time to live of new messages, in all subscriptions; 0 for none [default: \
            {default}]",
        guide: "upper limit on the [time to live](time-to-live.md) of new messages, in all subscriptions",
        ..setting!(message_ttl in extra, "message-ttl": Span of topic)
    },
    Setting {
        label: "Id of forwarded messages",
        category: Category::Deduplication,
        level: Feature::Forwarding.level(),
        help: "Deduplicate the messages that are forwarded here by the value of this header, or of several \
            comma-separated headers; '' for none [default: {default}]",
        guide: "[deduplicates forwarded messages](forwarding.md#duplicates) by the value of this header, or \
            of several comma-separated headers",
        ..setting!(forward_dedup_by in extra, "forward-dedup-by": Name("HEADER") of queue, topic)
    },
];

/// The default values of a row.
const fn bare(key: &'static str, flag: &'static str, kind: Kind) -> Setting {
    Setting {
        key,
        kind,
        flag,
        alias: None,
        short: None,
        label: "",
        category: Category::Consumers,
        gateways: None,
        is_fixed: false,
        level: 1,
        guide: "",
        min: None,
        max: None,
        default: None,
        other_default: None,
        unset: "none",
        help: "",
        topic_help: None,
        info: None,
        queue: None,
        subscription: None,
        topic: None,
    }
}
