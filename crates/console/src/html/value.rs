//! Human-readable formatting of the values in gateways' objects.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_gateway::objects::{Field, Object, ObjectId, Severity, Value};

use super::chart::sparkline_with_gaps;
use super::text::{NO_VALUE, UNKNOWN, Visible, escape, excerpt, rate, size, span, thousands, time};
use super::widgets::{Tone, state};
use crate::objects::{object_link, stored_link};

/// Characters of a text in a table. The page of the object has all.
const CELL_CHARS_MAX: usize = 200;

/// A value in a row. `namespace` is that of its object.
pub fn cell(namespace: &str, value: &Value) -> Html {
    html! {
        @match value {
            Value::Rate(per_second) if per_second.is_finite() => (rate(*per_second)),
            Value::Unknown | Value::Rate(_) => span.quiet { (UNKNOWN) },
            Value::Empty => span.quiet { (NO_VALUE) },
            Value::Text(text) => bdi { (excerpt(text.as_bytes(), CELL_CHARS_MAX)) },
            Value::Count(count) => (thousands(*count)),
            Value::Bytes(bytes) => (size(*bytes)),
            Value::Duration(ms) => (duration(*ms)),
            Value::Time(ms) => (time(SystemTime::UNIX_EPOCH + Duration::from_millis(*ms))),
            Value::Flag(is_set) => (if *is_set { "yes" } else { "no" }),
            Value::Trend(samples) => (sparkline_with_gaps(samples)),
            Value::Data(bytes) => span.name { (excerpt(bytes, CELL_CHARS_MAX)) },
            Value::Object(id) => (object_name(id)),
            Value::Stored(stored) => {
                a.name href=(stored_link(namespace, stored)) { (Visible(stored.name())) }
            }
        }
    }
}

/// A value with all its text.
pub fn whole(namespace: &str, value: &Value) -> Html {
    html! {
        @match value {
            Value::Text(text) if text.contains('\n') => pre tabindex="0" { (escape(text.as_bytes(), true)) },
            Value::Text(text) => bdi { (Visible(text)) },
            Value::Data(bytes) => pre tabindex="0" { (escape(bytes, true)) },
            _ => (cell(namespace, value)),
        }
    }
}

/// The name of an object, which leads to its page.
pub fn object_name(id: &ObjectId) -> Html {
    html! { a.name href=(object_link(id)) { (Visible(shown_name(id))) } }
}

/// Some protocols allow an empty name, on which nobody could click.
pub fn shown_name(id: &ObjectId) -> &str {
    if id.name.is_empty() { "(no name)" } else { &id.name }
}

pub fn heading(field: &Field) -> String {
    escape(field.heading().replace(" per second", "/s").as_bytes(), false)
}

/// The size of a value that is an amount. Such columns are aligned right, and rows can be ordered by them.
pub fn amount(value: &Value) -> Option<f64> {
    match value {
        Value::Count(number) | Value::Bytes(number) | Value::Duration(number) => Some(*number as f64),
        Value::Rate(per_second) => Some(*per_second).filter(|rate| rate.is_finite()),
        _ => None,
    }
}

pub fn tone(harm: Severity) -> Tone {
    if harm == Severity::Idle { Tone::Warning } else { Tone::Bad }
}

/// Whether an idle consumer group has no lag, because its backlog was removed before the group had read it.
pub fn has_no_lag(object: &Object) -> bool {
    object.field("lag") == Some(&Value::Count(0))
}

pub fn harm_state(object: &Object, harm: Severity) -> Html {
    let word = match harm {
        _ if object.trouble.as_ref().is_some_and(|trouble| trouble.is_of_setting) => "unmet setting",
        Severity::Idle if has_no_lag(object) => "missed records",
        Severity::Idle => "backlog",
        Severity::Stalled => "stalled",
        Severity::GrowingLag => "falling behind",
    };
    state(tone(harm), word)
}

/// Settings are round, and must be shown exactly. Ages are not, and are read at a glance.
fn duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    match units.into_iter().find(|(unit, _)| ms.is_multiple_of(*unit) && (ms > 0 || *unit == 1_000)) {
        Some((unit, name)) => format!("{}\u{a0}{name}", thousands(ms / unit)),
        None => span(Duration::from_millis(ms)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unmet_setting_is_no_backlog() {
        let trouble = phalanx_gateway::objects::Problem::of_setting("asks for federation");
        let policy = Object::new(ObjectId::new("amqp", "policy", "default", "p")).with_trouble(trouble);
        assert!(harm_state(&policy, Severity::Idle).into_string().contains("unmet setting"));
    }

    #[test]
    fn a_group_without_lag_has_no_backlog() {
        for (lag, word) in [(0, "missed records"), (490, "backlog")] {
            let id = ObjectId::new("kafka", "consumer-group", "default", "stats");
            let group = Object::new(id).with_field("lag", Value::Count(lag));
            assert!(harm_state(&group, Severity::Idle).into_string().contains(word));
        }
    }
}
