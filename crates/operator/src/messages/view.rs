//! The protocol-specific view of a stored message.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use phalanx_client::headers::dead_letter::{CAUSE, QUEUE, REASON, TIME_MS};
use phalanx_client::headers::{is_of_dead_letter, is_private};
use phalanx_client::{Annotations, Error, Message, Queue, unix_ms};
use phalanx_gateway::inspect::{DeadLetter, InspectedMessage, MessageInspector, Relation};
use phalanx_gateway::message_ids::MessageIds;
use phalanx_gateway::{Protocol, Protocols};

/// What the protocols derive from a message, in addition to its fields and headers.
#[derive(Default)]
pub struct MessageView {
    /// The properties of the protocols that the message belongs to.
    pub properties: Vec<Property>,
    /// Origin of the dead letter. `None`: the message is not a dead letter, or is back in its source.
    pub dead_letter: Option<DeadLetter>,
    /// Whether some protocol recognizes the message as its own.
    pub is_recognized: bool,
}

/// A property of a message.
pub struct Property {
    /// The protocol that defines the property.
    pub protocol: &'static Protocol,
    /// Name of the property, as that protocol spells it.
    pub name: String,
    /// Value of the property; usually text.
    pub value: Bytes,
}

/// The information about a queue or topic that inspectors get.
#[derive(Clone)]
pub(crate) struct Location {
    pub(crate) protocols: Protocols,
    pub(crate) name: String,
    pub(crate) is_topic: bool,
    pub(crate) annotations: Annotations,
    pub(crate) uid: u64,
    pub(crate) topic_uid: u64,
    pub(crate) ids: Result<Arc<MessageIds>, Error>,
}

impl MessageView {
    /// Finds a property that protocols spell differently. `letters` is its name in lower case, without
    /// anything but letters.
    #[must_use]
    pub fn find(&self, letters: &str) -> Option<&[u8]> {
        let is_named = |name: &str| {
            name.bytes()
                .filter(u8::is_ascii_alphabetic)
                .map(|byte| byte.to_ascii_lowercase())
                .eq(letters.bytes())
        };
        self.properties.iter().find(|property| is_named(&property.name)).map(|property| &property.value[..])
    }

    /// The headers, without those in which gateways store the properties.
    pub fn headers<'a>(
        &self,
        message: &'a Message,
    ) -> impl Iterator<Item = (&'a String, &'a Bytes)> + use<'a> {
        let is_recognized = self.is_recognized;
        let is_text = |value: &[u8]| !value.iter().any(u8::is_ascii_control);
        message.headers.iter().filter(move |(name, value)| {
            !is_private(name) || is_of_dead_letter(name) || (!is_recognized && is_text(value))
        })
    }
}

impl Location {
    pub(crate) fn locate<'a>(
        &'a self,
        message: &'a Message,
        sequence: u64,
        enqueued: SystemTime,
    ) -> InspectedMessage<'a> {
        InspectedMessage {
            message,
            queue: &self.name,
            is_in_topic: self.is_topic,
            annotations: &self.annotations,
            uid: self.uid,
            topic_uid: self.topic_uid,
            sequence,
            enqueued_ms: unix_ms(enqueued),
            ids: self.ids.as_deref().ok(),
        }
    }

    pub(crate) fn view(&self, stored: &InspectedMessage<'_>) -> MessageView {
        let mut properties = self.properties(stored, Relation::Own);
        let is_recognized = !properties.is_empty();
        if !is_recognized {
            properties = self.properties(stored, Relation::Possible);
        }
        MessageView { properties, dead_letter: self.dead_letter(stored), is_recognized }
    }

    pub(crate) fn properties(&self, stored: &InspectedMessage<'_>, relation: Relation) -> Vec<Property> {
        let mut all = Vec::new();
        for (protocol, inspector) in inspectors(self.protocols) {
            if inspector.relation(stored) == relation {
                let properties = inspector.properties(stored).0.into_iter();
                all.extend(properties.map(|(name, value)| Property { protocol, name, value }));
            }
        }
        all
    }

    pub(crate) fn dead_letter(&self, stored: &InspectedMessage<'_>) -> Option<DeadLetter> {
        let is_away = |letter: &DeadLetter| !letter.source.is_empty() && letter.source != self.name;
        let text = |name| stored.header(name).unwrap_or_default().to_owned();
        let of_nodes = DeadLetter {
            source: text(QUEUE),
            reason: text(REASON),
            cause: text(CAUSE),
            time_ms: text(TIME_MS).parse().ok(),
        };
        let of_nodes = Some(of_nodes).filter(is_away);
        let of_protocol = inspectors(self.protocols)
            .filter(|(_, inspector)| inspector.relation(stored) == Relation::Own)
            .find_map(|(_, inspector)| inspector.dead_letter(stored, of_nodes.as_ref()));
        of_protocol.filter(is_away).or(of_nodes)
    }
}

/// The protocol whose clients created a queue that belongs to no object, such as an SQS queue.
#[must_use]
pub fn maker_of(protocols: Protocols, queue: &Queue) -> Option<&'static Protocol> {
    inspectors(protocols).find(|(_, inspector)| inspector.has_made(queue)).map(|(protocol, _)| protocol)
}

pub(crate) fn inspectors(
    protocols: Protocols,
) -> impl Iterator<Item = (&'static Protocol, &'static dyn MessageInspector)> {
    protocols.0.iter().filter_map(|protocol| Some((protocol, protocol.inspector?)))
}
