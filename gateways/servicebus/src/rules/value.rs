//! The values of parameters and correlation filters, and the constants that they become.

use std::time::Duration;

use chrono::{DateTime, NaiveDate, NaiveDateTime, SecondsFormat, Utc};
use phalanx_amqp10_wire::{Described, Value};
use phalanx_gateway::quote::filter_string;
use phalanx_gateway_amqp10_kit::sql::{DIGITS_MAX, fraction};
use serde::{Deserialize, Serialize};

use crate::entity::duration;

const VALUE_BYTES_MAX: usize = 4_096;

/// .NET counts in ticks of 100 ns, from the year 1.
const TICKS_PER_MS: i64 = 10_000;
const TICKS_PER_SECOND: i64 = 1_000 * TICKS_PER_MS;
const TICKS_BEFORE_1970: i64 = 621_355_968_000_000_000;
const TIMESPAN: &str = "com.microsoft:timespan";

/// A value in its XML form, so that it reads back as it was written. This is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TypedValue {
    /// A type of XML Schema or of .NET's serializer, or `null`.
    pub(super) type_name: String,
    pub(super) text: String,
}

/// A time without a zone is UTC.
fn parse_time(text: &str) -> Option<DateTime<Utc>> {
    let midnight = || text.parse::<NaiveDate>().ok().map(NaiveDateTime::from);
    let naive = || text.replacen(' ', "T", 1).parse().ok().or_else(midnight);
    text.parse().ok().or_else(|| Some(naive()?.and_utc()))
}

/// Like `PT2M`, or like `1.00:02:00` as .NET prints it.
fn parse_ticks(text: &str) -> Option<i64> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    Some(sign * i64::try_from(duration::parse(text)?.as_nanos() / 100).unwrap_or(i64::MAX))
}

fn milliseconds(ticks: i64) -> String {
    let sign = if ticks < 0 { "-" } else { "" };
    format!("{sign}{}.{:04}", (ticks / TICKS_PER_MS).abs(), (ticks % TICKS_PER_MS).abs())
}

/// The constant for a time, to the tick.
fn timestamp(time: DateTime<Utc>) -> Option<String> {
    let ms = time.timestamp_millis();
    let number = match i64::from(time.timestamp_subsec_nanos() / 100) % TICKS_PER_MS {
        0 => ms.to_string(),
        ticks => milliseconds(ms.checked_mul(TICKS_PER_MS)?.checked_add(ticks)?),
    };
    Some(format!("timestamp({number})"))
}

/// The constant for a decimal, with the digits that a double would lose.
fn decimal(text: &str) -> Option<String> {
    let (whole, places) = text.split_once('.').unwrap_or((text, "0"));
    let parts = [whole.strip_prefix('-').unwrap_or(whole), places];
    let is_plain =
        parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()));
    let fits = parts[0].trim_start_matches('0').len() + places.len() <= DIGITS_MAX;
    if is_plain && fits { Some(format!("{whole}.{places}")) } else { fraction(text) }
}

fn ticks_as_duration(ticks: u64) -> Duration {
    Duration::from_nanos(ticks) * 100
}

pub(super) fn time_text(ms: i64) -> Option<String> {
    Some(DateTime::from_timestamp_millis(ms)?.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

fn uuid_text(bytes: [u8; 16]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

impl TypedValue {
    pub(super) fn new(type_name: &str, text: impl ToString) -> Self {
        Self { type_name: type_name.to_owned(), text: text.to_string() }
    }

    /// Integers become `int` or `long`, since the SDKs read no others in XML.
    pub(super) fn from_amqp(value: &Value) -> Option<Self> {
        Some(match value {
            Value::Null => Self::new("null", ""),
            Value::Bool(value) => Self::new("boolean", value),
            Value::Float(number) => Self::new("float", number),
            Value::Double(number) => Self::new("double", number),
            Value::Long(number) => Self::new("long", number),
            Value::Ulong(number) if i64::try_from(*number).is_err() => Self::new("unsignedLong", number),
            Value::Char(character) => Self::new("char", u32::from(*character)),
            Value::Timestamp(ms) => Self::new("dateTime", time_text(*ms)?),
            Value::Uuid(bytes) => Self::new("guid", uuid_text(*bytes)),
            Value::String(_) | Value::Symbol(_) => Self::new("string", value.as_str()?),
            Value::Described(described) => Self::from_described(described)?,
            _ => {
                let number = value.as_i64()?;
                Self::new(if i32::try_from(number).is_ok() { "int" } else { "long" }, number)
            }
        })
    }

    fn from_described(Described { descriptor, value }: &Described) -> Option<Self> {
        match descriptor.as_str()? {
            "com.microsoft:uri" => Some(Self::new("anyURI", value.as_str()?)),
            "com.microsoft:datetime-offset" => {
                let ticks = value.as_i64()?.checked_sub(TICKS_BEFORE_1970)?;
                let nanoseconds = ticks.rem_euclid(TICKS_PER_SECOND) as u32 * 100;
                let time = DateTime::from_timestamp(ticks.div_euclid(TICKS_PER_SECOND), nanoseconds)?;
                Some(Self::new("dateTime", time.to_rfc3339_opts(SecondsFormat::AutoSi, true)))
            }
            TIMESPAN => {
                let ticks = value.as_i64()?;
                let sign = if ticks < 0 { "-" } else { "" };
                let length = duration::text(ticks_as_duration(ticks.unsigned_abs()));
                Some(Self::new("duration", format!("{sign}{length}")))
            }
            _ => None,
        }
    }

    /// `None` if the text is not of its type.
    pub(super) fn to_amqp(&self) -> Option<Value> {
        let text = self.text.trim();
        Some(match self.type_name.as_str() {
            "null" => Value::Null,
            "string" | "anyURI" => self.text.as_str().into(),
            "boolean" if matches!(text, "0" | "1") => Value::Bool(text == "1"),
            "boolean" => Value::Bool(text.to_ascii_lowercase().parse().ok()?),
            // The Python SDK calls every negative number an int.
            "int" | "short" | "byte" | "unsignedShort" | "unsignedByte" => {
                text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::Long)).ok()?
            }
            "long" | "integer" | "unsignedInt" => Value::Long(text.parse().ok()?),
            "unsignedLong" => Value::Ulong(text.parse().ok()?),
            "float" => Value::Float(text.parse().ok()?),
            "double" | "decimal" => Value::Double(text.parse().ok()?),
            "char" => Value::Char(char::from_u32(text.parse().ok()?)?),
            "guid" => Value::Uuid(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes()),
            "dateTime" => Value::Timestamp(parse_time(text)?.timestamp_millis()),
            "duration" => {
                let value = Value::Long(parse_ticks(text)?);
                Value::Described(Box::new(Described { descriptor: Value::symbol(TIMESPAN), value }))
            }
            _ => return None,
        })
    }

    /// The value in the language of filters.
    pub(super) fn constant(&self) -> Result<String, String> {
        if self.text.len() > VALUE_BYTES_MAX {
            return Err(format!("a value has at most {VALUE_BYTES_MAX} bytes"));
        }
        let constant = self.to_amqp().and_then(|value| match value {
            Value::Null => Some("null".to_owned()),
            Value::Bool(value) => Some(value.to_string()),
            Value::String(text) => Some(filter_string(&text)),
            Value::Char(character) => Some(filter_string(&character.to_string())),
            Value::Uuid(bytes) => Some(filter_string(&uuid_text(bytes))),
            Value::Double(_) if self.type_name == "decimal" => decimal(self.text.trim()),
            Value::Float(_) | Value::Double(_) => fraction(self.text.trim()),
            Value::Ulong(number) => Some(number.to_string()),
            Value::Timestamp(_) => timestamp(parse_time(self.text.trim())?),
            Value::Described(ticks) => Some(format!("timespan({})", milliseconds(ticks.value.as_i64()?))),
            integer => Some(integer.as_i64()?.to_string()),
        });
        constant.ok_or_else(|| {
            format!("rules cannot use '{}' as a value of the type {}", self.text, self.type_name)
        })
    }
}
