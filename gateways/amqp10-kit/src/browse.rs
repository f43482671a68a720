//! Browses a queue in the order of its effective priorities. A peek goes by sequence, so there is one peek
//! for each of them.

use std::collections::BTreeSet;

use phalanx_client::headers::priority::EFFECTIVE;
use phalanx_client::{Admin, Error, Extended, Message, MessageState, Peek, QueueInfo, Trait};
use phalanx_gateway::quote::filter_name;

use crate::message::text_header;
use crate::sql::split_options;

/// The lowest effective priority.
const PRIORITY_MIN: i64 = -9;

/// A part of the effective priorities. A queue does not report its negative ones, so finding them takes a
/// pass over its messages. A browser that stops early need not pay for that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priorities {
    FromZero,
    Negative,
}

/// Which priority of a message counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ranking {
    Effective,
    /// In a queue from below feature level 11.
    AsSent,
}

/// Splits a filter into one for each priority of `part` that waits from `from_sequence` on, highest first.
/// The bands leave no gaps, so a message of any other priority in that part is in exactly one of them too.
pub async fn priority_bands(
    admin: &Admin,
    info: &Extended<QueueInfo>,
    filter: &str,
    from_sequence: u64,
    part: Priorities,
) -> Result<Vec<String>, Error> {
    let (option, filter) = split_options(filter);
    let mut base: Vec<String> =
        (!filter.is_empty()).then(|| format!("{option}({filter})")).into_iter().collect();
    let ranking = if info.declaration().is_recognised { Ranking::AsSent } else { Ranking::Effective };
    let is_negative = part == Priorities::Negative;
    let ignores_priority = info.declaration().traits.has(Trait::IgnoresPriority);
    if is_negative && (ignores_priority || ranking == Ranking::AsSent) {
        return Ok(Vec::new());
    }
    if ignores_priority {
        return Ok(vec![base.concat()]);
    }
    let header = header();
    let mut priorities = BTreeSet::new();
    if is_negative {
        base.push(format!("{header} like '% -%'"));
    } else {
        priorities.extend(info.priorities.iter().map(|waiting| i64::from(waiting.priority)));
        if ranking == Ranking::Effective {
            base.push(format!("({header} is null or {header} not like '% -%')"));
        }
    }
    // Nor does the queue report the priorities of the messages behind the first of a group.
    let mut next = (is_negative || info.groups > 0).then_some(from_sequence);
    while let Some(from_sequence) = next {
        let mut terms = base.clone();
        terms.extend(priorities.iter().copied().map(|priority| other_than(priority, ranking)));
        let peek = Peek {
            from_sequence,
            max_messages: 1,
            filter: terms.join(" and "),
            state: Some(MessageState::Ready),
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        let page = admin.peek(&info.queue.name, peek).await?;
        priorities.extend(page.messages.iter().map(|peeked| effective_priority(&peeked.message, ranking)));
        next = page.next_sequence;
    }
    if is_negative && priorities.is_empty() {
        return Ok(Vec::new());
    }
    let mut bands = Vec::new();
    let mut terms = base.clone();
    for priority in priorities.into_iter().skip(1).rev() {
        let [at_least, below] = split_at(priority, ranking);
        terms.push(at_least);
        bands.push(terms.join(" and "));
        terms.truncate(base.len());
        terms.push(below);
    }
    bands.push(terms.join(" and "));
    Ok(bands)
}

/// Gateways write the header only for an effective priority of 0 or less.
fn effective_priority(message: &Message, ranking: Ranking) -> i64 {
    let header = text_header(message, EFFECTIVE).filter(|_| ranking == Ranking::Effective);
    let Some(header) = header else { return message.priority.into() };
    let effective = header.split_once(' ').and_then(|(_, effective)| effective.parse::<i64>().ok());
    effective.unwrap_or(0).clamp(PRIORITY_MIN, 0)
}

fn header() -> String {
    format!("$${}", filter_name(EFFECTIVE))
}

fn other_than(priority: i64, ranking: Ranking) -> String {
    let header = header();
    match priority {
        _ if ranking == Ranking::AsSent => format!("@priority != {priority}"),
        1.. => format!("({header} is not null or @priority != {priority})"),
        0 => format!("({header} is null and @priority != 0 or {header} like '% -%')"),
        _ => format!("({header} is null or {header} not like '% {priority}')"),
    }
}

/// The conditions for at least this priority, and for less. It must be above [`PRIORITY_MIN`].
fn split_at(priority: i64, ranking: Ranking) -> [String; 2] {
    if ranking == Ranking::AsSent {
        return [format!("@priority >= {priority}"), format!("@priority < {priority}")];
    }
    let header = header();
    if priority > 0 {
        return [
            format!("{header} is null and @priority >= {priority}"),
            format!("({header} is not null or @priority < {priority})"),
        ];
    }
    let lower: Vec<_> = (PRIORITY_MIN..priority).map(|lower| format!("{header} like '% {lower}'")).collect();
    let below = format!("({})", lower.join(" or "));
    [format!("({header} is null or not {below})"), below]
}
