//! Typed values, their order and their arithmetic. `None` is SQL's *unknown* throughout.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::RangeInclusive;

use rust_decimal::Decimal;

use crate::CONCATENATION_BYTES_MAX;
use crate::attributes::STRING_TYPE;
use crate::double::Double;

/// The maximum length of a string that is parsed as a number, in bytes. Every double fits without an
/// exponent.
pub(crate) const NUMBER_BYTES_MAX: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Text(Cow<'a, [u8]>),
    /// A header of a message without type information. It takes the type of the value that it is compared
    /// with.
    Untyped(&'a [u8]),
    Boolean(bool),
    Number(Decimal, NumberKind),
    /// Only a filter with `use doubles` or `use floats` has these.
    Double(Double),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NumberKind {
    Integer,
    Fraction,
    /// Milliseconds since 1970.
    Timestamp,
    /// Milliseconds.
    Timespan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl NumberKind {
    fn of_type(type_name: &[u8]) -> Option<Self> {
        match type_name {
            b"float" | b"double" | b"decimal128" => Some(Self::Fraction),
            b"timestamp" | b"datetime-offset" => Some(Self::Timestamp),
            b"timespan" => Some(Self::Timespan),
            _ => integer_range(type_name).map(|_| Self::Integer),
        }
    }

    fn is_time(self) -> bool {
        matches!(self, Self::Timestamp | Self::Timespan)
    }

    fn of_result(self, operator: Operator, right: Self) -> Option<Self> {
        use NumberKind::{Fraction, Integer, Timespan, Timestamp};
        use Operator::{Add, Subtract};
        match (self, operator, right) {
            (Integer, _, Integer) => Some(Integer),
            (Integer | Fraction, _, Integer | Fraction) => Some(Fraction),
            (Timestamp, Subtract, Timestamp) | (Timespan, Add | Subtract, Timespan) => Some(Timespan),
            (Timestamp, Add | Subtract, Timespan) | (Timespan, Add, Timestamp) => Some(Timestamp),
            _ => None,
        }
    }
}

fn integer_range(type_name: &[u8]) -> Option<RangeInclusive<Decimal>> {
    Some(match type_name {
        b"byte" => i8::MIN.into()..=i8::MAX.into(),
        b"short" => i16::MIN.into()..=i16::MAX.into(),
        b"int" => i32::MIN.into()..=i32::MAX.into(),
        b"long" => i64::MIN.into()..=i64::MAX.into(),
        b"ubyte" => Decimal::ZERO..=u8::MAX.into(),
        b"ushort" => Decimal::ZERO..=u16::MAX.into(),
        b"uint" => Decimal::ZERO..=u32::MAX.into(),
        b"ulong" => Decimal::ZERO..=u64::MAX.into(),
        _ => return None,
    })
}

/// Parses a number, rounded to 28 digits. One that is too large saturates, so that it keeps its order with
/// the others.
fn read_number(text: &[u8]) -> Option<Decimal> {
    if text.len() > NUMBER_BYTES_MAX {
        return None;
    }
    let text = std::str::from_utf8(text.trim_ascii()).ok()?;
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let largest = if text.starts_with('-') { Decimal::MIN } else { Decimal::MAX };
    (unsigned == "inf" || unsigned.splitn(2, '.').all(is_digits)).then(|| text.parse().unwrap_or(largest))
}

fn read_boolean(text: &[u8]) -> Option<Value<'static>> {
    let is_true = text.eq_ignore_ascii_case(b"true");
    (is_true || text.eq_ignore_ascii_case(b"false")).then_some(Value::Boolean(is_true))
}

impl<'a> Value<'a> {
    /// The typed value of a header. One that does not parse as its type, or whose type is unknown, is a
    /// string.
    pub(crate) fn of_header(text: &'a [u8], type_name: Option<&[u8]>) -> Option<Self> {
        let typed = match type_name {
            None => Some(Self::Untyped(text)),
            Some(b"null") if text.is_empty() => return None,
            Some(b"boolean") => read_boolean(text),
            Some(other) => {
                NumberKind::of_type(other).and_then(|kind| Some(Self::Number(read_number(text)?, kind)))
            }
        };
        typed.or(Some(Self::Text(text.into())))
    }

    pub(crate) fn borrowed(&self) -> Value<'_> {
        match self {
            Self::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    pub(crate) fn as_text(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) => Some(text),
            Self::Untyped(text) => Some(text),
            Self::Boolean(_) | Self::Number(..) | Self::Double(_) => None,
        }
    }

    pub(crate) fn as_number(&self) -> Option<(Decimal, NumberKind)> {
        match *self {
            Self::Number(number, kind) => Some((number, kind)),
            Self::Untyped(text) => read_number(text).map(|number| {
                (number, if number.scale() == 0 { NumberKind::Integer } else { NumberKind::Fraction })
            }),
            Self::Double(double) => {
                Some((read_number(double.0.to_string().as_bytes())?, NumberKind::Fraction))
            }
            Self::Text(_) | Self::Boolean(_) => None,
        }
    }

    pub(crate) fn is_double(&self) -> bool {
        matches!(self, Self::Double(_))
    }

    pub(crate) fn as_double(&self) -> Option<Double> {
        match *self {
            Self::Double(double) => Some(double),
            Self::Untyped(text) => Double::parse(text),
            // Parsing rounds correctly, which the conversion of `Decimal` does not promise.
            Self::Number(number, kind) if !kind.is_time() => Double::parse(number.to_string().as_bytes()),
            Self::Text(_) | Self::Boolean(_) | Self::Number(..) => None,
        }
    }

    fn is_decimal_fraction(&self) -> bool {
        matches!(self, Self::Number(_, NumberKind::Fraction))
    }

    fn as_boolean(&self) -> Option<bool> {
        match *self {
            Self::Boolean(value) => Some(value),
            Self::Untyped(text) => read_boolean(text)?.as_boolean(),
            Self::Text(_) | Self::Number(..) | Self::Double(_) => None,
        }
    }

    /// Compares two values. Returns `None` if their types are incompatible.
    pub(crate) fn compare(&self, other: &Value<'_>) -> Option<Ordering> {
        if self.is_double() || other.is_double() {
            return self.as_double()?.0.partial_cmp(&other.as_double()?.0);
        }
        if let Some((right, right_kind)) = other.as_number()
            && let Some((left, left_kind)) = self.as_number()
        {
            let is_untyped = matches!(self, Value::Untyped(_)) || matches!(other, Value::Untyped(_));
            let has_time = left_kind.is_time() || right_kind.is_time();
            return (left_kind == right_kind || !has_time || is_untyped).then(|| left.cmp(&right));
        }
        match (self.as_text(), other.as_text()) {
            (Some(left), Some(right)) => Some(left.cmp(right)),
            _ => Some(self.as_boolean()?.cmp(&other.as_boolean()?)),
        }
    }

    /// Applies an arithmetic operator. Returns `None` for incompatible types, an overflow, or a division by
    /// zero.
    pub(crate) fn calculate(self, operator: Operator, other: &Value<'_>) -> Option<Self> {
        // A property of a decimal type stays exact when it is combined with a double.
        let has_decimal = self.is_decimal_fraction() || other.is_decimal_fraction();
        if (self.is_double() || other.is_double()) && !has_decimal {
            return Some(Self::Double(self.as_double()?.calculate(operator, other.as_double()?)));
        }
        let (Some((left, left_kind)), Some((right, right_kind))) = (self.as_number(), other.as_number())
        else {
            let end = other.as_text().filter(|_| operator == Operator::Add)?;
            let fits = self.as_text()?.len() + end.len() <= CONCATENATION_BYTES_MAX;
            let mut joined = fits.then(|| self.into_header())?;
            joined.extend_from_slice(end);
            return Some(Self::Text(joined.into()));
        };
        let kind = left_kind.of_result(operator, right_kind)?;
        let result = match operator {
            Operator::Add => left.checked_add(right),
            Operator::Subtract => left.checked_sub(right),
            Operator::Multiply => left.checked_mul(right),
            Operator::Divide if kind == NumberKind::Integer => left.checked_div(right).map(|all| all.trunc()),
            Operator::Divide => left.checked_div(right),
            Operator::Remainder => left.checked_rem(right),
        };
        Some(Self::Number(result?, kind))
    }

    pub(crate) fn into_header(self) -> Vec<u8> {
        match self {
            Self::Text(text) => text.into_owned(),
            Self::Untyped(text) => text.to_vec(),
            Self::Boolean(value) => value.to_string().into_bytes(),
            Self::Number(number, _) => number.normalize().to_string().into_bytes(),
            Self::Double(double) => double.0.to_string().into_bytes(),
        }
    }

    /// The type of a header that is assigned this value. The header keeps its type from `before` if the value
    /// fits it.
    pub(crate) fn type_name<'t>(&self, before: &'t [u8]) -> &'t [u8] {
        use NumberKind::{Fraction, Integer, Timespan, Timestamp};
        let (number, kind) = match *self {
            Self::Text(_) | Self::Untyped(_) => return STRING_TYPE,
            Self::Boolean(_) => return b"boolean",
            Self::Double(_) if NumberKind::of_type(before) == Some(Fraction) => return before,
            Self::Double(_) => return b"double",
            Self::Number(number, kind) => (number, kind),
        };
        let fits = |type_name| integer_range(type_name).is_some_and(|range| range.contains(&number));
        match (kind, NumberKind::of_type(before)) {
            (Integer | Fraction, Some(Fraction)) | (Timestamp, Some(Timestamp)) => before,
            (Integer, _) if fits(before) => before,
            (Integer, _) if fits(b"long") => b"long",
            (Integer | Fraction, _) => b"double",
            (Timestamp, _) => b"timestamp",
            (Timespan, _) => b"timespan",
        }
    }
}
