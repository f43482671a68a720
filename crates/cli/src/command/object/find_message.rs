//! `phalanx find --message`: finds messages by id or content, in all queues, subscriptions and logs.

use std::time::Duration;

use phalanx_client::{Client, unix_ms};
use phalanx_gateway::objects::Stored;
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::{GlobalSearch, MessageReader, SearchGap, SearchHit, SearchReport};
use serde_json::{Value, json};

use crate::args::{CommonArgs, FindArgs};
use crate::terminal::output::{EXIT_FAILED, EXIT_UNKNOWN, Failure, Outcome, show, table};

const MESSAGES_MAX_DEFAULT: u64 = 1_000_000;
const TIME_MAX_DEFAULT_S: u64 = 30;
/// Maximum number of gaps in the table. JSON output has all of them.
const GAPS_SHOWN: usize = 20;

/// Runs `phalanx find --message`. The exit status tells a script whether the message does not exist, or was
/// only not found in an incomplete search.
pub(super) async fn run(client: &Client, args: FindArgs, common: &CommonArgs) -> Outcome {
    let search = GlobalSearch {
        text: args.text,
        namespace: common.namespace.clone(),
        name_part: args.within.unwrap_or_default(),
        messages_max: args.messages_max.unwrap_or(MESSAGES_MAX_DEFAULT),
        time_max: Duration::from_secs(args.time_max.unwrap_or(TIME_MAX_DEFAULT_S)),
    };
    let report = MessageReader::new(client, PROTOCOLS).search_all(client, &search).await?;
    let json = json!({
        "messages": report.hits.iter().map(hit_json).collect::<Vec<_>>(),
        "looked_at": report.looked_at,
        "is_complete": report.gaps.is_empty(),
        "not_searched": report.gaps.iter().map(gap_json).collect::<Vec<_>>(),
    });
    show(common.output, &json, || text(&search, &report))?;
    if !report.hits.is_empty() {
        return Ok(());
    }
    Err(Failure::silent(if report.gaps.is_empty() { EXIT_FAILED } else { EXIT_UNKNOWN }))
}

fn text(search: &GlobalSearch, report: &SearchReport) -> String {
    let mut parts = Vec::new();
    if !report.hits.is_empty() {
        let head = ["namespace", "queue or topic", "position", "state", "found in", "text"];
        parts.push(table(&head, report.hits.iter().map(hit_row).collect()));
    }
    parts.push(report.summary(search));
    if !report.gaps.is_empty() {
        let rows = report.gaps.iter().take(GAPS_SHOWN).map(gap_row).collect();
        parts.push(table(&["namespace", "not searched", "from", "why"], rows));
        if report.gaps.len() > GAPS_SHOWN {
            parts.push(format!("--output json lists {} more.", report.gaps.len() - GAPS_SHOWN));
        }
        parts.push(format!(
            "The limits were --messages-max {} and --time-max {}s. --within narrows the search.",
            search.messages_max,
            search.time_max.as_secs()
        ));
    }
    parts.join("\n")
}

fn hit_row(hit: &SearchHit) -> Vec<String> {
    vec![
        hit.namespace.clone(),
        hit.shown_name.clone(),
        hit.position.to_string(),
        hit.state.to_owned(),
        hit.field.clone(),
        hit.excerpt.clone(),
    ]
}

fn gap_row(gap: &SearchGap) -> Vec<String> {
    vec![
        gap.namespace.clone(),
        gap.shown_name.clone(),
        if gap.from == 0 { String::new() } else { gap.from.to_string() },
        gap.reason.clone(),
    ]
}

fn hit_json(hit: &SearchHit) -> Value {
    json!({
        "namespace": hit.namespace,
        "name": hit.stored.name(),
        "shown_name": hit.shown_name,
        "is_topic": matches!(hit.stored, Stored::Topic(_)),
        "position": hit.position,
        "state": hit.state.replace(' ', "-"),
        "sent_ms": unix_ms(hit.time),
        "field": hit.field,
        "excerpt": hit.excerpt,
    })
}

fn gap_json(gap: &SearchGap) -> Value {
    json!({
        "namespace": gap.namespace,
        "name": gap.stored.as_ref().map(Stored::name),
        "from": gap.from,
        "reason": gap.reason,
    })
}
