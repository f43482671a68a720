//! Preserves message order when a gateway's client fails over to another node.
//!
//! If a node dies, its gateway's consumers still hold leases. Their clients reconnect to another node as new
//! consumers, possibly before any failure detector has noticed. They would then get later messages before
//! those that they held.
//!
//! The id of an AMQP gateway's consumer names its process. So before the leader serves a new one, it probes
//! the processes of the queue's other consumers:
//! - The leases of a dead process are returned to the queue immediately.
//! - For a silent process, a stream can wait with a closed window, which still lets it attach and drain.
//!
//! Invariant: a process is listed before its node is probed, so one that starts meanwhile never seems dead.

use std::time::Duration;

use phalanx_state_machine::command::{Command, CommandKind, GroupMode, Tick};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::machine::{Claim, Machine, NodeProcess};
use phalanx_state_machine::reply::Reply;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::leader_tasks::absent_consumers;
use crate::leader_tasks::liveness::{Liveness, find_unreachable};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Timeout for the broken streams of a dead process to be detached.
const DETACH_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the streams of a silent node to break. Their keepalive times out in half of this, so a
/// stream that survives shows that its process is alive.
const SILENT_STREAM_MAX: Duration = Duration::from_secs(30);
/// Interval at which a waiting stream checks whether it must continue to wait.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A stream's wait for the messages that unreachable consumers hold. The stream's window stays closed
/// meanwhile.
#[derive(Clone)]
pub(super) struct OrderWait {
    consumer: Id128,
    /// The processes that have not responded, although their streams may still be attached.
    unreachable: Vec<NodeProcess>,
}

/// Returns the leases of dead processes to the queue if `consumer` is a new consumer of a gateway, and lets
/// live consumers return first. Await it before proposing a receive.
pub(super) async fn before_receive(
    state: &NodeState,
    local: &LocalQueue,
    consumer: Id128,
) -> Result<(), Status> {
    if NodeProcess::of(consumer).is_some() && !is_known(local, consumer) {
        Box::pin(return_leases(state, local, consumer)).await?;
    }
    absent_consumers::let_return(&local.replica, local.uid, Duration::MAX).await;
    Ok(())
}

/// Returns the leases of dead processes like [`before_receive`], for an attach. If it returns a wait, the
/// stream must begin with a closed window.
pub(super) async fn before_attach(
    state: &NodeState,
    local: &LocalQueue,
    consumer: Id128,
    mode: GroupMode,
) -> Result<Option<OrderWait>, Status> {
    // These modes emulate single-server brokers, whose failure returns all deliveries together.
    let may_wait = matches!(mode, GroupMode::Sticky | GroupMode::Labels);
    if NodeProcess::of(consumer).is_none() {
        return Ok(None);
    }
    let unreachable = if !is_known(local, consumer) {
        Box::pin(return_leases(state, local, consumer)).await?
    } else if may_wait {
        // A known consumer is attaching again. A new leader or a move of the queue may have interrupted its
        // wait.
        let processes = other_processes(local, consumer).await?;
        with_unreachable_streams(state, local, processes).await
    } else {
        Vec::new()
    };
    let wait = OrderWait { consumer, unreachable };
    Ok((may_wait && wait.is_needed(local)).then_some(wait))
}

impl OrderWait {
    /// Waits until the stream may get messages: at the latest until the other consumers' reconnect grace
    /// ends.
    pub(super) async fn run(mut self, state: &NodeState, local: &LocalQueue) {
        let began = Instant::now();
        while self.is_needed(local) {
            sleep(CHECK_INTERVAL).await;
            let processes = std::mem::take(&mut self.unreachable);
            if began.elapsed() < SILENT_STREAM_MAX {
                self.unreachable = with_unreachable_streams(state, local, processes).await;
            }
        }
    }

    /// Whether an unreachable consumer may still return messages. With a competing live consumer the stream
    /// does not wait, because then there is no order to keep.
    fn is_needed(&self, local: &LocalQueue) -> bool {
        local.replica.group.read(|machine| {
            // A stream of a silent node is assigned messages until it breaks, so it counts even if it has
            // none now.
            let is_awaited = |process: NodeProcess| {
                machine.has_claim(local.uid, process, Claim::Grace)
                    || (self.unreachable.contains(&process)
                        && machine.has_claim(local.uid, process, Claim::Stream))
            };
            machine.other_processes(local.uid, self.consumer).into_iter().any(is_awaited)
                && !machine.has_competitor(local.uid, self.consumer, &self.unreachable)
        })
    }
}

fn is_known(local: &LocalQueue, consumer: Id128) -> bool {
    local.replica.group.read(|machine| machine.knows_consumer(local.uid, consumer))
}

/// The processes of the queue's other consumers.
async fn other_processes(local: &LocalQueue, consumer: Id128) -> Result<Vec<NodeProcess>, Status> {
    let replica = &local.replica;
    let term = replica.group.leadership().borrow().term;
    if replica.group.read(Machine::term) < term {
        // The last leases that the previous leader granted may not be applied here yet. The `Tick` is a
        // barrier for them.
        replica.batcher.submit(Command::from(CommandKind::Tick(Tick {}))).await?;
    }
    Ok(replica.group.read(|machine| machine.other_processes(local.uid, consumer)))
}

/// Ends the leases of dead processes. Returns the processes that are dead or silent.
async fn return_leases(
    state: &NodeState,
    local: &LocalQueue,
    consumer: Id128,
) -> Result<Vec<NodeProcess>, Status> {
    let processes = other_processes(local, consumer).await?;
    let mut unreachable = Vec::new();
    for (process, liveness) in find_unreachable(state, processes).await {
        if liveness == Liveness::Dead {
            return_leases_of(local, process).await?;
        }
        unreachable.push(process);
    }
    Ok(unreachable)
}

/// Returns the leases of a dead process to the queue, once its streams are detached.
async fn return_leases_of(local: &LocalQueue, process: NodeProcess) -> Result<(), Status> {
    let replica = &local.replica;
    let detached =
        replica.wait_until(|machine| (!machine.has_claim(local.uid, process, Claim::Stream)).then_some(()));
    if timeout(DETACH_TIMEOUT, detached).await.is_err() {
        // A stream that is still attached shows that the process may be alive.
        return Ok(());
    }
    match replica.batcher.submit(Command::from(CommandKind::Detach(process.detach(local.uid)))).await? {
        Reply::Done => Ok(()),
        // Fail, so that the client retries: a queue that was closed for a move may open again, with these
        // leases.
        other => Err(status::unexpected_reply(other)),
    }
}

/// Filters `processes` to those that have an attached stream and are dead or silent.
async fn with_unreachable_streams(
    state: &NodeState,
    local: &LocalQueue,
    mut processes: Vec<NodeProcess>,
) -> Vec<NodeProcess> {
    let group = &local.replica.group;
    group.read(|machine| processes.retain(|process| machine.has_claim(local.uid, *process, Claim::Stream)));
    find_unreachable(state, processes).await.into_iter().map(|(process, _)| process).collect()
}
