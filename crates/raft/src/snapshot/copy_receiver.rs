//! The receiving side of a *copy* (a resumable snapshot transfer): handles the steps of one call, and
//! responds to each.
//!
//! A follower passes the copy to Raft as the messages that its leader could have sent: a snapshot, then
//! appends.
//!
//! Invariant: it passes on only what the leader of this call knows to be committed.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendError};
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::copy_step::Step;
use tokio::time::Instant;

use super::ReceivedSnapshot;
use super::incoming::{Incoming, Work};
use super::snapshot_receiver::{ReceiveError, install};
use crate::checkpoint::writer::CheckpointStore;
use crate::group::Group;
use crate::transport::wire;
use crate::types::{LogId, Types, Vote};

/// How long one `Work` step loads rows, and how long it then applies entries. The sender's next entries wait
/// meanwhile.
const WORK_TIME: Duration = Duration::from_millis(100);
/// Pause while entries are being applied, or none can be taken.
const WORK_PAUSE: Duration = Duration::from_millis(2);

/// The receiver's state for one call.
pub(super) struct CopyReceiver {
    store: Arc<CheckpointStore>,
    call: u64,
    /// The open replica. `None` during a refill, where the caller installs the copy itself.
    follower: Option<Follower>,
    /// Index of the last entry that Raft was given.
    appended: u64,
    /// Raft gets no further entries before this, so that checkpoints keep up.
    next_append_at: Instant,
}

/// An open replica, and the vote of the leader that calls it.
#[derive(Clone)]
pub(super) struct Follower {
    pub group: Arc<Group>,
    pub vote: Vote,
}

impl CopyReceiver {
    pub(super) fn new(store: Arc<CheckpointStore>, follower: Option<Follower>) -> Self {
        Self { store, call: 0, follower, appended: 0, next_append_at: Instant::now() }
    }

    pub(super) async fn answer(&mut self, step: v1::CopyStep) -> Result<v1::CopyAnswer, ReceiveError> {
        let mut answer = v1::CopyAnswer::default();
        match self.take(step, &mut answer).await {
            Err(ReceiveError::Deposed(higher)) => answer.higher = Some(wire::encode_vote(&higher)),
            taken => taken?,
        }
        Ok(answer)
    }

    /// Takes the finished copy, for a replica that is not open.
    pub(super) async fn take_loaded(&self) -> Result<ReceivedSnapshot, ReceiveError> {
        self.run(|copy| copy.take_loaded(u64::MAX)).await
    }

    async fn take(&mut self, step: v1::CopyStep, answer: &mut v1::CopyAnswer) -> Result<(), ReceiveError> {
        match step.step.ok_or(ReceiveError::Order)? {
            Step::Begin(_) => answer.has_through = self.begin().await?,
            Step::Header(header) => self.run(move |copy| copy.take_header(header)).await?,
            Step::Marks(marks) => answer.missing = self.run(move |copy| copy.take_marks(marks)).await?,
            Step::Rows(rows) => self.run(move |copy| copy.take_rows(rows)).await?,
            Step::Trailer(trailer) => {
                let resident_bytes_max =
                    self.store.payload_budget().loadable_bytes(self.store.copies().group);
                self.run(move |copy| copy.take_trailer(trailer.row_count, resident_bytes_max)).await?;
            }
            Step::Entries(entries) => self.run(move |copy| copy.take_entries(entries.entries)).await?,
            Step::Work(work) => answer.is_done = self.work(work).await?,
        }
        Ok(())
    }

    async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Incoming) -> Result<T, ReceiveError> + Send + 'static,
    ) -> Result<T, ReceiveError> {
        self.store.copies().run(self.call, step).await
    }

    async fn begin(&mut self) -> Result<Option<v1::LogId>, ReceiveError> {
        // Check the vote first, so that a deposed leader cannot supersede the current leader's call.
        if let Some(follower) = &self.follower {
            follower.confirm_leader().await?;
        }
        self.call = self.store.copies().begin_call().await;
        let applied = self.follower.as_ref().and_then(Follower::applied).as_ref().map(wire::encode_id);
        self.run(move |copy| Ok(copy.begin(applied))).await
    }

    /// Loads, installs and applies the copy for a short time. Returns whether the replica has reached the
    /// requested index.
    async fn work(&mut self, work: v1::CopyWork) -> Result<bool, ReceiveError> {
        let until = Instant::now() + WORK_TIME;
        let follower = self.follower.clone();
        while Instant::now() < until {
            match (self.run(Incoming::load_step).await?, &follower) {
                (Work::Load, _) => {}
                (Work::Install, None) => return Ok(true),
                (Work::ApplyEntries, None) => return Err(ReceiveError::Order),
                (Work::Install, Some(follower)) => {
                    // Raft would drop the copy of a leader that it does not accept.
                    follower.confirm_leader().await?;
                    let received = self.run(move |copy| copy.take_loaded(work.committed)).await?;
                    install(&follower.group, follower.vote, received).await?;
                }
                (Work::ApplyEntries, Some(follower)) => return self.apply_entries(follower, work).await,
            }
        }
        Ok(false)
    }

    async fn apply_entries(&mut self, follower: &Follower, work: v1::CopyWork) -> Result<bool, ReceiveError> {
        // The time counts from here. On a slow disk, the job that has found nothing left to load can take all
        // of it, and then no step would ever append an entry.
        let until = Instant::now() + WORK_TIME;
        loop {
            let applied = follower.applied().ok_or(ReceiveError::Order)?.index;
            if applied >= work.index_at_least {
                // The sender takes a completed call as proof that its vote is accepted, so confirm that.
                return follower.confirm_leader().await.map(|()| true);
            }
            if Instant::now() >= until {
                return Ok(false);
            }
            let is_busy = applied < self.appended
                || Instant::now() < self.next_append_at
                || !self.store.copies().wal.takes_entries_of(follower.group.id());
            if is_busy || !self.append_next(follower, applied, work.committed).await? {
                tokio::time::sleep(WORK_PAUSE).await;
            }
        }
    }

    /// Appends the next spooled entries to Raft. Returns whether there were any.
    async fn append_next(
        &mut self,
        follower: &Follower,
        applied: u64,
        committed: u64,
    ) -> Result<bool, ReceiveError> {
        let ballot = Some(wire::encode_vote(&follower.vote));
        let context = Arc::clone(&follower.group.context);
        let next = self.run(move |copy| {
            let Some(append) = copy.next_entries(applied, committed)? else { return Ok(None) };
            context.check_entries(&append.entries).map_err(ReceiveError::Raft)?;
            let bytes: usize = append.entries.iter().map(|entry| entry.body.len()).sum();
            Ok(Some((wire::decode_append(v1::Append { ballot, ..append })?, bytes)))
        });
        let Some((append, bytes)) = next.await? else { return Ok(false) };
        self.appended = append.entries.last().map_or(applied, |entry| entry.log_id.index);
        follower.append(append).await?;
        self.next_append_at = Instant::now() + follower.group.wait_after(bytes);
        Ok(true)
    }
}

impl Follower {
    fn applied(&self) -> Option<LogId> {
        self.group.store().read(|state| state.applied)
    }

    /// Fails if Raft here knows a newer leader or candidate.
    async fn confirm_leader(&self) -> Result<(), ReceiveError> {
        let heartbeat = AppendEntriesRequest {
            vote: self.vote,
            prev_log_id: None,
            leader_commit: None,
            entries: Vec::new(),
        };
        self.append(heartbeat).await
    }

    async fn append(&self, append: AppendEntriesRequest<Types>) -> Result<(), ReceiveError> {
        let response = self.group.raft().append_entries(append).await;
        match response.map_err(|error| ReceiveError::Raft(error.to_string()))? {
            Ok(_) => Ok(()),
            Err(AppendError::HigherVote(higher)) => Err(ReceiveError::Deposed(higher)),
            Err(AppendError::Conflict { log_id, .. }) => {
                Err(ReceiveError::Raft(format!("the log lacks entry {log_id}")))
            }
        }
    }
}
