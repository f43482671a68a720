//! Human-readable formatting of names, numbers and times.

use std::time::{Duration, SystemTime};

use maud::{Html, Output, ToHtml, html};
pub use phalanx_client::unix_ms;
pub use phalanx_formats::escape::{escape, is_hidden};
pub use phalanx_formats::format::{listed, messages, millis, thousands};

/// What stands in a cell that has no value.
pub const NO_VALUE: &str = "–";
/// What stands for a value that could not be read.
pub const UNKNOWN: &str = "unknown";

/// Text that a user wrote. Control and direction characters are shown as escapes: they could hide a part of a
/// name, or make it look like another.
pub struct Visible<'a>(pub &'a str);

impl ToHtml for Visible<'_> {
    fn append_html_to(&self, output: &mut Output) {
        output.push(escape(self.0.as_bytes(), false));
    }
}

/// Whether a template has produced nothing.
pub fn is_blank(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}

/// The beginning of what a user wrote, on one line.
pub fn excerpt(bytes: &[u8], chars_max: usize) -> String {
    // A character has at most four bytes.
    let text = escape(&bytes[..bytes.len().min((chars_max + 1) * 4)], false);
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// `1 queue`, `1,204 queues`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(count), if count == 1 { "" } else { "s" })
}

/// `1 message waits`, `2 messages wait`.
pub fn messages_wait(count: u64) -> String {
    format!("{} wait{}", messages(count), if count == 1 { "s" } else { "" })
}

/// A number of events a second: `0`, `0.4`, `1,962`.
pub fn rate(per_second: f64) -> String {
    if (0.05..9.95).contains(&per_second) {
        format!("{per_second:.1}")
    } else {
        thousands(per_second.round() as u64)
    }
}

pub fn percent(share: f64) -> String {
    format!("{:.0}\u{a0}%", (share * 100.0).floor())
}

/// `68 B`, `1.5 KiB`, `61 GiB`.
pub fn size(bytes: u64) -> String {
    let units = [(1_u64 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) if bytes / unit < 10 => format!("{:.1}\u{a0}{name}", bytes as f64 / unit as f64),
        Some((unit, name)) => format!("{}\u{a0}{name}", bytes / unit),
        None => format!("{bytes}\u{a0}B"),
    }
}

/// A duration at a glance: `1.8 ms`, `0.4 s`, `31 s`, `14 min`, `2 h 50 min`, `5 d 1 h`.
pub fn span(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let text = match millis(duration) {
        0..10 => format!("{:.1} ms", duration.as_secs_f64() * 1e3),
        ms @ 10..100 => format!("{ms} ms"),
        100..9_950 => format!("{:.1} s", duration.as_secs_f64()),
        9_950..120_000 => format!("{} s", seconds.max(10)),
        120_000..3_600_000 => format!("{} min", seconds / 60),
        3_600_000..86_400_000 => format!("{} h {} min", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3_600),
    };
    text.replace(' ', "\u{a0}")
}

pub fn span_or_none(duration: Option<Duration>) -> String {
    duration.map_or_else(|| NO_VALUE.to_owned(), span)
}

pub fn since(then: SystemTime, now: SystemTime) -> Duration {
    now.duration_since(then).unwrap_or_default()
}

/// `2026-12-25T03:12:07Z`. Times that a user chose may be beyond what that form can say.
pub fn rfc3339(time: SystemTime) -> String {
    const LAST_SECOND: u64 = 253_402_300_799;
    let seconds = (unix_ms(time) / 1_000).min(LAST_SECOND);
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

/// A time in UTC, which the script of the page turns into the reader's.
pub fn time(at: SystemTime) -> Html {
    let text = rfc3339(at);
    html! { time datetime=(text) { (text[..19].replace('T', " ")) " UTC" } }
}

/// A time in UTC without seconds, which the page's script converts to the reader's time zone.
pub fn minute(at: SystemTime) -> Html {
    let text = rfc3339(at);
    html! { time.minute datetime=(text) { (text[..16].replace('T', " ")) " UTC" } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_could_hide_or_turn_text_is_shown_as_an_escape() {
        assert_eq!(escape("a\0b\u{202e}c\nü".as_bytes(), false), r"a\u{0}b\u{202e}c\nü");
        assert_eq!(escape(b"one\n\xfftwo", true), "one\n\\xfftwo");
    }

    #[test]
    fn an_excerpt_ends_between_characters() {
        assert_eq!(excerpt("äöü€€€".as_bytes(), 4), "äöü€…");
        assert_eq!(excerpt(b"short", 5), "short");
    }

    #[test]
    fn a_time_beyond_the_calendar_does_not_break_the_page() {
        let far = SystemTime::UNIX_EPOCH + Duration::from_millis(u64::MAX);
        assert_eq!(rfc3339(far), "9999-12-31T23:59:59Z");
    }
}
