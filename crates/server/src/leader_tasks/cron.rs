//! Computes when a schedule fires next, from a cron expression and a time zone.
//!
//! Only the leader that proposes the next time calls this, and the result goes into the log. Other nodes must
//! not compute it again: another version may have other time zone data.

use std::str::FromStr as _;

use chrono::DateTime;
use chrono_tz::Tz;
use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule};
use phalanx_state_machine::ids::TimestampMs;

/// A parsed cron expression with its time zone.
#[derive(Debug)]
pub struct CronSchedule {
    cron: Cron,
    zone: Tz,
}

impl CronSchedule {
    /// Parses an expression of five fields (minute, hour, day, month, weekday), or of six with the second
    /// first. An empty time zone means UTC.
    ///
    /// # Errors
    /// A message for the schedule's author that says what is wrong with the expression or the time zone.
    pub fn new(cron: &str, time_zone: &str) -> Result<Self, String> {
        // Across a daylight saving change, a job at fixed hours still runs once for each of them, and an
        // hourly job runs in each hour that exists.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let parsed = parser.parse(cron).map_err(|why| format!("cron {cron:?}: {why}"))?;
        let name = if time_zone.is_empty() { "UTC" } else { time_zone };
        let zone = Tz::from_str(name)
            .map_err(|_| format!("time zone {name:?} is not known: it is a name such as Europe/Berlin"))?;
        Ok(Self { cron: parsed, zone })
    }

    /// The first time after `after_ms` at which the schedule fires, ms since the Unix epoch; `u64::MAX` if it
    /// never does.
    ///
    /// # Errors
    /// If `after_ms` is beyond the range of the calendar.
    pub fn next_after(&self, after_ms: TimestampMs) -> Result<TimestampMs, String> {
        let after = i64::try_from(after_ms).ok().and_then(DateTime::from_timestamp_millis);
        let after = after.ok_or_else(|| format!("{after_ms} ms is outside the calendar's range"))?;
        match self.cron.find_next_occurrence(&after.with_timezone(&self.zone), false) {
            Ok(next) => Ok(u64::try_from(next.timestamp_millis()).unwrap_or(u64::MAX)),
            Err(CronError::TimeSearchLimitExceeded) => Ok(u64::MAX),
            Err(why) => Err(why.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(time: &str) -> u64 {
        DateTime::parse_from_rfc3339(time).expect("a time").timestamp_millis() as u64
    }

    /// The next times, in UTC.
    fn firings(cron: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
        let calendar = CronSchedule::new(cron, zone).expect("an expression");
        let mut at = ms(after);
        let mut next = || {
            at = calendar.next_after(at).expect("there is one");
            DateTime::from_timestamp_millis(at as i64).expect("a time").to_rfc3339()
        };
        (0..count).map(|_| next()).collect()
    }

    #[test]
    fn a_time_of_day_is_that_of_the_zone_through_the_change_of_its_clocks() {
        let daily = firings("30 9 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", 3);
        assert_eq!(
            daily,
            ["2026-03-28T08:30:00+00:00", "2026-03-29T07:30:00+00:00", "2026-03-30T07:30:00+00:00"]
        );
    }

    #[test]
    fn an_hour_that_comes_twice_fires_once_and_one_that_is_left_out_fires_all_the_same() {
        let autumn = firings("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 2);
        assert_eq!(autumn, ["2026-10-25T00:30:00+00:00", "2026-10-26T01:30:00+00:00"]);
        let spring = firings("30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", 2);
        assert!(
            spring[0].starts_with("2026-03-29T01:") && spring[1] == "2026-03-30T00:30:00+00:00",
            "{spring:?}"
        );
    }

    #[test]
    fn a_job_at_several_hours_runs_once_at_each_when_clocks_change() {
        let utc = |cron, after, count| firings(cron, "Europe/Berlin", after, count);
        let autumn = utc("30 2,14 * * *", "2026-10-24T13:00:00Z", 3);
        assert_eq!(
            autumn,
            ["2026-10-25T00:30:00+00:00", "2026-10-25T13:30:00+00:00", "2026-10-26T01:30:00+00:00"]
        );
        let spring = utc("30 2,14 * * *", "2026-03-28T14:00:00Z", 3);
        assert_eq!(
            spring,
            ["2026-03-29T01:00:00+00:00", "2026-03-29T12:30:00+00:00", "2026-03-30T00:30:00+00:00"]
        );
        let range = "0 1-4 * * *";
        let autumn = utc(range, "2026-10-24T12:00:00Z", 5);
        let hours = ["24T23", "25T00", "25T02", "25T03", "26T00"];
        assert_eq!(autumn, hours.map(|hour| format!("2026-10-{hour}:00:00+00:00")));
        // The run of 2:00 is moved to 3:00, which has a run of its own. There is only one.
        let spring = utc(range, "2026-03-28T12:00:00Z", 4);
        let hours = ["29T00", "29T01", "29T02", "29T23"];
        assert_eq!(spring, hours.map(|hour| format!("2026-03-{hour}:00:00+00:00")));
    }

    #[test]
    fn a_job_of_every_hour_runs_in_each_hour_that_there_is() {
        let autumn = firings("30 * * * *", "Europe/Berlin", "2026-10-25T00:00:00Z", 3);
        assert_eq!(
            autumn,
            ["2026-10-25T00:30:00+00:00", "2026-10-25T01:30:00+00:00", "2026-10-25T02:30:00+00:00"]
        );
        let spring = firings("30 * * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", 2);
        assert_eq!(spring, ["2026-03-29T00:30:00+00:00", "2026-03-29T01:30:00+00:00"]);
    }

    #[test]
    fn what_cannot_be_understood_is_named_and_what_never_comes_never_fires() {
        assert!(CronSchedule::new("every day", "").unwrap_err().contains("every day"));
        assert!(CronSchedule::new("* * * * *", "Mars/Base").unwrap_err().contains("Mars/Base"));
        let never = CronSchedule::new("0 0 31 2 *", "").and_then(|calendar| calendar.next_after(0));
        assert_eq!(never, Ok(u64::MAX));
    }
}
