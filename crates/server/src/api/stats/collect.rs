//! Collects a page of statistics or a history from the leaders of all shards, with one call to each node.
//!
//! Invariant: a shard counts in at most one response, even while its leader changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use phalanx_proto::raft::v1::{CollectStatsRequest, CollectStatsResponse, StatsPart};
use phalanx_proto::v1;
use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use tokio::time::Instant;
use tonic::{Code, Response, Status};

use super::led_shards;
use crate::api::admin_call::AdminCall;
use crate::api::retry::time_left;
use crate::auth::authorize::{LIST_QUEUE_STATS, Rule};
use crate::net::forward::{self, CallKind};
use crate::routing::node_state::NodeState;
use crate::routing::router;
use crate::stats::{history_sum, part_sums};
use crate::status::{self, Reason};

/// `ShardStats.Collect`, which only nodes can call.
pub(super) const COLLECT: Rule = Rule { path: "/phalanx.raft.v1.ShardStats/Collect", ..LIST_QUEUE_STATS };

/// Timeout for the leaders' responses. A page that lacks one shard is more useful than no page.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// Additional timeout for each queue of the cluster, since a leader may have to walk all its queues.
const ANSWER_WAIT_PER_QUEUE: Duration = Duration::from_micros(4);
/// Delay before the shards that no response covered are requested again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The responses of the leaders.
pub(super) struct CollectedStats {
    pub(super) answers: Vec<CollectStatsResponse>,
    pub(super) missing_shards: BTreeSet<RaftGroupId>,
}

/// Serves `ListQueueStats`.
pub(super) async fn page(
    call: &AdminCall<'_, v1::ListQueueStatsRequest>,
) -> Result<v1::ListQueueStatsResponse, Status> {
    let query = &call.request;
    let selector = led_shards::selector(query)?;
    // For a later page, each node sends all rows before it, too. Those need no trends.
    let part = if query.offset == 0 { StatsPart::RowsWithTrends } else { StatsPart::Rows };
    let request = CollectStatsRequest { query: Some(query.clone()), part: part.into(), ..Default::default() };
    let collected = collect(call, all_shards(call.state)?, &request).await?;
    let mut queues = Vec::new();
    let mut matching = 0;
    let mut totals = v1::QueueTotals::default();
    for row in part_sums::of(collected.answers.iter().flat_map(|answer| answer.parts.clone()).collect()) {
        totals.add_queue(&row);
        query.uncount_if_omitted(&row, &mut totals);
        if selector.selects(&row) {
            matching += 1;
            queues.push(row);
        }
    }
    for page in collected.answers.into_iter().filter_map(|answer| answer.page) {
        queues.extend(page.queues);
        matching += page.matching;
        totals.add_totals(&page.totals.unwrap_or_default());
    }
    // Both shards of a queue that has just moved may have it.
    let mut seen = BTreeSet::new();
    queues.retain(|row| seen.insert(row.uid));
    query.keep_page(&mut queues);
    if part == StatsPart::Rows {
        add_trends(call, &mut queues).await?;
    }
    let missing_shards = collected.missing_shards.into_iter().collect();
    Ok(v1::ListQueueStatsResponse { queues, matching, totals: Some(totals), missing_shards })
}

/// Serves `ClusterHistory`.
pub(super) async fn history(call: &AdminCall<'_, v1::ClusterHistoryRequest>) -> Result<v1::History, Status> {
    let query = v1::ListQueueStatsRequest { namespace: call.namespace.clone(), ..Default::default() };
    let request =
        CollectStatsRequest { query: Some(query), part: StatsPart::History.into(), ..Default::default() };
    let collected = collect(call, all_shards(call.state)?, &request).await?;
    let mut samples =
        history_sum::merge(collected.answers.into_iter().map(|answer| answer.history).collect());
    if samples.is_empty() {
        samples.push(v1::HistorySample { at_ms: call.state.clock.wall_ms(), ..Default::default() });
    }
    Ok(v1::History { samples, missing_shards: collected.missing_shards.into_iter().collect() })
}

async fn add_trends<Q>(call: &AdminCall<'_, Q>, rows: &mut [v1::QueueStats]) -> Result<(), Status> {
    let namespace = call.namespace.clone();
    let limit = rows.len() as u32;
    let request = CollectStatsRequest {
        shards: Vec::new(),
        books: None,
        query: Some(v1::ListQueueStatsRequest { namespace, limit, ..Default::default() }),
        part: StatsPart::RowsWithTrends.into(),
        uids: rows.iter().map(|row| row.uid).collect::<BTreeSet<_>>().into_iter().collect(),
    };
    let answers = collect(call, rows.iter().map(|row| row.shard).collect(), &request).await?.answers;
    let again = answers.into_iter().filter_map(|answer| answer.page).flat_map(|page| page.queues);
    let mut trends: BTreeMap<_, _> = again.map(|row| (row.uid, row.trend)).collect();
    for row in rows.iter_mut().filter(|row| row.parts == 0) {
        row.trend = trends.remove(&row.uid).unwrap_or_default();
        // The last point is the row's own number, which may have changed since.
        row.trend.pop();
        row.trend.push(row.waiting);
    }
    Ok(())
}

pub(super) fn all_shards(state: &NodeState) -> Result<BTreeSet<RaftGroupId>, Status> {
    let shards = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| catalog.cluster().is_some())?;
        Some(catalog.open_shards().into_iter().collect())
    });
    shards.ok_or_else(|| status::unavailable("this node does not know the catalog yet"))
}

/// Queries the leaders, and retries until every shard is covered or the time is over.
///
/// # Errors
/// `UNSUPPORTED` if a shard is missing that an older node may lead, or a leader's permanent error.
pub(super) async fn collect<Q>(
    call: &AdminCall<'_, Q>,
    shards: BTreeSet<RaftGroupId>,
    request: &CollectStatsRequest,
) -> Result<CollectedStats, Status> {
    let queue_count = call.state.catalog().group.read(|machine| Some(machine.catalog_state()?.queue_count()));
    let wait = ANSWER_WAIT + ANSWER_WAIT_PER_QUEUE * queue_count.unwrap_or(0) as u32;
    // The answer must reach a caller with a short deadline, too.
    let until = Instant::now() + wait.min(time_left(call.deadline) / 2);
    let mut collected = CollectedStats { answers: Vec::new(), missing_shards: shards };
    loop {
        let candidates = possible_leaders(call.state, &collected.missing_shards).into_iter();
        let mut calls: FuturesUnordered<_> =
            candidates.map(|(node, shards)| ask(call, node, shards, request, until)).collect();
        let mut refusals = Vec::new();
        while !collected.missing_shards.is_empty()
            && let Some((shards, outcome)) = calls.next().await
        {
            match outcome {
                Ok(answer) => collected.add(answer),
                Err(error) if is_refusal(&error) => refusals.push((shards, error)),
                Err(error) => tracing::debug!(?shards, %error, "no statistics for these shards"),
            }
        }
        let is_missing = |shard| collected.missing_shards.contains(shard);
        if let Some((_, refusal)) = refusals.iter().find(|(shards, _)| shards.iter().any(is_missing)) {
            return Err(refusal.clone());
        }
        if collected.missing_shards.is_empty() || Instant::now() + RETRY_PAUSE >= until {
            return Ok(collected);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

impl CollectedStats {
    /// Adds a response, unless it overlaps an earlier one. Its other shards are then requested again.
    fn add(&mut self, answer: CollectStatsResponse) {
        if answer.shards.iter().all(|shard| self.missing_shards.contains(shard)) {
            answer.shards.iter().for_each(|shard| _ = self.missing_shards.remove(shard));
            self.answers.push(answer);
        }
    }
}

/// The shards that each node may lead. If no leader is known here, all nodes with a replica are asked: that
/// is faster than to find the leader first, and a silent node holds nothing up.
fn possible_leaders(state: &NodeState, shards: &BTreeSet<RaftGroupId>) -> BTreeMap<NodeId, Vec<RaftGroupId>> {
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for shard in shards {
        let leader = state.replica(*shard).and_then(|replica| replica.group.leadership().borrow().leader);
        for node in leader.map_or_else(|| state.peers.nodes_of_group(*shard), |(_, node)| vec![node]) {
            by_node.entry(node).or_default().push(*shard);
        }
    }
    by_node
}

/// Queries one node, which may be this one. Returns `shards` together with the response.
async fn ask<Q>(
    call: &AdminCall<'_, Q>,
    node: NodeId,
    shards: Vec<RaftGroupId>,
    request: &CollectStatsRequest,
    until: Instant,
) -> (Vec<RaftGroupId>, Result<CollectStatsResponse, Status>) {
    let request = CollectStatsRequest { shards: shards.clone(), ..request.clone() };
    let answer = async {
        if node == call.state.node() {
            return led_shards::answer(call, &request).await;
        }
        let remote = router::connect_to(call.state, node)?;
        let answer =
            forward::unary(&call.caller, &remote, &COLLECT, &request, CallKind::Read, time_left(until));
        answer.await.map(Response::into_inner)
    };
    (shards, answer.await)
}

/// Whether the error is permanent: the node is reachable, but a retry would fail again.
fn is_refusal(error: &Status) -> bool {
    status::has_reason(error, Reason::Unsupported)
        || matches!(error.code(), Code::PermissionDenied | Code::InvalidArgument)
}
