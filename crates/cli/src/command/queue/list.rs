//! `phalanx queue list`. Internal queues are hidden while they are healthy.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_client::{Admin, Extended, Queue, QueueFilter, QueueStatsQuery, QueueStatsReader};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::Stored;
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::maker_of;

use super::{QueueJson, parts, queue_json};
use crate::args::OutputFormat;
use crate::gateway_data::{internal_prefix, is_hidden};
use crate::resources::kind_path;
use crate::terminal::output::{Outcome, note, show, table};

/// The list itself needs only the catalog, so it must not wait long for shards.
const CONDITIONS_WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum number of internal queues in trouble that are listed.
const TROUBLED_QUEUES_MAX: u32 = 1_000;

/// Runs `phalanx queue list`.
pub(super) async fn run(admin: &Admin, shows_internal: bool, output: OutputFormat) -> Outcome {
    let mut queues = admin.extended().list_queues().await?;
    let mut hidden: BTreeSet<String> = queues
        .iter()
        .filter(|queue| !shows_internal && is_hidden(&Stored::Queue(queue.name.clone()), &queue.annotations))
        .map(|queue| queue.name.clone())
        .collect();
    if !hidden.is_empty() && !reveal_troubled(admin, &mut hidden).await {
        note("not all internal queues could be checked for trouble: --internal lists them");
    }
    queues.retain(|queue| !hidden.contains(&queue.name));
    let rows: Vec<QueueJson> = queues.iter().map(queue_json).collect();
    show(output, &rows, || {
        if rows.is_empty() {
            return "no queues; `phalanx queue create NAME` makes one".to_owned();
        }
        let mut head = vec!["queue", "shard", "state", "settings version"];
        let maker = |listed: &Extended<Queue>| {
            maker_of(PROTOCOLS, listed).map(|protocol| kind_path(protocol.name, "queue"))
        };
        let has_makers = rows.iter().any(|queue| queue.object.is_some())
            || queues.iter().any(|listed| maker(listed).is_some());
        head.extend(has_makers.then_some("made as"));
        let row = |(queue, listed): (&QueueJson, &Extended<Queue>)| {
            let mut cells = vec![
                queue.name.clone(),
                listed.extra.parts.map_or(queue.shard.to_string(), parts::counted),
                queue.state.clone(),
                queue.version.to_string(),
            ];
            cells.extend(
                queue.object.as_ref().map(|object| object.text(&queue.name)).or_else(|| maker(listed)),
            );
            cells
        };
        table(&head, rows.iter().zip(&queues).map(row).collect())
    })
}

/// Removes the queues in trouble from `hidden`, with a note for each. Returns whether all were checked.
async fn reveal_troubled(admin: &Admin, hidden: &mut BTreeSet<String>) -> bool {
    let mut query = QueueStatsQuery::default();
    query.name = "~*".to_owned();
    query.filter = QueueFilter::InTrouble;
    query.internal_prefix = internal_prefix(false);
    query.limit = TROUBLED_QUEUES_MAX;
    let reader = QueueStatsReader::default();
    let Ok(Ok(page)) = tokio::time::timeout(CONDITIONS_WAIT_MAX, reader.read(admin, &query)).await else {
        return false;
    };
    for queue in &page.queues {
        if hidden.remove(&queue.name) {
            let name = escape_line(&queue.name);
            note(&format!("the internal queue {name} is in trouble: {}", queue.condition));
        }
    }
    page.missing_shards.is_empty() && page.matching <= page.queues.len() as u64
}
