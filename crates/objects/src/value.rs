//! Typed values, which the console, the command line and metrics each render in their own way.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{ObjectId, Stored};

/// The time between two samples of a [`Value::Trend`].
pub const TREND_INTERVAL: Duration = Duration::from_secs(10);

/// One cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// The value could not be read. Never shown as 0.
    Unknown,
    /// There is no value.
    Empty,
    /// A string, possibly supplied by a client.
    Text(String),
    /// A number of things.
    Count(u64),
    /// A size.
    Bytes(u64),
    /// Events per second.
    Rate(#[serde(deserialize_with = "rate")] f64),
    /// Milliseconds.
    Duration(u64),
    /// Milliseconds since 1970.
    Time(u64),
    /// Yes or no.
    Flag(bool),
    /// One sample for each [`TREND_INTERVAL`], the oldest first. `None`: not measured.
    Trend(Vec<Option<u64>>),
    /// Bytes supplied by a client, which may be text.
    Data(Vec<u8>),
    /// A link to an object.
    Object(ObjectId),
    /// A link to a native queue, topic or subscription.
    Stored(Stored),
}

/// JSON writes a number that is not finite as `null`. One such cell must not spoil a whole page.
fn rate<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(f64::NAN))
}

impl Value {
    /// A count, or [`Self::Unknown`].
    #[must_use]
    pub fn count_or_unknown(count: Option<u64>) -> Self {
        count.map_or(Self::Unknown, Self::Count)
    }

    /// A string, or [`Self::Empty`] if it is empty.
    #[must_use]
    pub fn text_or_empty(text: &str) -> Self {
        if text.is_empty() { Self::Empty } else { text.into() }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<u64> for Value {
    fn from(count: u64) -> Self {
        Self::Count(count)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<ObjectId> for Value {
    fn from(id: ObjectId) -> Self {
        Self::Object(id)
    }
}

impl From<Stored> for Value {
    fn from(stored: Stored) -> Self {
        Self::Stored(stored)
    }
}

/// A named value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Field {
    /// Name of the field, in snake case. These names mean the same in all protocols: `waiting`, `held`,
    /// `lag`, `lag_trend`, `records`, `partitions`, `members`, `sent_per_second`, `address`, `user`,
    /// `client_name`, `node`.
    pub key: String,
    /// Its value.
    pub value: Value,
}

impl Field {
    /// Names a value.
    #[must_use]
    pub fn new(key: impl Into<String>, value: impl Into<Value>) -> Self {
        Self { key: key.into(), value: value.into() }
    }

    /// The value that has `key` in a row.
    #[must_use]
    pub fn find<'a>(fields: &'a [Self], key: &str) -> Option<&'a Value> {
        fields.iter().find(|field| field.key == key).map(|field| &field.value)
    }

    /// The key as a column heading: `Lag trend` for `lag_trend`.
    #[must_use]
    pub fn heading(&self) -> String {
        let mut heading = self.key.replace('_', " ");
        if let Some(first) = heading.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        heading
    }
}
