//! The origins of unroutable messages that wait to be counted, in bounded memory.

use std::collections::{BTreeMap, VecDeque};

use phalanx_client::headers::unrouted::{SENDER, SOURCE};
use phalanx_client::{EncodedMessage, Message};

/// The source of messages whose queue was gone, such as replies to a requester that has left.
pub const DELETED_QUEUES: &str = "(a deleted queue)";

/// What is kept of each part of an origin, bytes. A node accepts no longer routing key.
const TEXT_BYTES_MAX: usize = 255;
/// The sources that wait at once. The messages of further ones are counted without their origin.
const SOURCES_MAX: usize = 256;
/// The last origins of one source. The books keep no more.
const ORIGINS_MAX: usize = 4;

/// What leads an operator from an unroutable message to the cause.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnroutedOrigin {
    source: String,
    routing_key: String,
    sender: String,
}

#[derive(Default)]
pub(super) struct OriginTally(BTreeMap<String, SourceTally>);

#[derive(Default)]
struct SourceTally {
    count: usize,
    /// The newest first, each once.
    last: VecDeque<UnroutedOrigin>,
}

impl UnroutedOrigin {
    /// `source` is the object that the message was sent to, by its name in the console. `sender` describes
    /// the client, as [`Caller::description`](crate::Caller::description) does.
    #[must_use]
    pub fn new(source: &str, routing_key: &str, sender: &str) -> Self {
        let [source, routing_key, sender] = [source, routing_key, sender]
            .map(|text| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned());
        Self { source, routing_key, sender }
    }

    fn stand_in(self) -> EncodedMessage {
        let mut message = Message::new("").header(SOURCE, self.source).header(SENDER, self.sender);
        message.routing_key = self.routing_key;
        EncodedMessage::from(&message)
    }
}

impl OriginTally {
    pub(super) fn add(&mut self, mut origin: UnroutedOrigin) {
        if self.0.len() >= SOURCES_MAX && !self.0.contains_key(&origin.source) {
            origin = UnroutedOrigin::new("(other sources)", "", "");
        }
        let source = self.0.entry(origin.source.clone()).or_default();
        source.count += 1;
        source.last.retain(|other| *other != origin);
        source.last.truncate(ORIGINS_MAX - 1);
        source.last.push_front(origin);
    }

    pub(super) fn count(&self) -> usize {
        self.0.values().map(|source| source.count).sum()
    }

    /// One placeholder for each message. The oldest origin of a source stands in for those before it.
    pub(super) fn into_stand_ins(self) -> impl Iterator<Item = EncodedMessage> {
        self.0.into_values().flat_map(SourceTally::into_stand_ins)
    }
}

impl SourceTally {
    fn into_stand_ins(self) -> impl Iterator<Item = EncodedMessage> {
        let last: Vec<_> = self.last.into_iter().rev().map(UnroutedOrigin::stand_in).collect();
        std::iter::repeat_n(last[0].clone(), self.count - last.len()).chain(last)
    }
}
