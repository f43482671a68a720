//! A selector, and a message as selectors see it.

use bytes::Bytes;
use phalanx_filter::{Fields, Filter, IdKind, RequiredId};

use crate::digest;
use crate::ids::Sequence;
use crate::machine::PeekedMessage;
use crate::queue::topic::attributes::Attributes;
use crate::wall_clock::WallClock;

/// The filter of a consumer.
#[derive(Debug)]
pub struct Selector {
    text: String,
    filter: Filter,
    ids: Option<Vec<IdKey>>,
}

/// What a message is looked up by.
#[derive(Clone, Copy, Debug)]
pub enum IdKey {
    /// See [`ScannedMessage::id_hash`].
    Hash(IdKind, u64),
    /// Its position.
    Sequence(Sequence),
}

/// A message that was read for selectors.
pub struct ScannedMessage {
    /// Its position.
    pub sequence: Sequence,
    /// The priority by which the queue orders it.
    pub priority: i32,
    attributes: Attributes,
    fields: Fields,
}

impl Selector {
    /// Parses a selector.
    ///
    /// # Errors
    /// If the string is not a valid filter, or makes copies.
    pub fn parse(text: &str) -> Result<Self, String> {
        let filter = Filter::parse(text).map_err(|error| error.to_string())?;
        if filter.makes_copies() {
            return Err("only subscriptions and bindings can `copy`".into());
        }
        if filter.options().dead_letters {
            return Err("only subscriptions can `use dead_letters`".into());
        }
        let key = |id| match id {
            RequiredId::Text(kind, text) => IdKey::Hash(kind, digest::bytes(text.as_bytes())),
            RequiredId::Sequence(sequence) => IdKey::Sequence(sequence),
        };
        let ids = filter.required_ids().map(|ids| ids.into_iter().map(key).collect());
        Ok(Self { text: text.to_owned(), filter, ids })
    }

    /// The selector as it was written.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Ids of which every matching message has one; `None` if all messages must be read.
    #[must_use]
    pub fn ids(&self) -> Option<&[IdKey]> {
        self.ids.as_deref()
    }

    /// Whether the consumer wants this message.
    #[must_use]
    pub fn matches(&self, message: &ScannedMessage) -> bool {
        self.filter.matches(&message.attributes.for_filter(&message.fields))
    }
}

impl ScannedMessage {
    /// Decodes a payload; `None` if it is not a valid message.
    #[must_use]
    pub fn decode(seen: &PeekedMessage, priority: i32, payload: &Bytes, wall: WallClock) -> Option<Self> {
        let mut attributes = Attributes::of(payload).ok()?;
        if let Some(changes) = &seen.header_changes {
            attributes.change_headers(changes);
        }
        let fields = attributes.fields(seen.sequence, wall.wall_ms(seen.enqueued_ms));
        Some(Self { sequence: seen.sequence, priority, attributes, fields })
    }

    /// A hash of its id of that kind, if it has one.
    #[must_use]
    pub fn id_hash(&self, kind: IdKind) -> Option<u64> {
        self.attributes.for_filter(&self.fields).id(kind).map(digest::bytes)
    }
}
