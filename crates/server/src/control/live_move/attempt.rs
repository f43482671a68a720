//! One attempt at a live move. It copies the queue's rows, replays the changes made in the meantime, and
//! closes the queue only for the last few changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_raft::Pace;
use phalanx_raft::checkpoint::move_reader::{MoveJournal, MoveRows};
use phalanx_state_machine::catalog::{Migration, QueueState};
use phalanx_state_machine::command::{CommandKind, HandOver, HandOverStep, MoveStep, StepMove};
use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;
use tonic::Status;

use super::destination::Destination;
use super::{MoveFailure, WantedMove, record};
use crate::control::copy_room::check_room;
use crate::control::queue_balancer::is_backup_running;
use crate::replica::Replica;
use crate::routing::dependencies;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_local;

/// How long the queue may stay closed while the destination applies the last changes.
const CLOSED_TIME: Duration = Duration::from_millis(600);
/// A move is aborted if the destination's backlog of changes has not shrunk for this long.
const GAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between progress reports to the catalog.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between checks of the free disk space.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between checks whether the closed queues still have streams.
const STREAMS_POLL: Duration = Duration::from_millis(1);

pub(super) struct Attempt<'a> {
    state: &'a NodeState,
    source: &'a Replica,
    wanted: WantedMove,
    copied_bytes: AtomicU64,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(state: &'a NodeState, source: &'a Replica, wanted: WantedMove) -> Self {
        Self { state, source, wanted, copied_bytes: AtomicU64::new(0) }
    }

    /// Runs the attempt. On success the queue is closed, and the destination has proved that it has the same
    /// state.
    pub(super) async fn run(&self) -> Result<(), MoveFailure> {
        let migration = self.wanted.migration;
        let uids = self.mark_queues().await?;
        let bytes_of = |uid| {
            self.source.group.read(|machine| machine.queue_usage(uid, 1).pop().filter(|one| one.uid == uid))
        };
        let total_bytes = uids.iter().filter_map(|uid| bytes_of(*uid)).map(|usage| usage.bytes).sum();
        let destination = Destination::begin(self.state, self.source, migration, &self.copied_bytes).await?;
        let group = Arc::clone(&self.source.group);
        let (journal, rows) = MoveJournal::begin(group, migration.id, migration.row_uids_through).await?;
        let outcome = tokio::select! {
            biased;
            why = journal.keep_spooling() => Err(why.into()),
            why = self.watch_room(total_bytes) => Err(MoveFailure::Final(why)),
            error = self.keep_reporting() => Err(error.into()),
            outcome = self.copy(rows, &journal, destination).boxed() => outcome,
        };
        if outcome.is_ok() {
            self.wait_for_streams(&uids).await;
        } else {
            // Reopen directly, so that clients need not wait for the catalog. If this fails, the catalog's
            // next step reopens the queue.
            _ = self.hand_over(HandOverStep::Reopen, Vec::new()).await;
        }
        outcome
    }

    /// Tells the source which queues move, and returns them.
    async fn mark_queues(&self) -> Result<Vec<QueueUid>, Status> {
        let WantedMove { uid, migration, .. } = self.wanted;
        let catalog = self.state.catalog();
        let all = catalog.group.read(|machine| {
            let catalog = machine.catalog_state()?;
            Some(catalog.migrating_with(catalog.queue(uid)?).map(|entry| entry.uid).collect())
        });
        let mut all: Vec<QueueUid> = all.unwrap_or_default();
        // Later subscriptions come through the journal, or are created on the destination.
        all.retain(|uid| *uid <= migration.id);
        // This reopens queues that an earlier attempt has closed. Until then, pending creations cannot
        // complete.
        self.hand_over(HandOverStep::Copy, all.clone()).await?;
        let created = catalog.wait_until(|machine| {
            let catalog = machine.catalog_state()?;
            let mut entries = all.iter().filter_map(|uid| catalog.queue(*uid));
            entries.all(|entry| entry.state() != QueueState::Creating).then_some(())
        });
        created.await.ok_or_else(|| self.source.not_leader())?;
        self.hand_over(HandOverStep::Copy, all.clone()).await.map(|()| all)
    }

    /// Returns when the rest of the copy does not fit on the disks. Clients have priority, so the move is
    /// aborted before any send is rejected for lack of space.
    async fn watch_room(&self, total_bytes: u64) -> String {
        loop {
            let copied_bytes = self.copied_bytes.load(Ordering::Relaxed);
            if let Err(why) = check_room(self.state, self.wanted.migration.shard, total_bytes, copied_bytes) {
                return why;
            }
            tokio::time::sleep(ROOM_INTERVAL).await;
        }
    }

    /// Waits for the streams of the closed queues. They may still be reading the bodies of auto-acknowledged
    /// messages, which the source deletes after the switch.
    async fn wait_for_streams(&self, uids: &[QueueUid]) {
        let until = Instant::now() + CLOSED_TIME;
        while self.state.dispatcher.directory.has_auto_ack_streams_of(uids) && Instant::now() < until {
            tokio::time::sleep(STREAMS_POLL).await;
        }
    }

    async fn copy(
        &self,
        mut rows: MoveRows,
        journal: &MoveJournal,
        mut destination: Destination<'_>,
    ) -> Result<(), MoveFailure> {
        let WantedMove { uid, from, migration } = self.wanted;
        let mut read = rows.next_rows().await?;
        while !read.is_empty() {
            let (next, sent) = futures::future::join(rows.next_rows(), destination.send_rows(read)).await;
            sent?;
            read = next?;
        }
        drop(rows);
        destination.prepare_queue().await?;
        catch_up(journal, &mut destination).await?;
        self.check_before_closing(&destination).await?;
        catch_up(journal, &mut destination).await?;
        let began = Instant::now();
        let closing = tokio::time::timeout(
            closed_time(migration, self.state.groups.pace()),
            self.close(journal, &mut destination),
        );
        closing.await.map_err(|_| too_slow(migration))??;
        let closed_ms = began.elapsed().as_millis() as u64;
        let bytes = self.copied_bytes.load(Ordering::Relaxed);
        tracing::info!(
            uid,
            from,
            to = migration.shard,
            bytes,
            closed_ms,
            "a queue was copied to another shard"
        );
        Ok(())
    }

    async fn check_before_closing(&self, destination: &Destination<'_>) -> Result<(), MoveFailure> {
        destination.check_shift().await?;
        if self.wanted.migration.is_automatic && is_backup_running(self.state).await {
            return Err(MoveFailure::Final("the switch would have failed a running backup".to_owned()));
        }
        // This checks that the catalog is available. Without it, the queue would stay closed.
        Ok(self.report_progress().await?)
    }

    async fn close(
        &self,
        journal: &MoveJournal,
        destination: &mut Destination<'_>,
    ) -> Result<(), MoveFailure> {
        self.hand_over(HandOverStep::Close, Vec::new()).await?;
        loop {
            let page = journal.next_page().await?;
            let proof = journal.proof(self.wanted.uid).await?;
            destination.send_changes(page, proof).await?;
            if proof.is_some() {
                // The copy lacks the messages that have left the queue, and so depends on their targets, too.
                let shard = self.wanted.migration.shard;
                return Ok(dependencies::record(self.state, shard, self.source.id()).boxed().await?);
            }
        }
    }

    async fn keep_reporting(&self) -> Status {
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            if let Err(error) = self.report_progress().await {
                return error;
            }
        }
    }

    async fn report_progress(&self) -> Result<(), Status> {
        let copied_bytes = self.copied_bytes.load(Ordering::Relaxed);
        record(self.state, StepMove { copied_bytes, ..self.wanted.step(MoveStep::Progress) }).await.map(drop)
    }

    async fn hand_over(&self, step: HandOverStep, colocated: Vec<QueueUid>) -> Result<(), Status> {
        let WantedMove { uid, migration, .. } = self.wanted;
        let command = HandOver { uid, migration_id: migration.id, step: step.into(), colocated };
        run_local(self.source, CommandKind::HandOver(command).into()).boxed().await.map(drop)
    }
}

/// How long the queue may stay closed. An operator's move gets more time on a slow cluster, and with each
/// attempt. The balancer's move does not, because nobody has asked for such a pause.
fn closed_time(migration: Migration, pace: Pace) -> Duration {
    if migration.is_automatic { CLOSED_TIME } else { pace.allow(CLOSED_TIME) * migration.attempts }
}

/// The failure after a timeout. The balancer's moves are not retried, because the pauses could add up for a
/// waiting client.
fn too_slow(migration: Migration) -> MoveFailure {
    let why = "the last changes took too long".to_owned();
    if migration.is_automatic { MoveFailure::Final(why) } else { MoveFailure::Interrupted(why) }
}

/// Sends changes until at most a page of them is left.
async fn catch_up(journal: &MoveJournal, destination: &mut Destination<'_>) -> Result<(), MoveFailure> {
    let mut fewest = u64::MAX;
    let mut gained = Instant::now();
    loop {
        destination.send_changes(journal.next_page().await?, None).await?;
        let left = journal.page_count().await?;
        if left <= 1 {
            return Ok(());
        }
        if left < fewest {
            fewest = left;
            gained = Instant::now();
        } else if gained.elapsed() > GAIN_TIMEOUT {
            return Err(MoveFailure::Final("it changes faster than the other shard can catch up".to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_operators_move_may_pause_longer_or_again() {
        let manual = Migration { attempts: 3, ..Migration::default() };
        let slow = Pace { sync: Duration::from_secs(1), ..Pace::default() };
        assert_eq!(closed_time(manual, Pace::default()), CLOSED_TIME * 3);
        assert!(closed_time(manual, slow) > 3 * slow.sync);
        assert!(matches!(too_slow(manual), MoveFailure::Interrupted(_)));
        let automatic = Migration { is_automatic: true, ..manual };
        assert_eq!(closed_time(automatic, slow), CLOSED_TIME);
        assert!(matches!(too_slow(automatic), MoveFailure::Final(_)));
    }
}
