//! Parses the target and the partitions of an offset reset, as operators write them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::DateTime;
use phalanx_client::unix_ms;
use phalanx_formats::parse::{count, duration_ms, unix_time};

pub(super) const FORMS: &str = "earliest, latest, how long ago (1h), a time (2026-03-01 14:30, in UTC), \
                                an offset, or a shift (-100, +100)";
/// Maximum bytes of a target.
const TARGET_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Earliest,
    Latest,
    /// The first record with this timestamp or a later one, in milliseconds since the Unix epoch.
    Time(u64),
    Offset(u64),
    /// A number of records relative to the committed offset.
    Shift(i64),
}

/// The targets of a reset by topic, then by partition.
pub(super) type Targets = BTreeMap<String, BTreeMap<i32, Target>>;

impl Target {
    pub(super) fn parse(text: &str, now_ms: u64) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() || text.len() > TARGET_BYTES_MAX {
            return Err(format!("say where to reset to: {FORMS}"));
        }
        match text.to_lowercase().as_str() {
            "earliest" | "start" | "beginning" => return Ok(Self::Earliest),
            "latest" | "end" => return Ok(Self::Latest),
            _ => {}
        }
        if let Some(seconds) = text.strip_prefix("unix:") {
            return unix_time(seconds).map(|time| Self::Time(unix_ms(time)));
        }
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        if let Some(number) = count(unsigned).ok().and_then(|number| i64::try_from(number).ok()) {
            return Ok(match text.as_bytes()[0] {
                b'-' => Self::Shift(-number),
                b'+' => Self::Shift(number),
                _ => Self::Offset(number as u64),
            });
        }
        if let Some(time_ms) = calendar_time_ms(text) {
            return Ok(Self::Time(time_ms));
        }
        let span = unsigned.strip_suffix("ago").unwrap_or(unsigned).trim();
        match duration_ms(span) {
            // `1.204` may be meant as an offset, and must not become 1.2 seconds ago.
            Ok(ago_ms) if span.ends_with(char::is_alphabetic) && !text.starts_with('+') => {
                Ok(Self::Time(now_ms.saturating_sub(ago_ms)))
            }
            _ => Err(format!("cannot reset to {text:?}: expected {FORMS}")),
        }
    }
}

/// Parses an RFC 3339 time, in which the zone, the seconds or the whole time of day may be missing.
fn calendar_time_ms(text: &str) -> Option<u64> {
    let text = text.to_uppercase();
    let text = text.trim_end_matches("UTC").trim_end().replacen('T', " ", 1);
    let completed = ["", "Z", " 00:00Z"].map(|missing| format!("{text}{missing}"));
    let parse = |text: &String| {
        ["%F %T%.f %#z", "%F %R %#z"].iter().find_map(|format| DateTime::parse_from_str(text, format).ok())
    };
    // A two-digit year is before 1970, and so is rejected.
    u64::try_from(completed.iter().find_map(parse)?.timestamp_millis()).ok()
}

/// Parses `3`, `0, 2` or `4-7`. An empty string selects all partitions.
pub(super) fn parse_partitions(text: &str, partition_count: i32) -> Result<BTreeSet<i32>, String> {
    if text.is_empty() {
        return Ok((0..partition_count).collect());
    }
    let range = |word: &str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        let first: i32 = first.trim().parse().ok()?;
        let last: i32 = last.trim().parse().ok()?;
        (first <= last && last < partition_count).then_some((first, last))
    };
    let ranges: BTreeSet<(i32, i32)> =
        text.split(',').map(range).collect::<Option<_>>().ok_or_else(|| {
            format!(
                "the topic has the partitions 0 to {}: name some, separated by commas",
                partition_count - 1
            )
        })?;
    let mut partitions = BTreeSet::new();
    for (first, last) in ranges {
        let next = partitions.last().map_or(0, |highest| highest + 1);
        partitions.extend(first.max(next)..=last);
    }
    Ok(partitions)
}

/// Parses exact offsets, such as `clicks:0=17,1=20 orders:0=3`.
pub(super) fn parse_offsets(text: &str) -> Result<Targets, String> {
    let partition = |word: &str| {
        let (partition, offset) = word.split_once('=')?;
        Some((partition.parse().ok()?, Target::Offset(offset.parse().ok()?)))
    };
    let expected = || "expected offsets such as clicks:0=17,1=20 orders:0=3".to_owned();
    let mut targets = Targets::new();
    for word in text.split_whitespace() {
        let (topic, offsets) = word.split_once(':').ok_or_else(expected)?;
        let offsets: Vec<_> =
            offsets.split(',').map(partition).collect::<Option<_>>().ok_or_else(expected)?;
        targets.entry(topic.to_owned()).or_default().extend(offsets);
    }
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_read_as_people_write_it() {
        let day_ms = 86_400_000;
        let times = [
            "1h",
            "-1h",
            "60 min ago",
            "unix:86400",
            "1970-01-02",
            "1970-01-02 00:00",
            "1970-01-02 00:00:00 UTC",
            "1970-01-02T00:00:00.000",
            "1970-01-02T00:00:00Z",
            "1970-01-02T02:00+02:00",
        ];
        let others = [
            (" Earliest ", Target::Earliest),
            ("4,990", Target::Offset(4990)),
            ("-100", Target::Shift(-100)),
            ("+1", Target::Shift(1)),
        ];
        for (text, target) in times.map(|text| (text, Target::Time(day_ms))).into_iter().chain(others) {
            assert_eq!(Target::parse(text, day_ms + 3_600_000), Ok(target), "{text}");
        }
    }

    #[test]
    fn an_unclear_target_is_refused() {
        for text in
            ["", "-", "1.204", "1,5", "+1h", "5 ago", "26-03-01", "2026-02-30", "99999999999999999999"]
        {
            assert!(Target::parse(text, 0).is_err(), "{text}");
        }
    }

    #[test]
    fn partitions_are_numbers_and_ranges_within_the_topic() {
        assert_eq!(parse_partitions("5, 0-2,1-3", 6), Ok([0, 1, 2, 3, 5].into()));
        for text in ["6", "-1", "3-1", ",", "x"] {
            assert!(parse_partitions(text, 6).is_err(), "{text}");
        }
    }
}
