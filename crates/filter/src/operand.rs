//! Operands, and the tests on their values.

use std::cmp::Ordering;

use crate::attributes::{Field, PropertyName};
use crate::double::Double;
use crate::filter::Comparison;
use crate::like::LikePattern;
use crate::value::{NumberKind, Operator, Value};
use crate::{Attributes, Options, digits};

/// A number of up to this many bytes is parsed without rounding.
const EXACT_BYTES_MAX: usize = 28;

/// A part of a message that has a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Variable {
    /// The header with exactly this name, as a string.
    Header(String),
    Property(PropertyName),
    Field(Field),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operand {
    /// A constant, where `None` is `null`.
    Constant(Option<Value<'static>>),
    /// A constant that no `Decimal` can hold. It stands only on the right of a comparison.
    LongNumber(String),
    Variable(Variable),
    /// The property whose name is this value.
    Lookup {
        name: Box<Operand>,
        options: Options,
    },
    Negative(Box<Operand>),
    /// A chain of operations, evaluated from left to right. It is flat, so that a long sum needs no deep
    /// stack.
    Calculation(Box<Operand>, Vec<(Operator, Operand)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Predicate {
    Compare(Comparison, Operand),
    In(Vec<Operand>),
    IsNull,
    /// A `like` test. `compiled` is set if the pattern is a constant.
    Like {
        pattern: Operand,
        escape: Option<char>,
        compiled: Option<LikePattern>,
    },
}

/// A test on an operand. If its result is unknown, the test is false even when it is negated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValueTest {
    pub(crate) operand: Operand,
    pub(crate) predicate: Predicate,
    pub(crate) is_negated: bool,
}

impl Variable {
    pub(crate) fn value<'a>(&self, message: &'a Attributes<'_>) -> Option<Value<'a>> {
        match self {
            Self::Header(name) => message.header(name).map(|text| Value::Text(text[..].into())),
            Self::Property(name) => name.value(message),
            Self::Field(field) => message.field(*field),
        }
    }

    /// Whether the message has this variable. A property exists even if it is null.
    pub(crate) fn exists(&self, message: &Attributes<'_>) -> bool {
        match self {
            Self::Property(name) => message.property(name).is_some(),
            Self::Header(_) | Self::Field(_) => self.value(message).is_some(),
        }
    }
}

impl Operand {
    pub(crate) fn value<'a>(&'a self, message: &'a Attributes<'_>) -> Option<Value<'a>> {
        match self {
            Self::Constant(value) => value.as_ref().map(Value::borrowed),
            Self::LongNumber(text) => Value::of_header(text.as_bytes(), Some(b"double".as_slice())),
            Self::Variable(variable) => variable.value(message),
            Self::Lookup { name, options } => {
                let name = name.value(message)?;
                let name = std::str::from_utf8(name.as_text()?).ok()?;
                PropertyName::new(name.to_owned(), false, *options).value(message)
            }
            Self::Negative(operand) => {
                let value = operand.value(message)?;
                if let Value::Double(double) = value {
                    return Some(Value::Double(Double(-double.0)));
                }
                let (number, kind) = value.as_number()?;
                (kind != NumberKind::Timestamp).then(|| Value::Number(-number, kind))
            }
            Self::Calculation(first, steps) => {
                let mut result = first.value(message)?;
                for (operator, operand) in steps {
                    result = result.calculate(*operator, &operand.value(message)?)?;
                }
                Some(result)
            }
        }
    }

    /// Whether one of its inputs is missing or null.
    pub(crate) fn has_null(&self, message: &Attributes<'_>) -> bool {
        match self {
            Self::Negative(operand) => operand.has_null(message),
            Self::Calculation(first, steps) => {
                first.has_null(message) || steps.iter().any(|(_, operand)| operand.has_null(message))
            }
            _ => self.value(message).is_none(),
        }
    }

    /// Java's numeric promotion: rounds `other` to a `float` if it is an integer and this operand is a
    /// `float`.
    fn promote(&self, other: &Value<'_>, message: &Attributes<'_>) -> Option<Double> {
        match (self, other) {
            (Self::Negative(operand), _) => operand.promote(other, message),
            (Self::Variable(Variable::Property(name)), Value::Number(integer, NumberKind::Integer))
                if name.is_float(message.property(name)?) =>
            {
                Double::parse_float(integer.to_string().as_bytes())
            }
            _ => None,
        }
    }

    /// The text of a number whose value may have been rounded.
    fn long_text<'a>(&'a self, message: &'a Attributes<'_>) -> Option<&'a str> {
        let text = match self {
            Self::LongNumber(text) => text.as_str(),
            Self::Variable(Variable::Property(name)) if !message.is_legacy => {
                std::str::from_utf8(message.property(name)?.text.trim_ascii()).ok()?
            }
            _ => return None,
        };
        (text.len() > EXACT_BYTES_MAX || text.ends_with("inf")).then_some(text)
    }

    pub(crate) fn constant_text(&self) -> Option<&str> {
        let Self::Constant(Some(Value::Text(text))) = self else { return None };
        std::str::from_utf8(text).ok()
    }
}

impl ValueTest {
    /// The result of the test, where `None` is SQL's unknown.
    pub(crate) fn truth(&self, message: &Attributes<'_>) -> Option<bool> {
        self.result(message).map(|result| result != self.is_negated)
    }

    /// Whether any input is missing or null. A test whose result is unknown for any other reason has failed.
    pub(crate) fn has_null(&self, message: &Attributes<'_>) -> bool {
        let others: &[Operand] = match &self.predicate {
            Predicate::IsNull => &[],
            Predicate::In(list) => list,
            Predicate::Compare(_, other) | Predicate::Like { pattern: other, .. } => {
                std::slice::from_ref(other)
            }
        };
        self.operand.has_null(message) || others.iter().any(|other| other.has_null(message))
    }

    fn result(&self, message: &Attributes<'_>) -> Option<bool> {
        let value = self.operand.value(message);
        let order = |other: &Operand| self.order(value.as_ref()?, other, message);
        match &self.predicate {
            Predicate::IsNull => Some(value.is_none()),
            Predicate::Compare(comparison, other) => {
                if let Some(order) = order(other) {
                    return Some(comparison.holds(order));
                }
                // NaN is unequal to every number. All other comparisons with it are false, and no errors.
                let both = [value.as_ref()?.borrowed(), other.value(message)?];
                let has_nan =
                    both.iter().any(Value::is_double) && both.iter().all(|one| one.as_double().is_some());
                has_nan.then_some(*comparison == Comparison::Unequal)
            }
            Predicate::In(list) => {
                let mut result = Some(false);
                for item in list {
                    match order(item) {
                        Some(order) if order.is_eq() => return Some(true),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                result
            }
            Predicate::Like { compiled: Some(pattern), .. } => pattern.matches(value?.as_text()?),
            Predicate::Like { pattern, escape, compiled: None } => {
                let pattern = pattern.value(message)?;
                let pattern = std::str::from_utf8(pattern.as_text()?).ok()?;
                LikePattern::new(pattern, *escape).ok()?.matches(value?.as_text()?)
            }
        }
    }

    /// Compares `left`, the value of this test's operand, with `other`. Rounding preserves the order of
    /// numbers, but can make two of them equal. Their digits then decide.
    fn order(&self, left: &Value<'_>, other: &Operand, message: &Attributes<'_>) -> Option<Ordering> {
        let right = other.value(message)?;
        if left.is_double()
            && let Some(promoted) = self.operand.promote(&right, message)
        {
            return left.compare(&Value::Double(promoted));
        }
        if right.is_double()
            && let Some(promoted) = other.promote(left, message)
        {
            return Value::Double(promoted).compare(&right);
        }
        let order = left.compare(&right)?;
        if order.is_eq()
            && !left.is_double()
            && !right.is_double()
            && let Some((rounded, _)) = right.as_number()
            && left.as_number().is_some()
        {
            let texts = [&self.operand, other].map(|operand| operand.long_text(message));
            if texts.iter().any(Option::is_some) {
                let rounded = rounded.to_string();
                let [left, right] = texts.map(|text| text.unwrap_or(&rounded));
                return Some(digits::compare(left, right));
            }
        }
        Some(order)
    }

    /// The variable that this test constrains, and the strings that it may equal.
    pub(crate) fn required_texts(&self) -> Option<(&Variable, Vec<&str>)> {
        let Operand::Variable(variable) = &self.operand else { return None };
        Some((variable, self.allowed_values()?.iter().map(Operand::constant_text).collect::<Option<_>>()?))
    }

    /// The values of which the operand must be one.
    pub(crate) fn allowed_values(&self) -> Option<&[Operand]> {
        match &self.predicate {
            Predicate::Compare(Comparison::Equal, other) => Some(std::slice::from_ref(other)),
            Predicate::In(list) if !self.is_negated => Some(list),
            _ => None,
        }
    }
}
