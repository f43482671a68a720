//! The registry of reserved headers, and the rule for who may write them.
//!
//! Nodes and gateways keep what they know about a message in its headers: why it is a dead letter, who sent
//! it, the types of its attributes. These headers are *private*. All others are a user's.
//!
//! **Only its owner writes a private header.** A gateway stores each header of its clients under
//! [`stored_name`], which escapes reserved names, and shows its clients [`user_headers`], which has them
//! under their own names again and leaves out all private ones.
//!
//! The API stores headers as they are given, so that programs can copy messages without losing anything. So
//! whoever reads a private header must not rely on its form.
//!
//! ```
//! use phalanx_client::{Message, headers};
//!
//! let message = Message::new("three anvils")
//!     .header(headers::dead_letter::REASON, "expired")
//!     .header(headers::stored_name("phalanx-dead-letter-reason"), "what a user wrote");
//! let shown: Vec<_> = headers::user_headers(&message).collect();
//! assert_eq!(shown, [("phalanx-dead-letter-reason", &"what a user wrote".into())]);
//! ```
//!
//! Every name here is a stored format: names are added, never changed.

use std::borrow::Cow;

use bytes::Bytes;

use crate::Message;

/// Stands before the stored name of a user's header whose own name is reserved. It is the same for all
/// protocols, and has this spelling because messages and filters of the first gateway have it.
pub const ESCAPE_PREFIX: &str = "sqs-attribute-";

/// The headers that belong to one writer.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Reservation {
    /// Its module here, such as `dead_letter`.
    pub owner: &'static str,
    /// Gateways escape the names that begin with one of these.
    pub prefixes: &'static [&'static str],
    /// The private headers.
    pub names: &'static [&'static str],
}

/// Makes a module of constants for each entry, and the list of all entries.
macro_rules! registry {
    ($(
        $(#[$owner_doc:meta])*
        $owner:ident reserves [$($prefix:literal),+] { $($(#[$doc:meta])* $constant:ident = $name:literal,)+ }
    )+) => {
        $(
            $(#[$owner_doc])*
            pub mod $owner {
                $($(#[$doc])* pub const $constant: &str = $name;)+
            }
        )+

        /// All reserved headers.
        pub const REGISTRY: &[Reservation] = &[$(
            Reservation { owner: stringify!($owner), prefixes: &[$($prefix),+], names: &[$($name),+] }
        ),+];
    };
}

// A new protocol reserves `phalanx-NAME-`. The clients of older gateways can write such a name, but only
// beside its escaped twin (see `add_unescaped`), by which its reader can tell it from its own header.
registry! {
    /// What nodes say about a dead letter.
    dead_letter reserves ["phalanx-"] {
        /// The queue that it left last.
        QUEUE = "phalanx-dead-letter-queue",
        /// `rejected`, `max-deliveries`, `expired` or `overflow`.
        REASON = "phalanx-dead-letter-reason",
        /// When it left that queue, ms since 1970.
        TIME_MS = "phalanx-dead-letter-time-ms",
        /// Its deliveries in that queue.
        ATTEMPTS = "phalanx-dead-letter-attempts",
        /// What the consumer said that rejected it.
        CAUSE = "phalanx-dead-letter-cause",
        /// The name of the consumer that rejected it, or had its last delivery.
        CONSUMER = "phalanx-dead-letter-consumer",
        /// The uid of the queue that it was sent to, its sequence there, and the time in ms since 1970.
        ORIGIN = "phalanx-dead-letter-origin",
        /// When it was first delivered, ms since 1970.
        FIRST_DELIVERY_MS = "phalanx-dead-letter-first-delivery-ms",
        /// A line for each queue that it has left, oldest first: time, reason, attempts, queue.
        HISTORY = "phalanx-dead-letter-history",
    }

    /// What a sender asks of the nodes for a delayed message.
    schedule reserves ["phalanx-"] {
        /// With any value: see [`Message::enqueue_when_due`](crate::Message::enqueue_when_due).
        ENQUEUE_WHEN_DUE = "phalanx-enqueue-when-due",
        /// With any value: see [`Message::allow_overtaking`](crate::Message::allow_overtaking).
        ALLOW_OVERTAKING = "phalanx-allow-overtaking",
    }
    /// What a sender asks of the nodes for a message with a deduplication id, from feature level 10 on.
    deduplication reserves ["phalanx-"] {
        /// With any value: it is a duplicate only while its original waits in the queue or is in flight.
        WHILE_QUEUED = "phalanx-dedup-while-queued",
        /// Its id also counts after the window, while it is among the queue's last 20,000 with this value.
        KEEP_RECENT = "phalanx-dedup-keep-recent",
        /// When a relayed message was first sent, ms since 1970. Only what was sent within a window of that
        /// time is its duplicate.
        SENT_MS = "phalanx-dedup-sent-ms",
        /// Names the message that a relay has copied. In the window, the same id and source are a duplicate.
        SOURCE = "phalanx-dedup-source",
        /// Another id that makes it a duplicate: the first 32 hex digits of that id's SHA-256.
        ALIAS = "phalanx-dedup-alias",
        /// With any value: as a duplicate it is not dropped, but fails its transaction with an
        /// [`Error::Invalid`](crate::Error::Invalid) that names this header.
        ROLL_BACK = "phalanx-dedup-roll-back",
    }
    /// What the gateway for Amazon SQS and SNS keeps.
    sqs reserves ["sqs-", "sns-"] {
        /// Types of the attributes that are no plain texts: a JSON object.
        TYPES = "sqs-types",
        /// `AWSTraceHeader`.
        TRACE = "sqs-trace",
        /// Who sent the message.
        SENDER = "sqs-sender",
        /// Shows that a gateway has written [`SENDER`], for a message with this body.
        SENDER_PROOF = "sqs-sender-proof",
        /// The message group in a standard queue. The queue delivers round robin over its values.
        TENANT = "sqs-tenant",
        /// The deduplication id, if the message has a hash of it and the group.
        DEDUPLICATION_ID = "sqs-deduplication-id",
        /// ARN of the topic that the message was published to.
        TOPIC = "sns-topic",
        /// Id that the publisher was given.
        TOPIC_MESSAGE_ID = "sns-message-id",
        /// Subject of a published message.
        SUBJECT = "sns-subject",
        /// The texts for other subscribers than queues: a JSON object, by protocol.
        TEXTS = "sns-texts",
        /// The form in which a subscription has delivered the message: a JSON object.
        DELIVERY = "sns-delivery",
        /// Which bindings take the message (`+`) or leave it (`-`) by their filter policies, each as a hash.
        VERDICTS = "sns-verdicts",
    }

    /// What the gateway for AMQP 0-9-1 keeps.
    amqp091 reserves ["amqp-properties", "amqp-exchange", "phalanx-amqp-"] {
        /// The properties as they were published.
        PROPERTIES = "amqp-properties",
        /// The exchange that the message was published to.
        EXCHANGE = "amqp-exchange",
        /// The queues that a dead letter left since a client last published or rejected it, one a line.
        TRAIL = "phalanx-amqp-trail",
        /// The routing keys of the header `BCC`, which also route a dead letter: a JSON array.
        BLIND_KEYS = "phalanx-amqp-bcc",
        /// How a message goes on when its delayed exchange lets it go: a JSON object.
        DELAYED_ROUTE = "phalanx-amqp-delayed",
        /// The targets that have a message which waits for others: 8 bytes of each name's SHA-256.
        SERVED = "phalanx-amqp-served",
        /// How often a client has returned the message for a retry that counts as no attempt.
        RETRIES = "phalanx-amqp-retries",
        /// The property `message_id`, for the receivers of other protocols.
        MESSAGE_ID = "phalanx-amqp-message-id",
    }

    /// What the gateway for Apache Kafka keeps.
    kafka reserves ["~kafka"] {
        /// What a record has and a message cannot say, such as nulls and the order of headers.
        EXTRAS = "~kafka",
    }

    /// What the gateway for Google Cloud Pub/Sub keeps.
    pubsub reserves ["phalanx-pubsub-"] {
        /// The attributes whose keys are too long for a header: an encoded `PubsubMessage`.
        LONG_KEYS = "phalanx-pubsub-long-keys",
    }

    /// What the gateways for AMQP 1.0 keep.
    amqp10 reserves ["phalanx-amqp10-", "phalanx-amqp-"] {
        /// The property `message-id`, as text. It is the same header as in AMQP 0-9-1.
        MESSAGE_ID = "phalanx-amqp-message-id",
        /// The property `to`.
        TO = "phalanx-amqp10-to",
        /// The property `subject`.
        SUBJECT = "phalanx-amqp10-subject",
        /// The property `group-id`.
        GROUP_ID = "phalanx-amqp10-group-id",
        /// The property `reply-to-group-id`.
        REPLY_TO_GROUP_ID = "phalanx-amqp10-reply-to-group-id",
        /// The property `group-sequence`, for selectors.
        GROUP_SEQUENCE = "phalanx-amqp10-group-sequence",
        /// The property `creation-time`, ms since 1970.
        CREATION_TIME = "phalanx-amqp10-creation-time",
        /// The field `priority`, for selectors, where it has no effect on the order.
        PRIORITY = "phalanx-amqp10-priority",
        /// The property `user-id`, which a gateway has compared with the sender's login.
        USER_ID = "phalanx-amqp10-user-id",
        /// `PERSISTENT` or `NON_PERSISTENT`. Messages of Azure's SDKs and of other protocols have none.
        DELIVERY_MODE = "phalanx-amqp10-delivery-mode",
        /// The annotations that receivers have added with the outcome `modified`: an encoded AMQP map.
        ANNOTATIONS = "phalanx-amqp10-annotations",
        /// How many attempts were no failures, behind the sequence and the time of the message that had them.
        REQUEUES = "phalanx-amqp10-requeues",
        /// Stands for the client id and the connection that published to a topic, for `noLocal`.
        PUBLISHER = "phalanx-amqp10-publisher",
        /// Empty. Its topic string is the name of a topic, whose access rules hold for this copy too.
        TOPIC_COPY = "phalanx-amqp10-topic-copy",
        /// The routing key under which the topic of all topic strings has got this message too.
        TREE_KEY = "phalanx-amqp10-tree-key",
        /// `string`, `binary` or `sections`, unless the body is one `data` section.
        BODY = "phalanx-amqp10-body",
        /// What no other header or field has: an encoded AMQP message without a body.
        SECTIONS = "phalanx-amqp10-sections",
    }

    /// The types of users' headers, for filters and for protocols that have types.
    types reserves ["phalanx-type"] {
        /// A line `TYPE NAME` for each header that is no string. A line feed in a name is the byte 0xFF.
        LIST = "phalanx-types",
        /// With a name behind it: the type of a header that was set after the send. It overrides [`LIST`].
        PREFIX = "phalanx-type-",
        /// For filters, the properties whose names are too long for a header: the type, name and text of
        /// each, behind their lengths in four bytes, big-endian.
        LONG_NAMES = "phalanx-typed-long-names",
        /// For filters, a correlation id that is too long for its field.
        LONG_CORRELATION_ID = "phalanx-typed-long-correlation-id",
        /// For filters, a reply address that is too long for its field.
        LONG_REPLY_TO = "phalanx-typed-long-reply-to",
        /// For filters, a content type that is too long for its field.
        LONG_CONTENT_TYPE = "phalanx-typed-long-content-type",
    }

    /// What the gateway for Azure Service Bus keeps.
    servicebus reserves ["phalanx-servicebus-"] {
        /// The annotation `x-opt-partition-key`.
        PARTITION_KEY = "phalanx-servicebus-partition-key",
        /// What the client got instead of a sequence, for a message that it scheduled in a transaction.
        SCHEDULE_TICKET = "phalanx-servicebus-schedule-ticket",
        /// The time to live that a rule has set, ms; 0 if it has removed it.
        TTL_MS = "phalanx-servicebus-ttl-ms",
        /// The same for the scheduled time, ms since 1970.
        SCHEDULED_MS = "phalanx-servicebus-scheduled-ms",
    }
}

/// Whether a node or a gateway owns the header with this name.
#[must_use]
pub fn is_private(name: &str) -> bool {
    let is_listed = || REGISTRY.iter().any(|reservation| reservation.names.contains(&name));
    is_reserved(name) && (is_listed() || name.starts_with(types::PREFIX))
}

/// Whether this is one of the headers that nodes give a [dead letter](dead_letter).
#[must_use]
pub fn is_of_dead_letter(name: &str) -> bool {
    name.starts_with("phalanx-dead-letter-")
}

/// The name under which a user's header is stored. Unless it is reserved, that is its own, so that filters
/// find it. An escaped name may be longer than [the limit](crate::limits::HEADER_NAME_BYTES_MAX).
#[must_use]
pub fn stored_name(name: &str) -> Cow<'_, str> {
    if is_reserved(name) { format!("{ESCAPE_PREFIX}{name}").into() } else { name.into() }
}

/// Repeats the escaped headers under their own names, unless those are private, while the message has at most
/// `count_max` headers of `bytes_max`. Version 0.1 stored the headers of Kafka and AMQP 0-9-1 without the
/// escape, so there are filters and programs for either name.
pub fn add_unescaped(message: &mut Message, count_max: usize, bytes_max: usize) {
    let twins = message.headers.iter().filter_map(|(stored, value)| {
        let name = stored.strip_prefix(ESCAPE_PREFIX).filter(|name| may_have_twin(name))?;
        Some((name.to_owned(), value.clone()))
    });
    let twins: Vec<(String, Bytes)> = twins.collect();
    for (name, value) in twins {
        let used_bytes: usize = message.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        if message.headers.len() < count_max && used_bytes + name.len() + value.len() <= bytes_max {
            message.headers.entry(name).or_insert(value);
        }
    }
}

/// The headers that users gave a message, under the names that they gave. No name comes twice.
pub fn user_headers(message: &Message) -> impl Iterator<Item = (&str, &Bytes)> {
    // Through the API, a message can get a name both as it is and escaped.
    let is_free = |name: &&str| is_private(name) || !message.headers.contains_key(*name);
    let shown = message.headers.iter().filter(move |(stored, value)| {
        let twin = stored.strip_prefix(ESCAPE_PREFIX).filter(|name| may_have_twin(name));
        !is_private(stored) && twin.is_none_or(|name| message.headers.get(name) != Some(*value))
    });
    shown.map(move |(stored, value)| {
        let unescaped = stored.strip_prefix(ESCAPE_PREFIX).filter(|name| is_reserved(name));
        (unescaped.filter(is_free).unwrap_or(stored), value)
    })
}

fn may_have_twin(name: &str) -> bool {
    let is_of_nodes = is_of_dead_letter(name) || name == "phalanx-damaged";
    is_reserved(name) && !is_private(name) && !is_of_nodes && !name.starts_with(ESCAPE_PREFIX)
}

fn is_reserved(name: &str) -> bool {
    REGISTRY.iter().flat_map(|reservation| reservation.prefixes).any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(stored: &[&str]) -> Vec<String> {
        let message =
            stored.iter().fold(Message::default(), |message, name| message.header(*name, name.to_string()));
        user_headers(&message).map(|(name, _)| name.to_owned()).collect()
    }

    #[test]
    fn a_user_cannot_write_a_private_header_but_keeps_its_name() {
        for reservation in REGISTRY {
            for name in reservation.names {
                assert!(reservation.prefixes.iter().any(|prefix| name.starts_with(prefix)), "{name}");
                assert!(is_private(name) && !is_private(&stored_name(name)), "{name}");
                assert_eq!(shown(&[name, &stored_name(name)]), [*name]);
            }
        }
    }

    #[test]
    fn only_a_name_that_is_not_private_gets_a_twin_and_it_is_shown_once() {
        let names = ["sns-origin", "sqs-attribute-a", "sqs-sender"];
        let mut message =
            names.iter().fold(Message::default(), |all, name| all.header(stored_name(name), "v"));
        for (count_max, bytes_max, count) in [(3, 999, 3), (9, 1, 3), (9, 999, 4)] {
            add_unescaped(&mut message, count_max, bytes_max);
            assert_eq!(message.headers.len(), count);
            assert_eq!(user_headers(&message).map(|(name, _)| name).collect::<Vec<_>>(), names);
        }
        assert!(message.headers.contains_key("sns-origin"));
    }

    #[test]
    fn stored_names_stay_the_same() {
        for (name, stored) in [
            ("color", "color"),
            ("amqp-message-id", "amqp-message-id"),
            ("phalanx-x", "sqs-attribute-phalanx-x"),
            ("sqs-attribute-a", "sqs-attribute-sqs-attribute-a"),
        ] {
            assert_eq!(stored_name(name), stored);
            assert_eq!(shown(&[stored]), [name]);
        }
    }

    #[test]
    fn headers_that_were_stored_without_the_escape_are_shown_and_hide_no_other() {
        for stored in [["a", "sqs-attribute-a"], ["sns-x", "sqs-attribute-sns-x"]] {
            assert_eq!(shown(&stored), stored);
        }
    }
}
