//! Headers in which a message carries what only SQS and SNS know, and headers that nodes write.

use phalanx_client::Message;

/// Begins the headers below, and those that nodes and other gateways write. An attribute with such a name
/// gets [`ATTRIBUTE_PREFIX`].
const RESERVED_PREFIXES: [&str; 5] = ["sqs-", "sns-", "phalanx-", "amqp-properties", "amqp-exchange"];
/// Before the name of an attribute that looks like one of these headers.
const ATTRIBUTE_PREFIX: &str = "sqs-attribute-";

/// Types of the attributes that are no plain texts: a JSON object.
pub const TYPES: &str = "sqs-types";
/// `AWSTraceHeader`.
pub const TRACE: &str = "sqs-trace";
/// Who sent the message.
pub const SENDER: &str = "sqs-sender";
/// The message group of a message in a standard queue. The queue delivers round robin over its values.
pub const TENANT: &str = "sqs-tenant";
/// The deduplication id, if Phalanx has a hash of it and the group.
pub const DEDUPLICATION_ID: &str = "sqs-deduplication-id";
/// ARN of the topic that the message was published to.
pub const TOPIC: &str = "sns-topic";
/// Id that the publisher was given.
pub const TOPIC_MESSAGE_ID: &str = "sns-message-id";
/// Subject of a published message.
pub const SUBJECT: &str = "sns-subject";

/// Queue that a dead letter came from. Nodes write it.
pub const DEAD_LETTER_QUEUE: &str = "phalanx-dead-letter-queue";
/// Deliveries of a dead letter in that queue. Nodes write it.
pub const DEAD_LETTER_ATTEMPTS: &str = "phalanx-dead-letter-attempts";
/// Uid of the queue in which a dead letter began, and its sequence and time of sending there. Nodes write it.
pub const DEAD_LETTER_ORIGIN: &str = "phalanx-dead-letter-origin";
/// A line for each queue that a dead letter has left: time, reason, attempts, queue. Nodes write it.
pub const DEAD_LETTER_HISTORY: &str = "phalanx-dead-letter-history";

/// A header that is a text.
#[must_use]
pub fn text<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    std::str::from_utf8(message.headers.get(name)?).ok()
}

/// The header for a message attribute: the same name, so that filters and other clients find it.
#[must_use]
pub fn of_attribute(name: &str) -> String {
    let is_reserved = RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    if is_reserved { format!("{ATTRIBUTE_PREFIX}{name}") } else { name.to_owned() }
}

/// The message attribute that a header stands for; `None`: it is no attribute.
#[must_use]
pub fn to_attribute(header: &str) -> Option<&str> {
    if let Some(name) = header.strip_prefix(ATTRIBUTE_PREFIX) {
        return Some(name);
    }
    let is_reserved = RESERVED_PREFIXES.iter().any(|prefix| header.starts_with(prefix));
    (!is_reserved).then_some(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_keep_their_names_even_if_they_look_like_headers_of_the_gateway() {
        for name in ["color", "sqs-types", "phalanx-x", "sqs-attribute-a"] {
            assert_eq!(to_attribute(&of_attribute(name)), Some(name));
        }
        assert_eq!(of_attribute("color"), "color");
        assert_eq!(to_attribute(TYPES), None);
    }
}
