//! Actions: the `set` and `remove` statements of a `copy` clause, which change a subscription's copy of a
//! message.
//!
//! An action never rejects a message, since that would let one subscriber block the publishers. If a value
//! does not fit its target, the target is left unchanged.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::attributes::{Field, PropertyName, STRING_TYPE};
use crate::operand::{Operand, Variable};
use crate::value::{NumberKind, Value};
use crate::{Attributes, FIELD_BYTES_MAX, Fields, TYPE_HEADER_PREFIX};

/// The limits that a copy must respect after its actions.
#[derive(Clone, Copy, Debug)]
pub struct ActionLimits {
    /// The maximum total size of the copy's headers, including their names, in bytes.
    pub headers_bytes: usize,
    /// The highest priority that an action may set.
    pub priority: u32,
}

/// The headers and fields of a subscription's copy of a message. Everything else is the same as in the
/// original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageCopy {
    /// All headers of the copy.
    pub headers: BTreeMap<String, Bytes>,
    /// All fields of the copy.
    pub fields: Fields,
    /// The number of actions that were applied.
    pub action_count: usize,
    /// Whether an action failed to calculate its value although its inputs exist, and set null instead.
    pub has_failed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Set(Variable, Operand),
    SetUuid(Variable),
    Remove(Variable),
}

/// A header and its new value; `None` removes it.
type HeaderChange = (String, Option<Bytes>);

impl Field {
    pub(crate) fn is_settable(self) -> bool {
        !matches!(
            self,
            Self::RoutingKey | Self::DeduplicationId | Self::SentAt | Self::Sequence | Self::BodyBytes
        )
    }
}

impl MessageCopy {
    /// Applies the actions in order. Each action sees the results of the earlier ones.
    pub(crate) fn new(
        original: &Attributes<'_>,
        actions: &[Action],
        limits: ActionLimits,
        new_id: &mut dyn FnMut() -> u128,
    ) -> Self {
        let mut copy = Self {
            headers: original.headers.clone(),
            fields: original.fields.clone(),
            action_count: actions.len(),
            has_failed: false,
        };
        for action in actions {
            let message = Attributes::new(original.key, &copy.headers)
                .with_fields(copy.fields.clone())
                .with_legacy_limits(original.is_legacy);
            let (target, value) = match action {
                Action::Set(target, operand) => (target, operand.value(&message)),
                Action::SetUuid(target) => (target, Some(Value::Text(uuid(new_id()).into_bytes().into()))),
                Action::Remove(target) => (target, None),
            };
            copy.has_failed |=
                value.is_none() && matches!(action, Action::Set(_, operand) if !operand.has_null(&message));
            let changes = match target {
                Variable::Header(name) => vec![(name.clone(), value.map(|value| value.into_header().into()))],
                Variable::Property(name) => property_changes(&message, name, action, value),
                Variable::Field(field) => {
                    set_field(&mut copy.fields, *field, value, limits);
                    continue;
                }
            };
            copy.change_headers(changes, limits);
        }
        copy
    }

    fn change_headers(&mut self, changes: Vec<HeaderChange>, limits: ActionLimits) {
        let size = |name: &String, value: Option<&Bytes>| value.map_or(0, |value| name.len() + value.len());
        let total: usize = self.headers.iter().map(|(name, value)| size(name, Some(value))).sum();
        let removed: usize = changes.iter().map(|(name, _)| size(name, self.headers.get(name))).sum();
        let added: usize = changes.iter().map(|(name, value)| size(name, value.as_ref())).sum();
        if added > removed && total + added - removed > limits.headers_bytes {
            return;
        }
        for (name, value) in changes {
            match value {
                Some(value) => self.headers.insert(name, value),
                None => self.headers.remove(&name),
            };
        }
    }
}

fn property_changes(
    message: &Attributes<'_>,
    name: &PropertyName,
    action: &Action,
    value: Option<Value<'_>>,
) -> Vec<HeaderChange> {
    let type_header = |name: &str| format!("{TYPE_HEADER_PREFIX}{name}");
    let source = match action {
        Action::Remove(_) => {
            let names = message.spellings(name).iter().map(|property| property.name);
            return names.flat_map(|name| [(name.to_owned(), None), (type_header(name), None)]).collect();
        }
        Action::Set(_, Operand::Variable(Variable::Property(source))) => message.property(source),
        Action::Set(..) | Action::SetUuid(_) => None,
    };
    let before = message.property(name);
    let type_before = before.and_then(|property| property.type_name).unwrap_or(STRING_TYPE);
    let (type_name, text): (&[u8], Bytes) = match (source, value) {
        // Copy the raw bytes, so that types which filters do not know are preserved.
        (Some(source), _) => (source.type_name.unwrap_or(STRING_TYPE), Bytes::copy_from_slice(source.text)),
        (None, None) => (b"null", Bytes::new()),
        (None, Some(value)) if matches!(action, Action::SetUuid(_)) => (b"uuid", value.into_header().into()),
        (None, Some(value)) => (value.type_name(type_before), value.into_header().into()),
    };
    let name = before.map_or(name.written.as_str(), |property| property.name);
    vec![(name.to_owned(), Some(text)), (type_header(name), Some(Bytes::copy_from_slice(type_name)))]
}

/// Sets a field, or clears it if the value is unknown. Returns `None` if the field cannot hold the value.
fn set_field(
    fields: &mut Fields,
    field: Field,
    value: Option<Value<'_>>,
    limits: ActionLimits,
) -> Option<()> {
    let text = || {
        let text = String::from_utf8(value.clone().map(Value::into_header).unwrap_or_default()).ok()?;
        (text.len() <= FIELD_BYTES_MAX).then(|| Bytes::from(text))
    };
    let number = |wanted: NumberKind| {
        let Some(value) = &value else { return Some(0) };
        let (number, _) = value.as_number().filter(|(_, kind)| *kind == wanted)?;
        u64::try_from(number.ceil()).ok()
    };
    match field {
        Field::Group => fields.group = text()?,
        Field::ContentType => fields.content_type = text()?,
        Field::CorrelationId => fields.correlation_id = text()?,
        Field::ReplyTo => fields.reply_to = text()?,
        Field::Priority => fields.priority = number(NumberKind::Integer)?.min(limits.priority.into()) as u32,
        Field::Ttl => fields.ttl_ms = number(NumberKind::Timespan)?,
        Field::DeliverAt => fields.deliver_at_ms = number(NumberKind::Timestamp)?,
        Field::RoutingKey | Field::DeduplicationId | Field::SentAt | Field::Sequence | Field::BodyBytes => {}
    }
    Some(())
}

/// Formats `id` as a version 4 UUID.
fn uuid(id: u128) -> String {
    let hex = format!("{id:032x}");
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}
