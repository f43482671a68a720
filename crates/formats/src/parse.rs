//! Parsers for values on the command line and in files.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use humantime::DurationError;
use phalanx_client::Place;

use crate::backoff::BackoffArg;

/// Maximum length of one number in a duration of several parts, in characters.
const PART_CHARS_MAX: usize = 9;

thread_local! {
    /// Collects warnings inside [`with_warnings`]. It is thread-local because clap and serde pass no context
    /// to parsers.
    static WARNINGS: RefCell<Option<BTreeSet<String>>> = const { RefCell::new(None) };
}

/// Runs `read` while accepting the ambiguous spellings that existing scripts may use. Returns a warning for
/// each, which the caller must show. Outside this function they are errors.
pub fn with_warnings<T>(read: impl FnOnce() -> T) -> (T, BTreeSet<String>) {
    let outer = WARNINGS.replace(Some(BTreeSet::new()));
    let value = read();
    (value, WARNINGS.replace(outer).unwrap_or_default())
}

/// Reads `NAME=VALUE`.
pub fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

/// Reads `250ms`, `30s`, `5 min`, `1h 30m`, `1.5h` or `7 days` as milliseconds; a bare number is seconds.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    check_capital_m(text)?;
    // Lower case first: to humantime, `5M` would be five months.
    let mut text = text.trim().to_lowercase();
    if number_and_unit(&text).1.is_empty() {
        text.push('s');
    }
    // humantime panics if the parts add up to exactly what a `Duration` cannot hold.
    let numbers: Vec<&str> = text.split(char::is_alphabetic).filter(|number| !number.is_empty()).collect();
    if numbers.len() > 1 && numbers.iter().any(|number| number.len() > PART_CHARS_MAX) {
        return Err("too long".to_owned());
    }
    let span = humantime::parse_duration(&text).map_err(|error| match error {
        DurationError::UnknownUnit { unit, .. } => format!("unknown unit {unit:?}: use ms, s, m, h or d"),
        DurationError::NumberOverflow => "too long".to_owned(),
        _ => "expected a number such as 30s".to_owned(),
    })?;
    if !span.subsec_nanos().is_multiple_of(1_000_000) {
        return Err("expected whole milliseconds".to_owned());
    }
    u64::try_from(span.as_millis()).map_err(|_| "too long".to_owned())
}

/// Reads a duration like [`duration_ms`], as whole seconds.
pub fn duration_s(text: &str) -> Result<u64, String> {
    let ms = duration_ms(text)?;
    if ms.is_multiple_of(1_000) { Ok(ms / 1_000) } else { Err("expected whole seconds".to_owned()) }
}

/// Reads a whole number whose thousands may be separated: `10000`, `10,000`, `10_000` or `10 000`.
pub fn count(text: &str) -> Result<u64, String> {
    let expected = || "expected a whole number such as 10,000".to_owned();
    let mut groups = text.trim().split([',', '_', ' ', '\u{a0}', '\u{202f}']);
    let mut digits = groups.next().unwrap_or_default().to_owned();
    for group in groups {
        // `1,5` is one and a half in many countries, and must not become 15.
        if group.len() != 3 {
            return Err(expected());
        }
        digits.push_str(group);
    }
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(expected());
    }
    digits.parse().map_err(|_| "too large".to_owned())
}

/// Reads `1048576`, `64KiB`, `1.5 GiB`, `512Mi` or `10mb` as bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    let (number, unit) = number_and_unit(text.trim());
    let factor: u64 = match unit.to_lowercase().as_str() {
        "" | "b" | "bytes" => 1,
        "kib" | "ki" => 1 << 10,
        "mib" | "mi" => 1 << 20,
        "gib" | "gi" => 1 << 30,
        "tib" | "ti" => 1 << 40,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "m" | "g" | "t" => {
            let prefix = unit.to_uppercase();
            return Err(format!("the unit {unit:?} is ambiguous: write {prefix}iB or {prefix}B"));
        }
        _ => return Err(format!("unknown unit {unit:?}: use KiB, MiB, GiB, KB, MB or GB")),
    };
    let expected = || "expected a number such as 64KiB".to_owned();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let share: f64 = format!("0.{}", fraction.trim_end()).parse().map_err(|_| expected())?;
    // `1.000` is a thousand in many countries, and must not become one byte.
    if factor == 1 && number.contains('.') {
        return Err(expected());
    }
    let whole = count(whole).map_err(|_| expected())?.checked_mul(factor);
    whole
        .and_then(|whole| whole.checked_add((share * factor as f64) as u64))
        .ok_or_else(|| "too large".to_owned())
}

/// Reads a size like [`bytes`], which may end with `/s`.
pub fn bytes_per_second(text: &str) -> Result<u64, String> {
    bytes(text.trim().strip_suffix("/s").unwrap_or(text))
}

/// Reads a position in a topic's log: `earliest`, `latest`, a sequence, how long ago, `unix:SECONDS` or
/// `mark:NAME`.
pub fn place(text: &str) -> Result<Place, String> {
    let expected = || {
        "expected earliest, latest, a sequence, how long ago (such as 15m), unix:SECONDS or mark:NAME"
            .to_owned()
    };
    if let Some(name) = text.strip_prefix("mark:").filter(|name| !name.is_empty()) {
        return Ok(Place::Mark(name.to_owned()));
    }
    if let Some(seconds) = text.strip_prefix("unix:") {
        return unix_time(seconds).map(Place::Time);
    }
    match text {
        "earliest" => Ok(Place::Earliest),
        "latest" => Ok(Place::Latest),
        _ => match count(text).or_else(|_| text.parse()) {
            Ok(sequence) => Ok(Place::Sequence(sequence)),
            // `1.204` may be meant as a sequence, and must not become 1.2 seconds ago.
            Err(_) if number_and_unit(text).1.is_empty() => Err(expected()),
            Err(_) => {
                let ago = duration_ms(text).map_err(|_| expected())?;
                let time = SystemTime::now().checked_sub(Duration::from_millis(ago));
                Ok(Place::Time(time.unwrap_or(SystemTime::UNIX_EPOCH)))
            }
        },
    }
}

/// Reads how long ago, such as `15m`, or `unix:SECONDS`, as milliseconds since 1970.
pub fn past_time_ms(text: &str) -> Result<u64, String> {
    let Ok(Place::Time(time)) = place(text) else {
        return Err("expected how long ago (such as 15m), or unix:SECONDS".to_owned());
    };
    Ok(time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64))
}

/// Reads a back-off, or `none`.
pub fn backoff(text: &str) -> Result<Option<BackoffArg>, String> {
    if text.eq_ignore_ascii_case("none") { Ok(None) } else { text.parse().map(Some) }
}

/// Reads seconds since 1970.
pub fn unix_time(text: &str) -> Result<SystemTime, String> {
    let seconds = text.parse().map_err(|_| "expected seconds since 1970".to_owned())?;
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
    time.ok_or_else(|| "too far in the future".to_owned())
}

/// `M` means months to systemd and Grafana. Only after hours or before seconds is it clearly minutes.
fn check_capital_m(text: &str) -> Result<(), String> {
    let units: Vec<&str> = text.split(|c: char| !c.is_alphabetic()).filter(|unit| !unit.is_empty()).collect();
    let Some(index) = units.iter().position(|unit| *unit == "M") else { return Ok(()) };
    let follows_hours = units[..index].last().is_some_and(|unit| unit.starts_with(['h', 'H']));
    let precedes_seconds = units.get(index + 1).is_some_and(|unit| unit.starts_with(['s', 'S']));
    if follows_hours || precedes_seconds {
        return Ok(());
    }
    let advice = "write m for minutes, or 30d for a month";
    WARNINGS.with_borrow_mut(|warnings| {
        let warnings = warnings.as_mut().ok_or_else(|| format!("the unit \"M\" is ambiguous: {advice}"))?;
        warnings.insert(format!("the M in {text:?} is read as minutes, not months: {advice}"));
        Ok(())
    })
}

fn number_and_unit(text: &str) -> (&str, &str) {
    text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_their_units() {
        assert_eq!(duration_ms("250ms"), Ok(250));
        assert_eq!(duration_ms("30s"), Ok(30_000));
        assert_eq!(duration_ms("30"), Ok(30_000));
        assert_eq!(duration_ms("12h"), Ok(43_200_000));
        assert!(duration_ms("5 parsecs").is_err());
        assert!(duration_ms("").is_err());
        assert!(duration_ms("99999999999999999999d").is_err());
    }

    #[test]
    fn sizes_read_their_units() {
        assert_eq!(bytes("1048576"), Ok(1 << 20));
        assert_eq!(bytes("8GiB"), Ok(8 << 30));
        assert_eq!(bytes("10 MB"), Ok(10_000_000));
        assert!(bytes("10 megs").is_err());
        assert!(bytes("20000000TiB").is_err());
    }

    #[test]
    fn places_are_told_apart() {
        assert_eq!(place("earliest"), Ok(Place::Earliest));
        assert_eq!(place("latest"), Ok(Place::Latest));
        assert_eq!(place("17"), Ok(Place::Sequence(17)));
        assert_eq!(place("mark:a"), Ok(Place::Mark("a".to_owned())));
        let second = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        assert_eq!(place("unix:1"), Ok(Place::Time(second)));
        let Ok(Place::Time(time)) = place("15m") else { panic!("it is how long ago") };
        let ago = SystemTime::now().duration_since(time).unwrap();
        assert!(ago >= Duration::from_secs(15 * 60) && ago < Duration::from_secs(16 * 60));
        for wrong in ["", "mark:", "unix:x", "yesterday", "5 parsecs"] {
            assert!(place(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn headers_need_a_name() {
        assert_eq!(header("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(header("=b").is_err());
        assert!(header("a").is_err());
    }

    #[test]
    fn values_are_read_as_people_write_them() {
        for text in ["90m", " 90 Min ", "1h30m", "1H30M", "1 hour 30 minutes", "1.5h", "5400"] {
            assert_eq!(duration_ms(text), Ok(5_400_000), "{text}");
        }
        for text in ["1536KiB", "1.5 mib", "1536Ki", "1,572,864", " 1572864 B "] {
            assert_eq!(bytes(text), Ok(1_572_864), "{text}");
        }
        for text in ["10000", "10,000", " 10 000 ", "10_000"] {
            assert_eq!(count(text), Ok(10_000), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_unit_is_never_read_in_silence() {
        let (value, warnings) = with_warnings(|| duration_ms("1M"));
        assert_eq!(value, Ok(60_000));
        assert_eq!(warnings.len(), 1);
        for refused in [duration_ms("1M"), duration_ms("1y 6 M"), duration_ms("1M 2h"), bytes("512M")] {
            assert!(refused.unwrap_err().contains("ambiguous"));
        }
        assert!(backoff("fixed 1M").is_err() && place("1M").is_err() && duration_s("1500ms").is_err());
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for text in ["1,5", "1.000", "-1", "", "+1"] {
            assert!(count(text).is_err() && bytes(text).is_err(), "{text}");
        }
        assert!(place("1.204").is_err() && duration_ms("18446744073709551615s1000ms").is_err());
        assert_eq!(place("10 000"), Ok(Place::Sequence(10_000)));
        assert!(bytes("1,5 GiB").is_err() && duration_ms("1,5h").is_err() && duration_ms("5us").is_err());
    }
}
