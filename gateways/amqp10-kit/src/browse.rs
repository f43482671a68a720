//! Browses a queue with higher priorities first. A peek goes by sequence, so there is one peek for each
//! priority.

use std::collections::BTreeSet;

use phalanx_client::{Admin, Error, MessageState, Peek, QueueInfo};

use crate::sql::split_options;

/// Splits a filter into one for each priority that waits from `from_sequence` on, highest first. The bands
/// leave no gaps, so a message of any other priority is in exactly one of them too.
pub async fn priority_bands(
    admin: &Admin,
    info: &QueueInfo,
    filter: &str,
    from_sequence: u64,
) -> Result<Vec<String>, Error> {
    let (option, filter) = split_options(filter);
    let base: Vec<String> = (!filter.is_empty()).then(|| format!("{option}({filter})")).into_iter().collect();
    let mut priorities: BTreeSet<u32> = info.priorities.iter().map(|waiting| waiting.priority).collect();
    // The queue does not report the priorities of the messages behind the first of a group.
    let mut next = (info.groups > 0).then_some(from_sequence);
    while let Some(from_sequence) = next {
        let mut terms = base.clone();
        terms.extend(priorities.iter().map(|priority| format!("@priority != {priority}")));
        let peek = Peek {
            from_sequence,
            max_messages: 1,
            filter: terms.join(" and "),
            state: Some(MessageState::Ready),
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        let page = admin.peek(&info.queue.name, peek).await?;
        priorities.extend(page.messages.iter().map(|peeked| peeked.message.priority));
        next = page.next_sequence;
    }
    let mut bands = Vec::new();
    let mut terms = base.clone();
    for priority in priorities.iter().skip(1).rev() {
        terms.push(format!("@priority >= {priority}"));
        bands.push(terms.join(" and "));
        terms.truncate(base.len());
        terms.push(format!("@priority < {priority}"));
    }
    bands.push(terms.join(" and "));
    Ok(bands)
}
