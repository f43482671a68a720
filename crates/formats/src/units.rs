//! Durations and sizes in files.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

use crate::format::millis;
use crate::parse;

/// A duration in ms. In a file: `"30s"`, or a number of seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationArg(pub u64);

impl From<Duration> for DurationArg {
    fn from(span: Duration) -> Self {
        Self(millis(span))
    }
}

/// A number of bytes. In a file: `"64KiB"`, or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeArg(pub u64);

#[derive(Deserialize)]
#[serde(untagged, expecting = "a number or a string such as \"30s\" or \"64KiB\"")]
enum UnitValue {
    Number(u64),
    Fraction(f64),
    Text(String),
}

impl UnitValue {
    fn text(self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            // Keep the decimal point, so that a size of `1.000` is rejected just as it is in a string.
            Self::Fraction(number) => format!("{number:?}"),
            Self::Text(text) => text,
        }
    }
}

impl<'de> Deserialize<'de> for DurationArg {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = UnitValue::deserialize(from)?.text();
        parse::duration_ms(&text).map(Self).map_err(serde::de::Error::custom)
    }
}

impl std::fmt::Display for DurationArg {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let whole = units.into_iter().find(|(unit, _)| self.0 > 0 && self.0.is_multiple_of(*unit));
        let (unit, name) = whole.unwrap_or((1, "ms"));
        write!(f, "{}{name}", self.0 / unit)
    }
}

impl<'de> Deserialize<'de> for SizeArg {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = UnitValue::deserialize(from)?.text();
        parse::bytes(&text).map(Self).map_err(serde::de::Error::custom)
    }
}

impl serde::Serialize for SizeArg {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl std::fmt::Display for SizeArg {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let units = [(1_u64 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        let whole = units.into_iter().find(|(unit, _)| self.0 > 0 && self.0.is_multiple_of(*unit));
        let (unit, name) = whole.unwrap_or((1, ""));
        write!(f, "{}{name}", self.0 / unit)
    }
}

/// Reads a duration as whole seconds, for `#[serde(deserialize_with)]`.
pub fn optional_seconds<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let value = Option::<UnitValue>::deserialize(from)?;
    value.map(|value| parse::duration_s(&value.text())).transpose().map_err(serde::de::Error::custom)
}
