//! `phalanx queue dead-letters`: counts dead letters by source and reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use phalanx_client::{Client, Peek};
use phalanx_formats::escape::escape_line;
use serde_json::{Value, json};

use super::selection_job::{for_each, inspect, to_selection};
use crate::args::{CommonArgs, SelectionArgs};
use crate::terminal::output::{Outcome, messages, show, table, thousands};

/// Maximum number of groups that are counted separately. Consumers may give each message a different reason.
const GROUPS_MAX: usize = 1_000;

#[derive(Default)]
struct DeadLetterGroup {
    count: u64,
    last_cause: String,
}

/// Runs `phalanx queue dead-letters`.
pub async fn run(client: &Client, name: &str, selection: &SelectionArgs, common: &CommonArgs) -> Outcome {
    let queue = inspect(client, name).await?;
    let mut groups: BTreeMap<(String, String), DeadLetterGroup> = BTreeMap::new();
    let mut direct = 0;
    let mut ungrouped = 0;
    let peek = Peek { body_bytes_max: Some(0), ..to_selection(selection, &[], false).into() };
    for_each(&queue, peek, |peeked| {
        match queue.dead_letter(peeked).map(|letter| ((letter.source, letter.reason), letter.cause)) {
            None => direct += 1,
            Some((key, _)) if groups.len() == GROUPS_MAX && !groups.contains_key(&key) => ungrouped += 1,
            Some((key, cause)) => {
                let group = groups.entry(key).or_default();
                group.count += 1;
                group.last_cause = cause;
            }
        }
    })
    .await?;
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, group)| Reverse(group.count));
    let listed = groups.iter().map(|((source, reason), group)| {
        json!({ "source": source, "reason": reason, "messages": group.count, "last_cause": group.last_cause })
    });
    let document = json!({
        "queue": name,
        "groups": listed.collect::<Value>(),
        "in_further_groups": ungrouped,
        "sent_directly": direct,
    });
    show(common.output, &document, || {
        let rows = groups.iter().map(|((source, reason), group)| {
            vec![
                escape_line(source),
                escape_line(reason),
                thousands(group.count),
                escape_line(&group.last_cause),
            ]
        });
        let mut text = if groups.is_empty() {
            "no dead letters".to_owned()
        } else {
            table(&["source", "reason", "messages", "last cause"], rows.collect())
        };
        for (count, what) in [(ungrouped, "in further groups"), (direct, "sent here directly")] {
            if count > 0 {
                text.push_str(&format!("\n{} {what}", messages(count)));
            }
        }
        // People often name the queue whose messages failed, and would conclude that none did.
        if let Some(target) = &queue.info.queue.settings.dead_letter {
            let target = escape_line(&super::shown_target(target));
            text.push_str(&format!(
                "\nthis queue's own dead letters go to {target}, and are not counted here"
            ));
        }
        text
    })
}
