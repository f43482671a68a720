//! Addresses of links: `QUEUE`, `TOPIC` and `TOPIC/Subscriptions/NAME`, their sub-queues, and their URLs.

use std::borrow::Cow;
use std::fmt;

use percent_encoding::percent_decode_str;

/// A URL with the longest names fits, even if every byte is percent-encoded.
const ADDRESS_BYTES_MAX: usize = 2048;

/// A queue, topic or subscription, with the names as a client wrote them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct EntityPath {
    /// The name of the queue or topic. It may contain slashes.
    pub(crate) name: String,
    pub(crate) subscription: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SubQueue {
    DeadLetter,
    TransferDeadLetter,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Address {
    pub(crate) entity: EntityPath,
    pub(crate) sub_queue: Option<SubQueue>,
    /// Whether the address ends with `/$management`.
    pub(crate) is_management: bool,
}

impl Address {
    /// Reads a path or a URL. `None`: it names no entity, like `$cbs`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > ADDRESS_BYTES_MAX {
            return None;
        }
        let path = path_of(text);
        let managed = strip_segment(&path, "$management");
        let rest = managed.unwrap_or(&path);
        let (rest, sub_queue) = match strip_segment(rest, "$DeadLetterQueue") {
            None => (rest, None),
            Some(rest) => match strip_segment(rest, "$Transfer") {
                None => (rest, Some(SubQueue::DeadLetter)),
                Some(rest) => (rest, Some(SubQueue::TransferDeadLetter)),
            },
        };
        Some(Self { entity: EntityPath::parse(rest)?, sub_queue, is_management: managed.is_some() })
    }
}

impl EntityPath {
    /// Reads a path that has no sub-queue.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        if path.is_empty() || path.starts_with('$') {
            return None;
        }
        let subscription = path.rsplit_once('/').and_then(|(rest, name)| {
            let topic = strip_segment(rest, "Subscriptions")?;
            Some(Self::of_subscription(topic, name))
        });
        Some(subscription.unwrap_or_else(|| Self::new(path)))
    }

    pub(crate) fn new(queue_or_topic: &str) -> Self {
        Self { name: queue_or_topic.to_owned(), subscription: None }
    }

    pub(crate) fn of_subscription(topic: &str, name: &str) -> Self {
        Self { name: topic.to_owned(), subscription: Some(name.to_owned()) }
    }

    pub(crate) fn to_lowercase(&self) -> Self {
        Self {
            name: self.name.to_lowercase(),
            subscription: self.subscription.as_deref().map(str::to_lowercase),
        }
    }

    /// What Phalanx calls the entity if this gateway creates it.
    pub(crate) fn engine_name(&self) -> String {
        match &self.subscription {
            Some(subscription) => format!("{}/{subscription}", self.name).to_lowercase(),
            None => self.name.to_lowercase(),
        }
    }
}

impl From<EntityPath> for Address {
    fn from(entity: EntityPath) -> Self {
        Self { entity, sub_queue: None, is_management: false }
    }
}

impl fmt::Display for EntityPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subscription {
            Some(subscription) => write!(f, "{}/Subscriptions/{subscription}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sub_queue = match self.sub_queue {
            None => "",
            Some(SubQueue::DeadLetter) => "/$DeadLetterQueue",
            Some(SubQueue::TransferDeadLetter) => "/$Transfer/$DeadLetterQueue",
        };
        let management = if self.is_management { "/$management" } else { "" };
        write!(f, "{}{sub_queue}{management}", self.entity)
    }
}

/// The decoded path of a URL, or else the text itself, without slashes around it.
pub(crate) fn path_of(text: &str) -> Cow<'_, str> {
    let Some((_, rest)) = text.split_once("://") else { return text.trim_matches('/').into() };
    let rest = rest.split_once('?').map_or(rest, |(rest, _)| rest);
    let path = rest.split_once('/').map_or("", |(_, path)| path);
    percent_decode_str(path.trim_matches('/')).decode_utf8_lossy()
}

/// What stands before the last segment, if that is `segment` in any case.
pub(crate) fn strip_segment<'a>(path: &'a str, segment: &str) -> Option<&'a str> {
    path.rsplit_once('/').filter(|(_, last)| last.eq_ignore_ascii_case(segment)).map(|(rest, _)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_fixed_segments_in_any_case_name_the_same_entity() {
        for (text, expected) in [
            ("/Shop/Orders/", "Shop/Orders"),
            ("amqps://host:5671/a%20b?x=1", "a b"),
            ("sb://host/a/b/SUBSCRIPTIONS/S/$deadletterqueue", "a/b/Subscriptions/S/$DeadLetterQueue"),
            ("q/$transfer/$DEADLETTERQUEUE/$Management", "q/$Transfer/$DeadLetterQueue/$management"),
            ("subscriptions/s", "subscriptions/s"),
        ] {
            assert_eq!(Address::parse(text).unwrap().to_string(), expected);
        }
        assert_eq!(Address::parse("A/B/subscriptions/S").unwrap().entity.engine_name(), "a/b/s");
    }

    #[test]
    fn nodes_of_the_namespace_are_no_entities() {
        for text in ["", "/", "$cbs", "$management", "sb://host", &"q".repeat(ADDRESS_BYTES_MAX + 1)] {
            assert_eq!(Address::parse(text), None, "{text}");
        }
    }
}
