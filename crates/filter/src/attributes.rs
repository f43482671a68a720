//! The view of a message that filters evaluate: its routing key, its headers with their types, and its
//! fields.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::double::Double;
use crate::value::{NumberKind, Value};
use crate::{NAME_BYTES_MAX, Options};

/// The header that gives the types of the others: one line `TYPE NAME` for each header that is not a string.
/// A line feed in a name is encoded as the byte 0xFF.
pub const TYPES_HEADER: &str = "phalanx-types";
/// A header with this prefix before `NAME` gives the type of the header `NAME`. It overrides
/// [`TYPES_HEADER`].
pub const TYPE_HEADER_PREFIX: &str = "phalanx-type-";
/// The header that holds the properties whose names are too long for a header. It has the type, name and
/// value of each, preceded by their lengths as big-endian 4-byte integers.
const LONG_NAMES_HEADER: &str = "phalanx-typed-long-names";
/// This header and the next two hold values that are too long for their fields.
pub(crate) const LONG_CORRELATION_ID_HEADER: &str = "phalanx-typed-long-correlation-id";
const LONG_REPLY_TO_HEADER: &str = "phalanx-typed-long-reply-to";
const LONG_CONTENT_TYPE_HEADER: &str = "phalanx-typed-long-content-type";

/// Private headers that only describe a message. Bridges from SNS and SQS use these names for their own
/// headers, which gateways store under names that begin with [`ESCAPE_PREFIX`].
const BRIDGED_HEADERS: [&str; 6] =
    ["sns-message-id", "sns-subject", "sns-topic", "sqs-deduplication-id", "sqs-tenant", "sqs-trace"];
const ESCAPE_PREFIX: &str = "sqs-attribute-";

pub(crate) const STRING_TYPE: &[u8] = b"string";

/// The parts of a message that conditions can test.
#[derive(Clone, Debug)]
pub struct Attributes<'a> {
    pub(crate) key: &'a str,
    pub(crate) headers: &'a BTreeMap<String, Bytes>,
    pub(crate) fields: Fields,
    pub(crate) is_legacy: bool,
    /// The typed headers, sorted by case-folded name. Built lazily, because most filters never use them.
    properties: OnceCell<Vec<Property<'a>>>,
}

/// The fields of a message. An empty string, and a time of 0, count as missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The ordering key.
    pub group: Bytes,
    /// The media type of the body.
    pub content_type: Bytes,
    /// Ties a reply to its request.
    pub correlation_id: Bytes,
    /// Where a reply goes.
    pub reply_to: Bytes,
    /// Suppresses duplicates.
    pub deduplication_id: Bytes,
    /// Higher ones are delivered first.
    pub priority: u32,
    /// The message's own time to live, in ms.
    pub ttl_ms: u64,
    /// The time of day for which the message is scheduled, in ms.
    pub deliver_at_ms: u64,
    /// The time of day at which the message was stored, in ms.
    pub sent_at_ms: u64,
    /// Its position in its queue or topic.
    pub sequence: u64,
    /// The length of its body.
    pub body_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    RoutingKey,
    Group,
    ContentType,
    CorrelationId,
    ReplyTo,
    DeduplicationId,
    Priority,
    Ttl,
    DeliverAt,
    SentAt,
    Sequence,
    BodyBytes,
}

pub(crate) const FIELD_NAMES: [(&str, Field); 12] = [
    ("routing_key", Field::RoutingKey),
    ("group", Field::Group),
    ("content_type", Field::ContentType),
    ("correlation_id", Field::CorrelationId),
    ("reply_to", Field::ReplyTo),
    ("deduplication_id", Field::DeduplicationId),
    ("priority", Field::Priority),
    ("ttl", Field::Ttl),
    ("deliver_at", Field::DeliverAt),
    ("sent_at", Field::SentAt),
    ("sequence", Field::Sequence),
    ("body_bytes", Field::BodyBytes),
];

/// The name of a property in a filter. It matches headers case-insensitively, unless it is exact.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PropertyName {
    pub(crate) written: String,
    folded: String,
    pub(crate) is_exact: bool,
    /// The options of the filter that contains this name.
    options: Options,
}

/// A header with its type.
#[derive(Clone, Debug)]
pub(crate) struct Property<'a> {
    folded: String,
    pub(crate) name: &'a str,
    pub(crate) text: &'a [u8],
    /// The header's type, or `None` if the message has no type information.
    pub(crate) type_name: Option<&'a [u8]>,
}

impl PropertyName {
    pub(crate) fn new(written: String, is_exact: bool, options: Options) -> Self {
        Self { folded: fold_case(&written), written, is_exact, options }
    }

    /// Whether `use floats` applies to the property.
    pub(crate) fn is_float(&self, property: &Property<'_>) -> bool {
        self.options.floats && matches!(property.type_name, Some(b"float"))
    }

    pub(crate) fn value<'a>(&self, message: &'a Attributes<'_>) -> Option<Value<'a>> {
        let property = message.property(self)?;
        if self.is_float(property)
            && let Some(float) = Double::parse_float(property.text)
        {
            return Some(Value::Double(float));
        }
        if self.options.doubles
            && matches!(property.type_name, Some(b"float" | b"double"))
            && let Some(double) = Double::parse(property.text)
        {
            return Some(Value::Double(double));
        }
        Value::of_header(property.text, property.type_name)
    }
}

/// Folds the case of Latin, Greek and Cyrillic letters only. Unicode still adds mappings to other scripts,
/// and replicas on different builds must agree.
fn fold_case(name: &str) -> String {
    if name.is_ascii() {
        return name.to_ascii_lowercase();
    }
    name.chars().map(|c| c.to_lowercase().next().filter(|_| c < '\u{530}').unwrap_or(c)).collect()
}

impl<'a> Attributes<'a> {
    /// The attributes of a message with this routing key, which may be empty, and these headers.
    #[must_use]
    pub fn new(key: &'a str, headers: &'a BTreeMap<String, Bytes>) -> Self {
        Self { key, headers, fields: Fields::default(), is_legacy: false, properties: OnceCell::new() }
    }

    /// Adds the message's other fields.
    #[must_use]
    pub fn with_fields(self, fields: Fields) -> Self {
        Self { fields, ..self }
    }

    /// With `true`, filters see only what they do on older replicas: 28 digits of a number, no long names,
    /// and no escaped header under its own name.
    #[must_use]
    pub fn with_legacy_limits(self, is_legacy: bool) -> Self {
        Self { is_legacy, ..self }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&'a Bytes> {
        match self.headers.get(name) {
            None if !self.is_legacy && BRIDGED_HEADERS.contains(&name) => {
                self.headers.get(&format!("{ESCAPE_PREFIX}{name}"))
            }
            found => found,
        }
    }

    pub(crate) fn field(&self, field: Field) -> Option<Value<'_>> {
        fn text(bytes: &[u8]) -> Option<Value<'_>> {
            (!bytes.is_empty()).then(|| Value::Text(bytes.into()))
        }
        let time = |ms: u64, kind| (ms != 0).then(|| Value::Number(ms.into(), kind));
        let integer = |number: u64| Some(Value::Number(number.into(), NumberKind::Integer));
        let fields = &self.fields;
        match field {
            Field::RoutingKey => text(self.key.as_bytes()),
            Field::Group => text(&fields.group),
            Field::ContentType => text(self.field_or_header(&fields.content_type, LONG_CONTENT_TYPE_HEADER)),
            Field::CorrelationId => {
                text(self.field_or_header(&fields.correlation_id, LONG_CORRELATION_ID_HEADER))
            }
            Field::ReplyTo => text(self.field_or_header(&fields.reply_to, LONG_REPLY_TO_HEADER)),
            Field::DeduplicationId => text(&fields.deduplication_id),
            Field::Priority => integer(fields.priority.into()),
            Field::Ttl => time(fields.ttl_ms, NumberKind::Timespan),
            Field::DeliverAt => time(fields.deliver_at_ms, NumberKind::Timestamp),
            Field::SentAt => time(fields.sent_at_ms, NumberKind::Timestamp),
            Field::Sequence => integer(fields.sequence),
            Field::BodyBytes => integer(fields.body_bytes),
        }
    }

    pub(crate) fn field_or_header<'b>(&'b self, field: &'b [u8], header: &str) -> &'b [u8] {
        if !field.is_empty() || self.is_legacy {
            return field;
        }
        self.headers.get(header).map_or(field, |text| &text[..])
    }

    /// The header that is spelled like this, or else the first one that differs only in case.
    pub(crate) fn property(&self, name: &PropertyName) -> Option<&Property<'a>> {
        let spellings = self.spellings(name);
        spellings.iter().find(|property| property.name == name.written).or(spellings.first())
    }

    /// All headers that this name stands for.
    pub(crate) fn spellings(&self, name: &PropertyName) -> &[Property<'a>] {
        let all = self.properties.get_or_init(|| properties_of(self.headers, self.is_legacy));
        let rest = &all[all.partition_point(|property| property.folded < name.folded)..];
        let any_case = &rest[..rest.iter().take_while(|property| property.folded == name.folded).count()];
        if !name.is_exact {
            return any_case;
        }
        any_case.iter().find(|property| property.name == name.written).map_or(&[], std::slice::from_ref)
    }
}

fn properties_of(headers: &BTreeMap<String, Bytes>, is_legacy: bool) -> Vec<Property<'_>> {
    let listed = headers.get(TYPES_HEADER);
    let type_name = listed.map(|_| STRING_TYPE);
    let mut all: Vec<Property<'_>> = headers
        .iter()
        .map(|(name, text)| Property { folded: fold_case(name), name, text: &text[..], type_name })
        .collect();
    for line in listed.into_iter().flat_map(|lines| lines.split(|byte| *byte == b'\n')) {
        let Some(space) = line.iter().position(|byte| *byte == b' ') else { continue };
        let name = line[space + 1..].iter().map(|byte| if *byte == 0xff { b'\n' } else { *byte });
        if let Ok(at) = all.binary_search_by(|property| property.name.bytes().cmp(name.clone())) {
            all[at].type_name = Some(&line[..space]);
        }
    }
    for (header, type_name) in headers {
        if let Some(name) = header.strip_prefix(TYPE_HEADER_PREFIX)
            && let Ok(at) = all.binary_search_by(|property| property.name.cmp(name))
        {
            all[at].type_name = Some(type_name);
        }
    }
    if let Some(encoded) = headers.get(LONG_NAMES_HEADER).filter(|_| !is_legacy) {
        let mut rest = &encoded[..];
        all.extend(std::iter::from_fn(|| take_property(&mut rest)));
    }
    all.sort_by(|a, b| a.folded.cmp(&b.folded));
    all
}

fn take_property<'a>(rest: &mut &'a [u8]) -> Option<Property<'a>> {
    let type_name = Some(take_part(rest)?);
    let name = std::str::from_utf8(take_part(rest)?).ok().filter(|name| name.len() > NAME_BYTES_MAX)?;
    Some(Property { folded: fold_case(name), name, text: take_part(rest)?, type_name })
}

fn take_part<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, behind) = rest.split_first_chunk::<4>()?;
    let (part, behind) = behind.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = behind;
    Some(part)
}
