//! Busy queues that share a shard, so that the balancer has a reason to move one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use phalanx_client::{Client, Error};

use super::produce::{self, MessageKind};
use super::queues::CROWDED;
use super::{Clients, consume_all};
use crate::history::{Facts, Function, Kind, Recorder};

const CROWDED_SHARD: u64 = 1;
/// Pause between two messages of each queue, whatever the pace of the run. That makes about 500 sends and
/// acks a second, and the balancer acts on a gap of 200.
const SEND_INTERVAL: Duration = Duration::from_millis(15);
/// The balancer needs seven measurements, 10 s apart, and moves nothing while a backup runs.
const MOVE_DEADLINE: Duration = Duration::from_secs(180);
const POLL_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn start(clients: &mut Clients, client: &Client) -> Result<(), String> {
    let admin = client.admin();
    for queue in CROWDED {
        let failed = |error: Error| format!("queue {queue}: {error}");
        admin.move_queue(queue, CROWDED_SHARD).await.map_err(failed)?;
        // A move by an operator pins the queue.
        admin.balance_queues(Some(queue), true).await.map_err(failed)?;
        clients.add(queue, |mut actor| {
            actor.shared.send_interval = SEND_INTERVAL;
            produce::by_stream(actor, MessageKind::Plain)
        })?;
        clients.add(queue, consume_all)?;
    }
    Ok(())
}

/// Waits until some queue is on another shard, and notes the outcome. Nobody but the balancer may move
/// queues meanwhile.
pub(crate) async fn wait_for_move(client: &Client, recorder: &Recorder) {
    let begin = Instant::now();
    let queue = tokio::time::timeout(MOVE_DEADLINE, next_moved_queue(client)).await.ok();
    let kind = if queue.is_some() { Kind::Ok } else { Kind::Fail };
    let took_ms = Some(begin.elapsed().as_millis() as u64);
    recorder.note(Function::Balanced, kind, Facts { queue, took_ms, ..Facts::default() });
}

async fn next_moved_queue(client: &Client) -> String {
    // By uid, since a queue that is deleted and created again may get another shard.
    let mut shards = BTreeMap::new();
    loop {
        for queue in client.admin().list_queues().await.unwrap_or_default() {
            if *shards.entry(queue.uid).or_insert(queue.shard) != queue.shard {
                return queue.name;
            }
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}
