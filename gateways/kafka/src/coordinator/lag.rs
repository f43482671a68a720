//! The lag of groups, as metrics.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::Coordinator;
use super::rows::OffsetRow;
use crate::api::in_order;
use crate::gateway::GatewayState;

const INTERVAL: Duration = Duration::from_secs(10);
/// Most groups, and most offsets, that have metrics.
const SERIES_MAX: usize = 10_000;

impl Coordinator {
    /// Never returns.
    pub(super) async fn report_lag(&self, gateway: &GatewayState) {
        loop {
            let (members, offsets) = self.sample();
            let positions: BTreeSet<(String, i32)> = offsets.iter().map(OffsetRow::position).collect();
            let ends = in_order(positions.into_iter().map(|position| read_end(gateway, position))).await;
            let ends: HashMap<_, _> = ends.into_iter().flatten().collect();
            let metrics = &gateway.metrics.lag;
            metrics.clear();
            for (group, count) in members {
                metrics.members.with_label_values(&[group]).set(count as i64);
            }
            for row in offsets {
                let Some((_, end)) = ends.get(&row.position()).filter(|(id, _)| *id == row.topic_id) else {
                    continue;
                };
                let lag = end.saturating_sub(row.offset).clamp(0, *end);
                let labels = [row.group, row.topic, row.partition.to_string()];
                metrics.committed.with_label_values(&labels).set(row.offset);
                metrics.lag.with_label_values(&labels).set(lag);
                metrics.lag_sum.with_label_values(&labels[..2]).add(lag);
                metrics.end.with_label_values(&labels[1..]).set(*end);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn sample(&self) -> (Vec<(String, usize)>, Vec<OffsetRow>) {
        let state = self.state.lock();
        let members = state
            .groups
            .iter()
            .take(SERIES_MAX)
            .map(|(id, group)| (id.clone(), group.members.len() + group.consumers.len()));
        let offsets = state.groups.values().flat_map(|group| group.offsets.values()).take(SERIES_MAX);
        (members.collect(), offsets.cloned().collect())
    }
}

/// The id of the topic and the end of the partition, if it can be read.
async fn read_end(gateway: &GatewayState, position: (String, i32)) -> Option<((String, i32), (u64, i64))> {
    let topic = gateway.topics.get_with(&position.0, position.1).await.ok()?;
    let bounds = gateway.own.log(topic.log_name(position.1)).bounds().await.ok()?;
    Some((position, (topic.id, bounds.end_offset as i64)))
}
