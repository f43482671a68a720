//! Reads the offsets of many partitions for the console and for metrics. A partition that does not respond in
//! time is reported as unknown.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, LogBounds};
use tokio::time::{Instant, timeout_at};

use crate::api::in_order;
use crate::topics::KafkaTopic;

/// Timeout for one partition, so that a leaderless shard leaves time for the others.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);

pub(crate) struct TopicBounds {
    pub(crate) topic: Arc<KafkaTopic>,
    pub(crate) partitions: Vec<Option<LogBounds>>,
}

impl TopicBounds {
    pub(crate) async fn read(client: &Client, topics: &[Arc<KafkaTopic>], deadline: Instant) -> Vec<Self> {
        let read = |log| async move { client.log(log).uncommitted().bounds().await.ok() };
        let bounds = read_partitions(topics, deadline, read).await;
        topics.iter().cloned().zip(bounds).map(|(topic, partitions)| Self { topic, partitions }).collect()
    }

    /// The number of records that were ever produced. `None` if any partition is unknown.
    pub(crate) fn produced_count(&self) -> Option<u64> {
        self.partitions.iter().map(|bounds| Some(bounds.as_ref()?.end_offset)).sum()
    }
}

/// Calls `read` with the name of each log. The results are by topic, then by partition.
pub(crate) async fn read_partitions<T, F: Future<Output = Option<T>>>(
    topics: &[Arc<KafkaTopic>],
    deadline: Instant,
    read: impl Fn(String) -> F,
) -> Vec<Vec<Option<T>>> {
    let read = &read;
    let read_in_time = |log| async move {
        let now = Instant::now();
        if now >= deadline {
            return None;
        }
        timeout_at(deadline.min(now + READ_WAIT_MAX), Box::pin(read(log))).await.ok()?
    };
    let logs: Vec<String> = topics.iter().flat_map(|topic| topic.log_names()).collect();
    let mut results = in_order(logs.into_iter().map(read_in_time)).await.into_iter();
    topics.iter().map(|topic| results.by_ref().take(topic.partitions as usize).collect()).collect()
}
