//! What one node contributes to a page or a history: the queues of the shards that it leads.

use phalanx_proto::queue_stats::QueueSelector;
use phalanx_proto::raft::v1::{CollectStatsRequest, CollectStatsResponse, StatsPart};
use phalanx_proto::v1;
use tonic::Status;

use crate::api::admin_call::AdminCall;
use crate::replica::CATALOG;
use crate::stats::NodeStats;
use crate::stats::shard_walk::{ShardView, Viewer};
use crate::status;

/// Reports the requested shards that this node leads, with the queues that the caller may see.
pub(super) async fn answer<Q>(
    call: &AdminCall<'_, Q>,
    request: &CollectStatsRequest,
) -> Result<CollectStatsResponse, Status> {
    if let Some(books) = &request.books {
        return Ok(super::books::of_led_shards(call, &request.shards, books).await);
    }
    let state = call.state;
    let query = request.query.clone().unwrap_or_default();
    let is_shown = |name: &str| !query.hides(name) && call.is_visible(name);
    let viewer = Viewer {
        principal: call.caller.principal.clone(),
        namespace: call.namespace.clone(),
        hidden_prefix: query.hidden_prefix.clone(),
        rules_version: state.authorizer.changes().map_or(0, |changes| *changes.borrow()),
    };
    let mut views = Vec::new();
    for replica in state.replicas() {
        if replica.id() != CATALOG && request.shards.contains(&replica.id()) && replica.is_leader() {
            views.push(state.stats.walk(&replica).await.view(&viewer, is_shown));
        }
    }
    let mut answer =
        CollectStatsResponse { shards: views.iter().map(ShardView::shard).collect(), ..Default::default() };
    match request.part() {
        StatsPart::History => answer.history = state.stats.history_sum(&views).await,
        StatsPart::Rows | StatsPart::RowsWithTrends => {
            answer.page = Some(best_rows(&state.stats, &views, request)?);
            if request.uids.is_empty() {
                answer
                    .parts
                    .extend(views.iter().flat_map(ShardView::rows).filter(|row| row.parts != 0).cloned());
                answer.parts.iter_mut().for_each(|row| state.stats.add_trend(row));
            }
        }
    }
    Ok(answer)
}

/// The selector of a query.
pub(super) fn selector(query: &v1::ListQueueStatsRequest) -> Result<QueueSelector<'_>, Status> {
    QueueSelector::new(query).map_err(|(field, why)| status::invalid(field, why))
}

/// The rows that may be on the page, whatever the other nodes have.
fn best_rows(
    stats: &NodeStats,
    views: &[ShardView],
    request: &CollectStatsRequest,
) -> Result<v1::ListQueueStatsResponse, Status> {
    let query = request.query.clone().unwrap_or_default();
    let selector = selector(&query)?;
    let is_wanted = |uid| request.uids.is_empty() || request.uids.binary_search(&uid).is_ok();
    let all = views.iter().flat_map(ShardView::rows).filter(|row| row.parts == 0);
    let mut rows: Vec<_> = all.filter(|row| is_wanted(row.uid) && selector.selects(row)).collect();
    let matching = rows.len() as u64;
    query.keep_through_page(&mut rows);
    let mut queues: Vec<_> = rows.into_iter().cloned().collect();
    if request.part() == StatsPart::RowsWithTrends {
        queues.iter_mut().for_each(|row| stats.add_trend(row));
    }
    let mut totals = v1::QueueTotals::default();
    views.iter().for_each(|view| totals.add_totals(view.totals()));
    for row in views.iter().flat_map(ShardView::rows).filter(|row| row.parts == 0) {
        query.uncount_if_omitted(row, &mut totals);
    }
    Ok(v1::ListQueueStatsResponse { queues, matching, totals: Some(totals), missing_shards: Vec::new() })
}
