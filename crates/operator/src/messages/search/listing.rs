//! The queues, subscriptions and topics that a search reads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use phalanx_client::{
    AccessAction, AccessQuestion, Admin, Annotations, Error, QueueStatsQuery, QueueStatsReader,
};
use phalanx_formats::format::thousands;
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_objects::Stored;
use tokio::time::timeout_at;

use super::cursor::SearchCursor;
use super::{OUT_OF_TIME, RunningSearch, SearchGap};

/// Maximum number of queues, and of topics, that are listed in one namespace. Once this many are listed in
/// total, no further namespace is started.
const LISTED_MAX: usize = 20_000;
/// Maximum number of rows in a page of statistics, and of questions in an access check.
const BATCH_MAX: usize = 1_000;
/// Name prefix of the queues in which the messages of transactions wait for another shard.
const OUTBOX_PREFIX: &str = "~outbox.";

/// Creates a cursor for everything to search, starting with the viewer's namespace.
pub(super) async fn list(running: &RunningSearch<'_>, gaps: &mut Vec<SearchGap>) -> VecDeque<SearchCursor> {
    // Half of the time is kept for reading messages.
    let deadline = running.deadline - running.search.time_max / 2;
    let first = running.search.namespace.as_deref().unwrap_or(running.viewer.namespace());
    let mut namespaces = vec![first.to_owned()];
    if running.search.namespace.is_none() {
        match timeout_at(deadline, running.viewer.admin().list_namespaces()).await {
            Ok(Ok(all)) => namespaces = all,
            _ => gaps.push(SearchGap::of_namespace("", "the other namespaces could not be listed".into())),
        }
    }
    namespaces.sort_by_key(|name| name != first);
    let mut cursors = VecDeque::new();
    for namespace in namespaces {
        let reason = if cursors.len() >= LISTED_MAX {
            "there are too many queues and topics".to_owned()
        } else {
            match timeout_at(deadline, Box::pin(list_namespace(running, &namespace, gaps))).await {
                Ok(Ok(listed)) => {
                    cursors.extend(listed);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => OUT_OF_TIME.to_owned(),
            }
        };
        gaps.push(SearchGap::of_namespace(&namespace, reason));
    }
    cursors
}

async fn list_namespace(
    running: &RunningSearch<'_>,
    namespace: &str,
    gaps: &mut Vec<SearchGap>,
) -> Result<Vec<SearchCursor>, Error> {
    let admin = running.viewer.in_namespace(namespace).admin();
    let mut reasons = Vec::new();
    let stored = list_stored(&admin, &running.search.name_part.to_lowercase(), &mut reasons).await?;
    gaps.extend(reasons.into_iter().map(|reason| SearchGap::of_namespace(namespace, reason)));
    let mut cursors = Vec::new();
    for batch in stored.chunks(BATCH_MAX) {
        // Check the permissions first, because each denied read would add an entry to the audit log.
        let questions: Vec<AccessQuestion> = batch
            .iter()
            .map(|(one, _)| AccessQuestion::new(AccessAction::Browse, namespace, one.name()))
            .collect();
        let check = admin.check_access(None, &questions).await;
        let decisions = check.map(|check| check.decisions).unwrap_or_default();
        for (index, (one, annotations)) in batch.iter().enumerate() {
            let shown_name = running.reader.protocols.shown_name(one, annotations);
            let cursor = SearchCursor::new(namespace, one.clone(), shown_name);
            if decisions.get(index).is_none_or(|decision| decision.is_allowed) {
                cursors.push(cursor);
            } else {
                gaps.push(cursor.gap("you may not browse it"));
            }
        }
    }
    Ok(cursors)
}

/// Lists everything that may hold user messages. Appends to `reasons` why some may be missing.
async fn list_stored(
    admin: &Admin,
    name_part: &str,
    reasons: &mut Vec<String>,
) -> Result<Vec<(Stored, Annotations)>, Error> {
    let mut stored = BTreeMap::new();
    let mut missing_shards: BTreeSet<u64> = BTreeSet::new();
    let mut query = QueueStatsQuery::default();
    name_part.clone_into(&mut query.name);
    query.limit = BATCH_MAX as u32;
    loop {
        let page = QueueStatsReader::default().read(admin, &query).await?;
        missing_shards.extend(page.missing_shards);
        for queue in page.queues {
            // Messages that are leaving are in no count, but they have a size and an age.
            let count = queue.waiting + queue.delayed + queue.in_flight + queue.parked;
            if count > 0 || queue.bytes > 0 || queue.oldest_age.is_some() {
                let kind = if queue.is_subscription { Stored::Subscription } else { Stored::Queue };
                stored.insert(kind(queue.name), Annotations::new());
            }
        }
        if page.is_estimate && page.totals.queues > page.matching {
            reasons.push("nodes of an older version may not have listed all queues".to_owned());
        }
        query.offset += query.limit;
        let unlisted = page.matching.saturating_sub(query.offset.into());
        if unlisted == 0 {
            break;
        }
        if query.offset as usize >= LISTED_MAX {
            reasons.push(format!("{} further queues were not listed", thousands(unlisted)));
            break;
        }
    }
    // The statistics omit healthy outboxes, so those are taken from the catalog.
    let queues = if (query.offset as usize) < LISTED_MAX { admin.list_queues().await? } else { Vec::new() };
    let mut topics = admin.list_topics().await?;
    let is_wanted =
        |name: &str, shard: u64| name.to_lowercase().contains(name_part) && !missing_shards.contains(&shard);
    for queue in queues {
        let is_outbox = queue.name.starts_with(OUTBOX_PREFIX) && is_wanted(&queue.name, queue.shard);
        let one = Stored::Queue(queue.name);
        if is_outbox || stored.contains_key(&one) {
            stored.insert(one, queue.annotations);
        }
    }
    // The topics of gateways hold their own state, and transactions that are not committed.
    topics.retain(|topic| is_wanted(&topic.name, topic.shard) && !topic.name.starts_with(RESERVED_PREFIX));
    if topics.len() > LISTED_MAX {
        reasons.push(format!("{} further topics were not listed", topics.len() - LISTED_MAX));
    }
    stored.extend(
        topics.into_iter().take(LISTED_MAX).map(|topic| (Stored::Topic(topic.name), topic.annotations)),
    );
    reasons.extend(missing_shards.iter().map(|shard| format!("shard {shard} did not answer")));
    Ok(stored.into_iter().collect())
}
