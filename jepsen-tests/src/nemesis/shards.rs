//! Adds shards while the other faults strike. At the end of a run they must be healthy and level, like all.

use std::time::Duration;

use phalanx_client::{Admin, Error};

use crate::history::{Facts, Function, Kind, Recorder};
use crate::workload::parts::movable_queues;

/// Deadline of adding and moving, faults included.
const DEADLINE: Duration = Duration::from_secs(60);
/// A long run grows no further.
const SHARDS_MAX: u64 = 24;

/// Adds two shards, and moves the queue that `choice` picks to the second. The history says how that ended.
pub(super) async fn add_and_use(admin: Admin, recorder: Recorder, choice: u32) {
    let work = async {
        let shards = admin.status().await?.placements.len().saturating_sub(1) as u64;
        let total = (shards + 2).min(SHARDS_MAX);
        admin.add_shards(total).await?;
        let queues = movable_queues(&admin).await?;
        let Some(queue) = queues.get(choice as usize % queues.len().max(1)) else { return Ok(None) };
        admin.move_queue(queue, total).await?;
        Ok::<_, Error>(Some(format!("{queue} to the new shard {total}")))
    };
    let (kind, note) = match tokio::time::timeout(DEADLINE, work).await {
        Ok(Ok(Some(moved))) => (Kind::Ok, moved),
        Ok(Ok(None)) => return,
        Ok(Err(error)) => (Kind::Fail, error.to_string()),
        Err(_) => (Kind::Info, "it takes long".to_owned()),
    };
    recorder.note(Function::Move, kind, Facts { note: Some(note), ..Facts::default() });
}
