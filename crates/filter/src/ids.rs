//! Extracts the ids that a filter requires, so that matching messages can be looked up instead of scanned
//! for.

use crate::attributes::{Field, LONG_CORRELATION_ID_HEADER};
use crate::filter::Expression;
use crate::operand::{Operand, ValueTest, Variable};
use crate::value::Value;
use crate::{Attributes, Filter};

/// The header with the id that the sender gave its message.
pub const MESSAGE_ID_HEADER: &str = "phalanx-amqp-message-id";

/// The kind of string that identifies a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdKind {
    /// `@correlation_id`.
    Correlation,
    /// [`MESSAGE_ID_HEADER`].
    Message,
}

/// An id that a filter selects by. Returned by [`Filter::required_ids`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredId<'a> {
    /// A correlation id or message id.
    Text(IdKind, &'a str),
    /// `@sequence`.
    Sequence(u64),
}

impl Attributes<'_> {
    /// The message's id of that kind, if it has one.
    #[must_use]
    pub fn id(&self, kind: IdKind) -> Option<&[u8]> {
        match kind {
            IdKind::Correlation => {
                Some(self.field_or_header(&self.fields.correlation_id, LONG_CORRELATION_ID_HEADER))
                    .filter(|id| !id.is_empty())
            }
            IdKind::Message => self.headers.get(MESSAGE_ID_HEADER).map(|id| &id[..]),
        }
    }
}

impl Filter {
    /// A list of ids of which every matching message has one, or `None` if there is no such list.
    #[must_use]
    pub fn required_ids(&self) -> Option<Vec<RequiredId<'_>>> {
        required_by(&self.condition).filter(|_| !self.makes_copies())
    }
}

fn required_by(expression: &Expression) -> Option<Vec<RequiredId<'_>>> {
    match expression {
        Expression::In(name, texts, false) if name == MESSAGE_ID_HEADER => {
            Some(texts.iter().map(|text| RequiredId::Text(IdKind::Message, text)).collect())
        }
        Expression::Value(test) => required_sequences(test).or_else(|| required_texts(test)),
        Expression::Constant(false) => Some(Vec::new()),
        Expression::And(all) => all.iter().filter_map(required_by).min_by_key(Vec::len),
        Expression::Or(all) => Some(all.iter().map(required_by).collect::<Option<Vec<_>>>()?.concat()),
        _ => None,
    }
}

fn required_texts(test: &ValueTest) -> Option<Vec<RequiredId<'_>>> {
    let (variable, texts) = test.required_texts()?;
    let kind = match variable {
        Variable::Field(Field::CorrelationId) => IdKind::Correlation,
        Variable::Property(name) if name.is_exact && name.written == MESSAGE_ID_HEADER => IdKind::Message,
        _ => return None,
    };
    Some(texts.into_iter().map(|text| RequiredId::Text(kind, text)).collect())
}

fn required_sequences(test: &ValueTest) -> Option<Vec<RequiredId<'_>>> {
    if test.operand != Operand::Variable(Variable::Field(Field::Sequence)) {
        return None;
    }
    let sequence = |operand: &Operand| {
        let Operand::Constant(Some(Value::Number(number, _))) = operand else { return None };
        u64::try_from(*number).ok().map(RequiredId::Sequence)
    };
    test.allowed_values()?.iter().map(sequence).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<&[RequiredId<'_>]>) {
        assert_eq!(Filter::parse(text).unwrap().required_ids().as_deref(), expected);
    }

    #[test]
    fn ids_are_required_only_if_no_message_matches_without_them() {
        let correlation = RequiredId::Text(IdKind::Correlation, "a");
        let message = RequiredId::Text(IdKind::Message, "b");
        check("kind = 'x' and @correlation_id = 'a'", Some(&[correlation]));
        check("@correlation_id in ('a') or phalanx-amqp-message-id = 'b'", Some(&[correlation, message]));
        check("$$phalanx-amqp-message-id = 'b' or @sequence = 7", Some(&[message, RequiredId::Sequence(7)]));
        check("@correlation_id = 'a' or kind = 'x'", None);
        check("not @correlation_id = 'a'", None);
        check("@correlation_id not in ('a')", None);
        check("@sequence > 7", None);
        check("$phalanx-amqp-message-id = 'b'", None);
    }

    #[test]
    fn an_exact_property_has_only_one_spelling() {
        let headers = BTreeMap::from([("Size".into(), "3".into())]);
        for (text, matches) in [("$size = 3", true), ("$$size = 3", false), ("$$Size = 3", true)] {
            let filter = Filter::parse(text).unwrap();
            assert_eq!(filter.matches(&Attributes::new("", &headers)), matches, "{text}");
            assert_eq!(filter.to_string(), text);
        }
    }
}
