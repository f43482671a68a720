//! Filters that refer to protocol properties. Nodes only know headers, so these filters are evaluated on the
//! client side.
//!
//! A property is treated as a header, unless the message has a header of that name. `PROTOCOL.NAME` always
//! means the property.

use bytes::Bytes;
use phalanx_client::{Delivery, Error, Message, unix_ms};
use phalanx_filter::{Attributes, Fields, Filter};
use phalanx_formats::quote::filter_string;
use phalanx_gateway::inspect::{InspectedMessage, Relation};

use crate::messages::view::{Location, inspectors};

/// The queue or subscription that a dead letter comes from.
pub const SOURCE: &str = "dead_letter.source";
/// The dead letter's reason, in the terms of its protocol.
pub const REASON: &str = "dead_letter.reason";
/// The detailed cause of the dead letter.
pub const CAUSE: &str = "dead_letter.cause";

/// Adds the condition `name = text` to `filter`, which may be empty.
#[must_use]
pub fn and_equals(filter: &str, name: &str, text: &str) -> String {
    let test = format!("{name} = {}", filter_string(text));
    match filter.trim() {
        "" => test,
        _ if words(filter).any(|word| word == "or") => format!("({filter}) and {test}"),
        _ => format!("{filter} and {test}"),
    }
}

/// A subscription's filter, for the records of packed batches, whose headers nodes cannot see.
pub struct RecordFilter(Filter);

impl RecordFilter {
    /// Parses the filter.
    ///
    /// # Errors
    /// The text is no filter.
    pub fn parse(text: &str) -> Result<Self, Error> {
        parse(text).map(Self)
    }

    /// Whether a record of this delivery matches, as it would on a node.
    #[must_use]
    pub fn matches(&self, delivery: &Delivery, record: &Message) -> bool {
        let body_bytes = record.body.len() as u64;
        let fields = fields_of(record, unix_ms(delivery.enqueued()), delivery.sequence(), body_bytes);
        self.0.matches(&Attributes::new(&record.routing_key, &record.headers).with_fields(fields))
    }
}

pub(crate) struct PropertyFilter {
    filter: Filter,
    names_property: bool,
    names_dead_letter: bool,
}

impl PropertyFilter {
    /// `None`: the text is empty.
    pub(crate) fn parse(text: &str, location: &Location) -> Result<Option<Self>, Error> {
        if text.is_empty() {
            return Ok(None);
        }
        let filter = parse(text)?;
        let mut names_property = false;
        for (protocol, inspector) in inspectors(location.protocols) {
            let names_any = |names: &[&str]| {
                words(text).any(|word| names.iter().any(|name| name.eq_ignore_ascii_case(word)))
            };
            names_property |= names_any(inspector.names()) || names_any(&[protocol.name]);
            // Without the ids, the filter would treat an unknown id as a different one.
            if let (true, Err(error)) = (names_any(inspector.id_names()), &location.ids) {
                return Err(error.clone());
            }
        }
        let names_dead_letter = words(text).any(|word| word.eq_ignore_ascii_case("dead_letter"));
        Ok(Some(Self { filter, names_property, names_dead_letter }))
    }

    /// Whether a node might evaluate the filter differently.
    pub(crate) fn is_beyond_nodes(&self) -> bool {
        self.names_property || self.names_dead_letter
    }

    /// Whether a message matches. `more` holds additional properties.
    pub(crate) fn matches(
        &self,
        location: &Location,
        stored: &InspectedMessage<'_>,
        body_bytes: u64,
        more: &[(&str, Bytes)],
    ) -> bool {
        let message = stored.message;
        let mut headers = message.headers.clone();
        for (name, value) in more {
            headers.entry((*name).to_owned()).or_insert_with(|| value.clone());
        }
        for relation in [Relation::Own, Relation::Possible].into_iter().filter(|_| self.names_property) {
            for property in location.properties(stored, relation) {
                headers
                    .insert(format!("{}.{}", property.protocol.name, property.name), property.value.clone());
                headers.entry(property.name).or_insert(property.value);
            }
        }
        if self.names_dead_letter
            && let Some(letter) = location.dead_letter(stored)
        {
            for (name, text) in [(SOURCE, letter.source), (REASON, letter.reason), (CAUSE, letter.cause)] {
                headers.insert(name.to_owned(), text.into());
            }
        }
        let fields = fields_of(message, stored.enqueued_ms, stored.sequence, body_bytes);
        self.filter.matches(&Attributes::new(&message.routing_key, &headers).with_fields(fields))
    }
}

fn parse(text: &str) -> Result<Filter, Error> {
    Filter::parse(text).map_err(|why| Error::Invalid { message: format!("filter: {why}") })
}

fn fields_of(message: &Message, sent_at_ms: u64, sequence: u64, body_bytes: u64) -> Fields {
    Fields {
        group: message.group.clone(),
        content_type: message.content_type.clone().into(),
        correlation_id: message.correlation_id.clone().into(),
        reply_to: message.reply_to.clone().into(),
        deduplication_id: message.deduplication_id.clone().into(),
        priority: message.priority,
        ttl_ms: message.ttl.map_or(0, |ttl| ttl.as_millis() as u64),
        deliver_at_ms: message.deliver_at.map_or(0, unix_ms),
        sent_at_ms,
        sequence,
        body_bytes,
    }
}

/// The keywords of a filter, and the dot-separated parts of its names. String literals are skipped.
fn words(filter: &str) -> impl Iterator<Item = &str> {
    let mut open_quote = None;
    filter
        .split(move |c: char| {
            match open_quote {
                Some(quote) if quote == c => open_quote = None,
                None if c == '\'' || c == '"' => open_quote = Some(c),
                _ => {}
            }
            open_quote == Some('\'') || !(c.is_alphanumeric() || c == '_' || c == '-')
        })
        .filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_further_condition_holds_for_each_alternative() {
        assert_eq!(and_equals("a = 1 or b = 2", "c", "it's"), "(a = 1 or b = 2) and c = 'it''s'");
        assert_eq!(and_equals("a = 'x or y'", "c", ""), "a = 'x or y' and c = ''");
        assert!(and_equals(r#""it's" = 1 or b = 2"#, "c", "").starts_with('('));
    }
}
