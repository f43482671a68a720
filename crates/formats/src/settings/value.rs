//! The types and values of settings, and how they are parsed and formatted.

use std::fmt;

use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::backoff::BackoffArg;
use crate::dead_letter_reasons::ReasonsArg;
use crate::format::{duration, thousands};
use crate::overflow::WhenFull;
use crate::parse;
use crate::units::{DurationArg, SizeArg};

/// The type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A 64-bit number.
    Count,
    /// A 32-bit number, at least 1.
    SmallCount,
    /// Bytes.
    Size,
    /// Milliseconds.
    Span,
    /// On or off.
    Switch,
    /// The name of a queue, topic or header. Holds the placeholder for help texts.
    Name(&'static str),
    /// A condition on messages; an empty one matches all. Holds the placeholder for help texts.
    Condition(&'static str),
    /// A back-off. The setting's limit applies to its delays, in ms.
    Backoff,
    /// Reasons for dead letters.
    Reasons,
    /// What a full queue does.
    Overflow,
}

/// The value of a setting. It is displayed and serialized as in the files of `phalanx apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A value of [`Kind::Count`] or [`Kind::SmallCount`].
    Count(u64),
    /// Bytes.
    Size(u64),
    /// Milliseconds.
    Span(u64),
    /// On or off.
    Switch(bool),
    /// A value of [`Kind::Name`] or [`Kind::Condition`].
    Text(String),
    /// A back-off.
    Backoff(BackoffArg),
    /// Reasons for dead letters.
    Reasons(ReasonsArg),
    /// What a full queue does.
    Overflow(WhenFull),
}

impl Kind {
    /// Parses the input of a form field. `None`: not set.
    pub fn parse(self, text: &str) -> Result<Option<Value>, String> {
        let lower_case = text.to_lowercase();
        let value = match self {
            _ if text.is_empty() => return Ok(None),
            Self::Span if ["none", "never"].contains(&&*lower_case) => return Ok(None),
            Self::Span => Value::Span(parse::duration_ms(text)?),
            Self::Count => Value::Count(parse::count(text)?),
            Self::SmallCount => {
                Value::Count(u32::try_from(parse::count(text)?).map_err(|_| "too large")?.into())
            }
            Self::Size => Value::Size(parse::bytes(text)?),
            Self::Switch => Value::Switch(text.parse().map_err(|_| "expected true or false")?),
            Self::Name(_) | Self::Condition(_) => Value::Text(text.to_owned()),
            Self::Backoff => return Ok(parse::backoff(text)?.map(Value::Backoff)),
            Self::Reasons => Value::Reasons(lower_case.parse()?),
            Self::Overflow => Value::Overflow(text.parse()?),
        };
        Ok(value.if_set())
    }

    /// The values that a form offers in addition to "not set". Empty: the value is typed in.
    pub fn choices(self) -> &'static [&'static str] {
        match self {
            Self::Switch => &["true"],
            Self::Overflow => &["drop-oldest", "dead-letter-oldest"],
            _ => &[],
        }
    }

    /// The text of the value that means "not set", if this kind has such a value.
    pub fn zero_text(self) -> Option<&'static str> {
        match self {
            Self::Switch => Some("false"),
            Self::Reasons => Some("all"),
            Self::Overflow => Some("reject"),
            _ => None,
        }
    }

    /// A number in the unit of this kind.
    pub(super) fn number(self, number: u64) -> Value {
        match self {
            Self::Span | Self::Backoff => Value::Span(number),
            Self::Size => Value::Size(number),
            _ => Value::Count(number),
        }
    }

    /// A value as `--output json` shows it: numbers without units, and `null` for most that are not set.
    pub(super) fn json(self, value: Option<&Value>) -> Option<Value> {
        match (value, self) {
            (Some(Value::Span(number) | Value::Size(number)), _) => Some(Value::Count(*number)),
            (Some(value), _) => Some(value.clone()),
            (None, Self::Switch) => Some(Value::Switch(false)),
            (None, Self::Condition(_)) => Some(Value::Text(String::new())),
            (None, Self::Reasons) => Some(Value::Reasons(ReasonsArg::default())),
            (None, Self::Overflow) => Some(Value::Overflow(WhenFull::default())),
            (None, _) => None,
        }
    }
}

/// Reads a value of this kind from a file.
impl<'de> DeserializeSeed<'de> for Kind {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Option<Value>, D::Error> {
        Ok(match self {
            Self::Count => Option::deserialize(from)?.map(Value::Count),
            Self::SmallCount => Option::<u32>::deserialize(from)?.map(|count| Value::Count(count.into())),
            Self::Size => Option::deserialize(from)?.map(|SizeArg(bytes)| Value::Size(bytes)),
            Self::Span => Option::deserialize(from)?.map(|DurationArg(ms)| Value::Span(ms)),
            Self::Switch => Some(Value::Switch(bool::deserialize(from)?)),
            Self::Name(_) => Option::deserialize(from)?.map(Value::Text),
            Self::Condition(_) => Some(Value::Text(String::deserialize(from)?)),
            Self::Backoff => Option::deserialize(from)?.map(Value::Backoff),
            Self::Reasons => Some(Value::Reasons(ReasonsArg::deserialize(from)?)),
            Self::Overflow => Some(Value::Overflow(WhenFull::deserialize(from)?)),
        })
    }
}

impl Value {
    /// The value as a form shows it, which [`Kind::parse`] reads back.
    pub fn form_text(&self) -> String {
        match self {
            Self::Count(count) => thousands(*count),
            other => other.to_string(),
        }
    }

    pub(super) fn info_text(&self) -> String {
        match self {
            Self::Count(number) | Self::Size(number) => thousands(*number),
            Self::Span(ms) => duration(*ms),
            other => other.to_string(),
        }
    }

    /// `None` for 0, off and empty, which the API cannot distinguish from "not set".
    pub(super) fn if_set(self) -> Option<Self> {
        let is_set = match &self {
            Self::Count(number) | Self::Size(number) | Self::Span(number) => *number != 0,
            Self::Switch(is_on) => *is_on,
            Self::Text(text) => !text.is_empty(),
            Self::Backoff(_) => true,
            Self::Reasons(reasons) => !reasons.is_default(),
            Self::Overflow(word) => !word.is_default(),
        };
        is_set.then_some(self)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => count.fmt(f),
            Self::Size(bytes) => SizeArg(*bytes).fmt(f),
            Self::Span(ms) => DurationArg(*ms).fmt(f),
            Self::Switch(is_on) => is_on.fmt(f),
            Self::Text(text) => text.fmt(f),
            Self::Backoff(backoff) => backoff.fmt(f),
            Self::Reasons(reasons) => reasons.fmt(f),
            Self::Overflow(word) => word.fmt(f),
        }
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Count(count) => count.serialize(to),
            Self::Switch(is_on) => is_on.serialize(to),
            Self::Reasons(reasons) => reasons.serialize(to),
            other => to.collect_str(other),
        }
    }
}
