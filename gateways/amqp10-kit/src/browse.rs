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

/// Splits a filter into one for each priority that waits from `from_sequence` on, highest first. The bands
/// leave no gaps, so a message of any other priority is in exactly one of them too.
pub async fn priority_bands(
    admin: &Admin,
    info: &Extended<QueueInfo>,
    filter: &str,
    from_sequence: u64,
) -> Result<Vec<String>, Error> {
    let (option, filter) = split_options(filter);
    let base: Vec<String> = (!filter.is_empty()).then(|| format!("{option}({filter})")).into_iter().collect();
    if info.declaration().traits.has(Trait::IgnoresPriority) {
        return Ok(vec![base.concat()]);
    }
    let mut priorities: BTreeSet<i64> =
        info.priorities.iter().map(|waiting| waiting.priority.into()).collect();
    // The queue shows each negative priority as a further 0, and does not report the priorities of the
    // messages behind the first of a group.
    let has_unknown = priorities.len() < info.priorities.len() || info.groups > 0;
    let mut next = has_unknown.then_some(from_sequence);
    while let Some(from_sequence) = next {
        let mut terms = base.clone();
        terms.extend(priorities.iter().copied().map(other_than));
        let peek = Peek {
            from_sequence,
            max_messages: 1,
            filter: terms.join(" and "),
            state: Some(MessageState::Ready),
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        let page = admin.peek(&info.queue.name, peek).await?;
        priorities.extend(page.messages.iter().map(|peeked| effective_priority(&peeked.message)));
        next = page.next_sequence;
    }
    let mut bands = Vec::new();
    let mut terms = base.clone();
    for priority in priorities.into_iter().skip(1).rev() {
        let [at_least, below] = split_at(priority);
        terms.push(at_least);
        bands.push(terms.join(" and "));
        terms.truncate(base.len());
        terms.push(below);
    }
    bands.push(terms.join(" and "));
    Ok(bands)
}

/// Gateways write the header only for an effective priority of 0 or less.
fn effective_priority(message: &Message) -> i64 {
    let Some(header) = text_header(message, EFFECTIVE) else { return message.priority.into() };
    let effective = header.split_once(' ').and_then(|(_, effective)| effective.parse::<i64>().ok());
    effective.unwrap_or(0).clamp(PRIORITY_MIN, 0)
}

fn header() -> String {
    format!("$${}", filter_name(EFFECTIVE))
}

fn other_than(priority: i64) -> String {
    let header = header();
    match priority {
        1.. => format!("({header} is not null or @priority != {priority})"),
        0 => format!("({header} is null and @priority != 0 or {header} like '% -%')"),
        _ => format!("({header} is null or {header} not like '% {priority}')"),
    }
}

/// The conditions for at least this priority, and for less. It must be above [`PRIORITY_MIN`].
fn split_at(priority: i64) -> [String; 2] {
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
