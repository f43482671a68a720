//! Durations as XML Schema writes them (`PT1M`), to the millisecond.

use std::time::Duration;

/// `TimeSpan.MaxValue` of .NET.
pub(crate) const NEVER_TEXT: &str = "P10675199DT2H48M5.4775807S";
/// The SDKs round [`NEVER_TEXT`] in several ways, so all from its last day on means never.
pub(crate) const NEVER: Duration = Duration::from_secs(10_675_199 * DAY_S);
const DAY_S: u64 = 86_400;
/// Years and months are as long as .NET takes them.
const DATE_UNITS_S: &[(char, u64)] = &[('Y', 365 * DAY_S), ('M', 30 * DAY_S), ('W', 7 * DAY_S), ('D', DAY_S)];
const TIME_UNITS_S: &[(char, u64)] = &[('H', 3_600), ('M', 60), ('S', 1)];

/// Parses a duration. Also accepts `[D.]HH:MM:SS`, which .NET writes into JSON.
pub(crate) fn parse(text: &str) -> Option<Duration> {
    if let [hours, minutes, seconds] = text.splitn(4, ':').collect::<Vec<_>>()[..] {
        let (days, hours) = hours.split_once('.').unwrap_or(("0", hours));
        return parse(&format!("P{days}DT{hours}H{minutes}M{seconds}S"));
    }
    let text = text.to_ascii_uppercase();
    let rest = text.strip_prefix('P').filter(|rest| !matches!(*rest, "" | "T"))?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let seconds = sum_seconds(date, DATE_UNITS_S)? + sum_seconds(time, TIME_UNITS_S)?;
    Some(Duration::from_millis((seconds * 1000.0).round() as u64))
}

pub(crate) fn text(duration: Duration) -> String {
    let part = |count: u64, unit: char| if count == 0 { String::new() } else { format!("{count}{unit}") };
    let seconds = duration.as_secs();
    let date = part(seconds / DAY_S, 'D');
    let mut time = part(seconds % DAY_S / 3_600, 'H') + &part(seconds % 3_600 / 60, 'M');
    let rest_ms = duration.as_millis() % 60_000;
    if rest_ms > 0 || seconds == 0 {
        time += &format!("{}S", rest_ms as f64 / 1000.0);
    }
    if time.is_empty() { format!("P{date}") } else { format!("P{date}T{time}") }
}

fn sum_seconds(mut text: &str, units: &[(char, u64)]) -> Option<f64> {
    let mut sum = 0.0;
    for &(unit, unit_seconds) in units {
        let Some((number, rest)) = text.split_once(unit) else { continue };
        if !number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            return None;
        }
        sum += number.parse::<f64>().ok()? * unit_seconds as f64;
        text = rest;
    }
    text.is_empty().then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_back_in_the_form_that_azure_gives_them() {
        for (given, expected) in [
            ("PT60S", "PT1M"),
            ("pt10m1.25s", "PT10M1.25S"),
            ("P0Y1M1W0DT0H0M0S", "P37D"),
            ("PT25H", "P1DT1H"),
            ("P0D", "PT0S"),
            ("14.00:05:00", "P14DT5M"),
        ] {
            assert_eq!(text(parse(given).unwrap()), expected);
        }
        assert!(parse(NEVER_TEXT).unwrap() >= NEVER);
        assert!(parse(&format!("P{}D", "9".repeat(400))).unwrap() >= NEVER);
    }

    #[test]
    fn what_is_no_duration_is_not_guessed() {
        for given in ["", "60", "P", "PT", "-PT1S", "PT-1S", "PT1", "P1H", "PT1S1M", "PT1E9S", "1:30", "::"] {
            assert_eq!(parse(given), None, "{given}");
        }
    }
}
