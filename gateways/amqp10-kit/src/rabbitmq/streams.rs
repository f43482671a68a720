//! What a consumer of a stream asks for, in either version of AMQP.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use phalanx_client::unix_ms;
use phalanx_gateway::log_reader::Start;

/// The header or annotation with a delivery's offset, and the argument with a consumer's first one.
pub const OFFSET: &str = "x-stream-offset";
/// Where a consumer begins that does not say so.
pub const NEXT: Start = Start::Offset(u64::MAX);

const DAY_SECS: u64 = 86_400;

pub struct StreamRequest {
    pub start: Start,
    /// The wanted values of `x-stream-filter-value`. `None` selects all messages.
    pub values: Option<HashSet<String>>,
    /// Whether messages without such a value pass the filter.
    pub matches_unfiltered: bool,
}

/// Reads `first`, `last`, `next`, or an age such as `1h`.
pub fn parse_start(text: &str) -> Option<Start> {
    match text {
        "first" => Some(Start::Offset(0)),
        "last" => Some(Start::Last),
        "next" => Some(NEXT),
        age => {
            let age_ms = u64::try_from(parse_age(age)?.as_millis()).unwrap_or(u64::MAX);
            Some(Start::Time(unix_ms(SystemTime::now()).saturating_sub(age_ms)))
        }
    }
}

/// Reads a positive number with one of RabbitMQ's units: `Y`, `M`, `D`, `h`, `m` or `s`.
pub fn parse_age(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
    let unit_secs = match unit {
        "Y" => 365 * DAY_SECS,
        "M" => 30 * DAY_SECS,
        "D" => DAY_SECS,
        "h" => 3_600,
        "m" => 60,
        "s" => 1,
        _ => return None,
    };
    let count = digits.parse::<u64>().ok().filter(|count| *count > 0)?;
    Some(Duration::from_secs(count.saturating_mul(unit_secs)))
}
