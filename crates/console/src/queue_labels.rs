//! Labels for a list of queues: which protocol owns each queue, and how its clients spell the name. Queue
//! statistics contain neither.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use phalanx_client::{Queue, QueueStats};
use phalanx_gateway::objects::Role;
use phalanx_operator::messages::maker_of;
use tokio::time::{Instant, timeout_at};

use crate::objects::{Ownership, kind_title, stored_queue};
use crate::web::request::PageRequest;

const CACHED_LABELS_MAX: usize = 10_000;
const LABEL_AGE_MAX: Duration = Duration::from_secs(60);
/// A list does without the labels that take longer. Its next refresh asks for them again.
const READ_TIME_MAX: Duration = Duration::from_secs(2);
const CONCURRENT_READS_MAX: usize = 16;

#[derive(Clone)]
pub struct QueueLabel {
    pub name: String,
    /// Such as `RabbitMQ queue`. Empty for a native one.
    pub owner: String,
}

/// A cache of labels by queue uid, each with the time of its read. Viewers share it, since each asks only for
/// rows that they may see.
#[derive(Default)]
pub struct QueueLabels(Mutex<BTreeMap<u64, (Instant, QueueLabel)>>);

impl QueueLabels {
    /// Reads those that are missing or old.
    pub async fn refresh(&self, request: &PageRequest, rows: &[QueueStats]) {
        let deadline = Instant::now() + READ_TIME_MAX;
        let missing = self.missing(rows);
        for names in missing.chunks(CONCURRENT_READS_MAX) {
            let mut reads = Vec::new();
            for row in names {
                reads.push(Box::pin(self.read(request, row)));
            }
            if timeout_at(deadline, join_all(reads)).await.is_err() {
                return;
            }
        }
    }

    pub fn of(&self, row: &QueueStats) -> QueueLabel {
        // After a restore, a uid may be that of another queue.
        let known = self.0.lock().get(&row.uid).map(|(_, label)| label.clone());
        let known = known.filter(|label| label.name.eq_ignore_ascii_case(&row.name));
        known.unwrap_or_else(|| QueueLabel { name: row.name.clone(), owner: String::new() })
    }

    fn missing<'a>(&self, rows: &'a [QueueStats]) -> Vec<&'a QueueStats> {
        let mut known = self.0.lock();
        if known.len() >= CACHED_LABELS_MAX {
            known.clear();
        }
        rows.iter()
            .filter(|row| known.get(&row.uid).is_none_or(|(at, _)| at.elapsed() > LABEL_AGE_MAX))
            .collect()
    }

    async fn read(&self, request: &PageRequest, row: &QueueStats) {
        if let Ok(info) = request.admin.queue_info(&row.name).await {
            let label = label_of(request, &info.queue, row.is_subscription);
            self.0.lock().insert(info.queue.uid, (Instant::now(), label));
        }
    }
}

fn label_of(request: &PageRequest, queue: &Queue, is_subscription: bool) -> QueueLabel {
    let owner = match Ownership::of(request, &stored_queue(&queue.name, is_subscription), &queue.annotations)
    {
        Ownership::Internal => "internal".to_owned(),
        Ownership::Native if is_subscription => String::new(),
        Ownership::Native => maker_of(request.protocols(), queue)
            .map(|protocol| format!("{} queue", protocol.system))
            .unwrap_or_default(),
        Ownership::Object(id, role) => {
            let kind = kind_title(request, &id);
            match role {
                Role::DeadLetters => format!("dead letters of {kind} {}", id.name),
                _ if id.name.eq_ignore_ascii_case(&queue.name) => {
                    return QueueLabel { name: id.name, owner: kind };
                }
                _ => format!("{kind} {}", id.name),
            }
        }
    };
    QueueLabel { name: queue.name.clone(), owner }
}
