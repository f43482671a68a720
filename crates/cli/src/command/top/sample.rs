//! A snapshot of the statistics of the cluster and its queues.

use std::collections::BTreeMap;

use phalanx_client::{Admin, Error, QueueOrder, QueueStats, QueueStatsQuery, QueueStatsReader, QueueTotals};
use phalanx_operator::cluster::ClusterView;

use crate::args::TopOrder;
use crate::gateway_data::internal_prefix;

/// Rows that are asked for: as many as a page may have.
const ROWS_MAX: u32 = 1_000;

/// The statistics of the cluster and its queues at one moment.
pub struct Sample {
    /// State of nodes and Raft groups.
    pub cluster: ClusterView,
    /// The queues and subscriptions that come first in the order of the screen, by uid.
    pub queues: BTreeMap<u64, QueueStats>,
    /// Totals over all queues and subscriptions of the namespace.
    pub totals: QueueTotals,
    /// Shards whose queues are missing.
    pub missing_shards: Vec<u64>,
}

impl Sample {
    /// Takes a sample.
    ///
    /// # Errors
    /// The cluster does not respond.
    pub async fn take(
        admin: &Admin,
        reader: &QueueStatsReader,
        order: TopOrder,
        shows_internal: bool,
    ) -> Result<Self, Error> {
        let cluster = ClusterView::take(admin).await?;
        let mut query = QueueStatsQuery::default();
        query.internal_prefix = internal_prefix(shows_internal);
        query.limit = ROWS_MAX;
        query.order = match order {
            TopOrder::Rate => QueueOrder::SentRate,
            TopOrder::Ready => QueueOrder::Waiting,
            TopOrder::Age => QueueOrder::OldestAge,
            TopOrder::Name => QueueOrder::Name,
        };
        let mut page = reader.read(admin, &query).await?;
        if order == TopOrder::Rate && page.matching > u64::from(ROWS_MAX) {
            // A backlog that is being worked off is busy, too.
            query.order = QueueOrder::AckedRate;
            let acking = reader.read(admin, &query).await?.queues;
            page.queues.extend(acking.into_iter().filter(|queue| queue.acked_per_second > 0.0));
        }
        let queues = page.queues.into_iter().map(|queue| (queue.uid, queue)).collect();
        Ok(Self { cluster, queues, totals: page.totals, missing_shards: page.missing_shards })
    }
}
