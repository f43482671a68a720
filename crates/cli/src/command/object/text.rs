//! Formats objects as human-readable text.

use std::collections::BTreeSet;

use phalanx_formats::escape::{escape, escape_line};
use phalanx_gateway::objects::{Action, Detail, Edge, Field, Object, Outcome, Table, Value};
use time::OffsetDateTime;

use crate::command::queue::stats::rate;
use crate::resources::kind_path;
use crate::terminal::output::{duration, pairs, table, thousands};

const TREND_BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Width of a trend, characters.
const TREND_WIDTH_MAX: usize = 20;

/// A table for each kind. Namespaces are shown unless all are `here`.
pub fn objects(objects: &[Object], here: Option<&str>) -> String {
    let shows_namespaces = objects.iter().any(|one| Some(one.id.namespace.as_str()) != here);
    let row = |Object { id, fields, trouble, .. }: &Object| {
        let mut row = vec![Field::new(kind_path(&id.protocol, &id.kind), id.name.as_str())];
        row.extend(shows_namespaces.then(|| Field::new("namespace", id.namespace.as_str())));
        row.extend(fields.iter().cloned());
        row.extend(trouble.iter().map(|trouble| Field::new("trouble", trouble.text.as_str())));
        row
    };
    let kinds =
        objects.chunk_by(|one, next| one.id.protocol == next.id.protocol && one.id.kind == next.id.kind);
    kinds.map(|of_kind| rows(&of_kind.iter().map(row).collect::<Vec<_>>())).collect::<Vec<_>>().join("\n\n")
}

pub(super) fn detail(detail: &Detail, children: &[Object]) -> String {
    let Object { id, aliases, parent, fields, trouble, .. } = &detail.object;
    let mut lines = vec![
        (kind_path(&id.protocol, &id.kind), id.name.clone()),
        ("namespace".to_owned(), id.namespace.clone()),
    ];
    lines.extend(trouble.iter().map(|trouble| ("trouble".to_owned(), trouble.text.clone())));
    lines.extend(fields.iter().chain(&detail.facts).map(|field| (heading(&field.key), value(&field.value))));
    let others = parent.iter().map(|parent| (parent.kind.as_str(), &parent.name));
    for (label, name) in others.chain(aliases.iter().map(|alias| ("also known as", alias))) {
        if lines.iter().all(|(_, shown)| shown != name) {
            lines.push((label.to_owned(), name.clone()));
        }
    }
    lines.extend(detail.actions.iter().map(|action| ("action".to_owned(), usage(action))));
    let lines: Vec<_> = lines.iter().map(|(label, value)| (label.as_str(), value.clone())).collect();
    let mut parts = vec![pairs(&lines)];
    parts.extend(sections(&detail.tables, &detail.edges));
    parts.extend((!children.is_empty()).then(|| objects(children, Some(&id.namespace))));
    parts.join("\n\n")
}

pub(super) fn outcome(outcome: &Outcome) -> String {
    // The edges of an outcome only illustrate its tables. As text they would be redundant.
    let edges = if outcome.tables.is_empty() { &outcome.edges[..] } else { &[] };
    let mut parts = sections(&outcome.tables, edges);
    parts.push(escape_line(&outcome.summary));
    parts.join("\n\n")
}

/// Such as `reset to=... [topic=...]`.
pub(super) fn usage(action: &Action) -> String {
    let mut words = vec![action.name.clone()];
    for input in &action.inputs {
        words.push(if input.is_required {
            format!("{}=...", input.key)
        } else {
            format!("[{}=...]", input.key)
        });
    }
    words.join(" ")
}

/// One cell. Tables escape it.
fn value(value: &Value) -> String {
    match value {
        Value::Rate(per_second) if per_second.is_finite() => rate(*per_second),
        Value::Unknown | Value::Rate(_) => "unknown".to_owned(),
        Value::Empty => "-".to_owned(),
        Value::Text(text) => text.clone(),
        Value::Count(number) | Value::Bytes(number) => thousands(*number),
        Value::Duration(ms) => duration(*ms),
        Value::Time(unix_ms) => date_and_time(*unix_ms),
        Value::Flag(flag) => if *flag { "yes" } else { "no" }.to_owned(),
        Value::Trend(samples) => trend(samples),
        Value::Data(bytes) => escape(bytes, false),
        Value::Object(id) => id.name.clone(),
        Value::Stored(stored) => stored.name().to_owned(),
    }
}

fn sections(tables: &[Table], edges: &[Edge]) -> Vec<String> {
    let mut parts = Vec::new();
    for table in tables {
        let title = escape_line(&table.title);
        parts.push(match table.omitted {
            0 if table.rows.is_empty() => format!("{title}: none"),
            0 => format!("{title}\n{}", rows(&table.rows)),
            more => format!("{title}\n{}\nand {} more", rows(&table.rows), thousands(more)),
        });
    }
    let end = |end: &Value| match end {
        Value::Object(id) => format!("{} {}", id.kind, id.name),
        other => value(other),
    };
    let row = |edge: &Edge| {
        let mut row = vec![
            Field::new("from", end(&edge.from)),
            Field::new("by", edge.label.as_str()),
            Field::new("to", end(&edge.to)),
        ];
        row.extend(edge.is_taken.map(|is_taken| Field::new("taken", is_taken)));
        row
    };
    parts.extend((!edges.is_empty()).then(|| rows(&edges.iter().map(row).collect::<Vec<_>>())));
    parts
}

fn rows(rows: &[Vec<Field>]) -> String {
    let mut seen = BTreeSet::new();
    let keys: Vec<&str> =
        rows.iter().flatten().map(|field| field.key.as_str()).filter(|key| seen.insert(*key)).collect();
    let head: Vec<String> = keys.iter().map(|key| heading(key)).collect();
    let cells = |row: &Vec<Field>| {
        keys.iter().map(|key| Field::find(row, key).map(value).unwrap_or_default()).collect()
    };
    table(&head.iter().map(String::as_str).collect::<Vec<_>>(), rows.iter().map(cells).collect())
}

fn heading(key: &str) -> String {
    escape_line(&key.replace("_per_second", "/s").replace('_', " "))
}

fn date_and_time(unix_ms: u64) -> String {
    let Ok(at) = OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000) else {
        return format!("unix:{}", unix_ms / 1_000);
    };
    format!("{}T{:02}:{:02}:{:02}Z", at.date(), at.hour(), at.minute(), at.second())
}

/// Bars from 0 to the largest sample, with blanks for what was not measured.
fn trend(samples: &[Option<u64>]) -> String {
    let samples = &samples[samples.iter().take_while(|sample| sample.is_none()).count()..];
    let top = u128::from(samples.iter().flatten().copied().max().unwrap_or(0).max(1));
    let bar = |sample: u64| {
        TREND_BARS[(u128::from(sample) * (TREND_BARS.len() as u128 - 1)).div_ceil(top) as usize]
    };
    let spans = samples.chunks(samples.len().div_ceil(TREND_WIDTH_MAX).max(1));
    spans.map(|span| span.iter().flatten().copied().max().map_or(' ', bar)).collect()
}

#[cfg(test)]
mod tests {
    use phalanx_gateway::objects::ObjectId;

    use super::*;

    #[test]
    fn what_is_unknown_never_looks_like_zero() {
        assert_eq!(value(&Value::Unknown), "unknown");
        assert_eq!(value(&Value::Rate(f64::NAN)), "unknown");
        assert_eq!(value(&Value::Trend(vec![None, Some(0), None, Some(1), Some(u64::MAX)])), "▁ ▂█");
    }

    #[test]
    fn the_text_of_clients_stays_in_its_cell() {
        let raw = "a\n\x1b[2J";
        let object = Object::new(ObjectId::new("p", "k", "n", raw)).with_field(raw, raw);
        let table = Table::new(raw).with_rows([vec![Field::new(raw, Value::Data(raw.into()))]]);
        let shown = detail(
            &Detail::new(object.clone()).with_table(table).with_edge(Edge::new(raw, raw, raw)),
            &[object],
        );
        assert!(!shown.contains('\x1b') && !shown.contains("a\n"), "{shown}");
    }
}
