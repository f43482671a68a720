//! Messages and their sections (section 3.2).

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use crate::limits::ELEMENT_COUNT_MAX;
use crate::types::composite::{Fields, composite};
use crate::types::decode::Decoder;
use crate::types::field::{Field, wrong_type};
use crate::types::{descriptor, encode};
use crate::{DecodeError, Map, Symbol, Value};

/// Room for the sections around a usual body, so that encoding allocates once.
const SECTIONS_BYTES_USUAL: usize = 384;

/// A message of format 0. An empty map is a section that is absent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Message {
    pub header: Option<Header>,
    pub delivery_annotations: Map,
    pub message_annotations: Map,
    pub properties: Option<Properties>,
    pub application_properties: Map,
    pub body: Body,
    pub footer: Map,
}

composite! {
    Header = HEADER {
        durable: bool,
        /// Absent means 4.
        priority: Option<u8>,
        /// Milliseconds.
        ttl: Option<u32>,
        first_acquirer: bool,
        /// Earlier attempts that failed. A 0 is written too: the Service Bus SDK for .NET needs it.
        delivery_count: u32 = 0,
    }
}

composite! {
    /// Times are milliseconds since the Unix epoch.
    Properties = PROPERTIES {
        message_id: Option<Value>,
        user_id: Option<Bytes>,
        to: Option<String>,
        subject: Option<String>,
        reply_to: Option<String>,
        correlation_id: Option<Value>,
        content_type: Option<Symbol>,
        content_encoding: Option<Symbol>,
        absolute_expiry_time: Option<i64>,
        creation_time: Option<i64>,
        group_id: Option<String>,
        group_sequence: Option<u32>,
        reply_to_group_id: Option<String>,
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Body {
    /// No section. The specification asks for one, but clients leave it out.
    #[default]
    Empty,
    /// One or more `data` sections.
    Data(Vec<Bytes>),
    /// One or more `amqp-sequence` sections.
    Sequence(Vec<Vec<Value>>),
    /// An `amqp-value` section.
    Value(Value),
    /// Sections that are written as they are. Decoding never gives this.
    Encoded(Bytes),
}

impl Message {
    pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        Self::decode_at_most(payload, ELEMENT_COUNT_MAX)
    }

    /// Decodes with a lower element limit, for a caller that keeps many messages: one byte can become a whole
    /// [`Value`].
    pub fn decode_at_most(payload: &Bytes, element_count_max: usize) -> Result<Self, DecodeError> {
        Self::decode_sections(payload, element_count_max).map(|(message, _)| message)
    }

    /// Decodes a message, and also returns its body sections as they were encoded.
    pub fn decode_keeping_body(payload: &Bytes) -> Result<(Self, Bytes), DecodeError> {
        Self::decode_sections(payload, ELEMENT_COUNT_MAX)
            .map(|(message, body)| (message, payload.slice(body)))
    }

    /// Clients do not all keep the order of sections, so any is accepted that leaves the body in one piece.
    fn decode_sections(
        payload: &Bytes,
        element_count_max: usize,
    ) -> Result<(Self, Range<usize>), DecodeError> {
        let mut message = Self::default();
        let mut decoder = Decoder::new(payload, element_count_max);
        let mut body = 0..0;
        let mut seen = [false; (descriptor::FOOTER - descriptor::HEADER + 1) as usize];
        while !decoder.is_at_end() {
            let start = decoder.position();
            let (code, value) = decoder.described("a section of a message")?;
            message.add_section(code, value)?;
            if (descriptor::DATA..=descriptor::AMQP_VALUE).contains(&code) {
                if body.is_empty() {
                    body.start = start;
                } else if body.end != start {
                    return Err(DecodeError::Invalid("another section stands between those of the body"));
                }
                body.end = decoder.position();
            } else if std::mem::replace(&mut seen[usize::from(code - descriptor::HEADER)], true) {
                return Err(DecodeError::Invalid("a message has the same section twice"));
            }
        }
        Ok((message, body))
    }

    pub fn encode(&self, out: &mut BytesMut) {
        if let Some(header) = &self.header {
            header.put(out);
        }
        put_map_section(descriptor::DELIVERY_ANNOTATIONS, &self.delivery_annotations, out);
        put_map_section(descriptor::MESSAGE_ANNOTATIONS, &self.message_annotations, out);
        if let Some(properties) = &self.properties {
            properties.put(out);
        }
        put_map_section(descriptor::APPLICATION_PROPERTIES, &self.application_properties, out);
        self.body.encode(out);
        put_map_section(descriptor::FOOTER, &self.footer, out);
    }

    pub fn to_bytes(&self) -> Bytes {
        let body_bytes = match &self.body {
            Body::Data(sections) => sections.iter().map(Bytes::len).sum(),
            Body::Encoded(bytes) | Body::Value(Value::Binary(bytes)) => bytes.len(),
            _ => 0,
        };
        let mut out = BytesMut::with_capacity(SECTIONS_BYTES_USUAL + body_bytes);
        self.encode(&mut out);
        out.freeze()
    }

    fn add_section(&mut self, code: u8, value: Value) -> Result<(), DecodeError> {
        match code {
            descriptor::HEADER => self.header = Some(Header::from_fields(Fields::of_list(value)?)?),
            descriptor::DELIVERY_ANNOTATIONS => self.delivery_annotations = Map::from_value(value)?,
            descriptor::MESSAGE_ANNOTATIONS => self.message_annotations = Map::from_value(value)?,
            descriptor::PROPERTIES => {
                self.properties = Some(Properties::from_fields(Fields::of_list(value)?)?)
            }
            descriptor::APPLICATION_PROPERTIES => self.application_properties = Map::from_value(value)?,
            descriptor::DATA..=descriptor::AMQP_VALUE => self.body.add_section(code, value)?,
            descriptor::FOOTER => self.footer = Map::from_value(value)?,
            _ => return Err(descriptor::unexpected("a section of a message", code)),
        }
        Ok(())
    }
}

impl Body {
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Empty => {}
            Self::Data(sections) => {
                for section in sections {
                    encode::descriptor(descriptor::DATA, out);
                    section.put(out);
                }
            }
            Self::Sequence(sections) => {
                for section in sections {
                    encode::descriptor(descriptor::AMQP_SEQUENCE, out);
                    encode::list(section, out);
                }
            }
            Self::Value(value) => {
                encode::descriptor(descriptor::AMQP_VALUE, out);
                value.encode(out);
            }
            Self::Encoded(sections) => out.extend_from_slice(sections),
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    fn add_section(&mut self, code: u8, value: Value) -> Result<(), DecodeError> {
        let data = |value| Option::<Bytes>::from_value(value).map(Option::unwrap_or_default);
        let sequence = |value| match value {
            Value::List(elements) => Ok(elements),
            other => Err(wrong_type("a list in an amqp-sequence section", &other)),
        };
        match (code, &mut *self) {
            (descriptor::DATA, Self::Empty) => *self = Self::Data(vec![data(value)?]),
            (descriptor::DATA, Self::Data(sections)) => sections.push(data(value)?),
            (descriptor::AMQP_SEQUENCE, Self::Empty) => *self = Self::Sequence(vec![sequence(value)?]),
            (descriptor::AMQP_SEQUENCE, Self::Sequence(sections)) => sections.push(sequence(value)?),
            (descriptor::AMQP_VALUE, Self::Empty) => *self = Self::Value(value),
            _ => return Err(DecodeError::Invalid("a body has sections of two kinds, or two amqp-values")),
        }
        Ok(())
    }
}

fn put_map_section(code: u8, map: &Map, out: &mut BytesMut) {
    if !map.is_empty() {
        encode::descriptor(code, out);
        encode::map(map, out);
    }
}
