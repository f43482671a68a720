//! Writes the numbered steps of a live move to the destination shard's log.
//!
//! Digests include machine times, which may differ between two shards. In that case the destination gets
//! shifted times and compares only counters. A *witness*, a temporary state machine on this node, applies the
//! same steps unshifted and compares the digest.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt as _;
use phalanx_levels::Feature;
use phalanx_state_machine::catalog::Migration;
use phalanx_state_machine::command::{Batch, CatchUp, CommandKind, MoveProof, Restore, RestoredRow, Tick};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::limits::{PREPARED_MESSAGES_MAX, WALL_STEP_MIN_MS};
use phalanx_state_machine::machine::{Entry, Machine};
use phalanx_state_machine::rows;
use tonic::Status;

use super::MoveFailure;
use crate::replica::Replica;
use crate::routing::clock_shift;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{reply_result, run_local, run_with_retry, runs_of};
use crate::status;

/// Maximum number of messages in a page row.
const PAGE_MESSAGES_MAX: usize = 64;

pub(super) struct Destination<'a> {
    state: &'a NodeState,
    source: &'a Replica,
    migration: Migration,
    copied_bytes: &'a AtomicU64,
    last_step: u64,
    /// The destination's machine time minus the source's, in milliseconds.
    shift_ms: i64,
    /// The witness, if the machine times differ. It keeps no payloads.
    witness: Option<Box<Machine>>,
    /// The uid in the keys of the rows that are being sent.
    row_uid: Option<QueueUid>,
    /// The number of page rows that have been sent for that uid.
    page_count: usize,
}

impl<'a> Destination<'a> {
    pub(super) async fn begin(
        state: &'a NodeState,
        source: &'a Replica,
        migration: Migration,
        copied_bytes: &'a AtomicU64,
    ) -> Result<Self, MoveFailure> {
        let mut this = Self {
            state,
            source,
            migration,
            copied_bytes,
            last_step: 0,
            shift_ms: 0,
            witness: Some(Box::new(Machine::shard(migration.shard))),
            row_uid: None,
            page_count: 0,
        };
        // An empty step discards earlier copies, and brings the clock of an idle shard up to date.
        this.restore(Vec::new()).await?;
        this.shift_ms = this.measure_shift_ms().await?;
        if this.shift_ms == 0 {
            this.witness = None;
        }
        Ok(this)
    }

    pub(super) async fn send_rows(&mut self, all: Vec<RestoredRow>) -> Result<(), MoveFailure> {
        let mut unsent = Vec::with_capacity(all.len());
        for row in all {
            let row_uid = rows::row_uid_of(&row.key);
            if row_uid != self.row_uid {
                if self.preparing_steps() > 0 {
                    self.restore(std::mem::take(&mut unsent)).await?;
                }
                self.prepare_queue().await?;
                self.row_uid = row_uid;
            }
            self.page_count += usize::from(rows::parse_page_key(&row.key).is_some());
            unsent.push(row);
        }
        self.restore(unsent).await
    }

    /// Makes the destination build the indexes of the last queue in several steps. Doing it in one entry
    /// would stall the destination's other queues.
    pub(super) async fn prepare_queue(&mut self) -> Result<(), MoveFailure> {
        for _ in 0..self.preparing_steps() {
            self.catch_up(CatchUp { only_prepares: true, ..CatchUp::default() }).await?;
        }
        self.page_count = 0;
        Ok(())
    }

    pub(super) async fn send_changes(
        &mut self,
        entries: Vec<Bytes>,
        proof: Option<MoveProof>,
    ) -> Result<(), MoveFailure> {
        let mut runs = runs_of(&entries, self.state.command_bytes_max()).into_iter().peekable();
        while let Some(run) = runs.next() {
            let proof = proof.filter(|_| runs.peek().is_none());
            self.catch_up(CatchUp { entries: run.to_vec(), proof, ..CatchUp::default() }).await?;
        }
        Ok(())
    }

    /// Fails if the clocks of the shards have moved apart since the beginning.
    pub(super) async fn check_shift(&self) -> Result<(), MoveFailure> {
        run_local(self.source, CommandKind::Tick(Tick {}).into()).await?;
        if self.measure_shift_ms().await?.abs_diff(self.shift_ms) >= WALL_STEP_MIN_MS {
            return Err(MoveFailure::Interrupted("the clock of a shard was set".to_owned()));
        }
        Ok(())
    }

    fn preparing_steps(&self) -> usize {
        self.page_count * PAGE_MESSAGES_MAX / PREPARED_MESSAGES_MAX
    }

    async fn measure_shift_ms(&self) -> Result<i64, Status> {
        clock_shift::measure_ms(self.state, self.source, self.migration.shard).await
    }

    async fn restore(&mut self, rows: Vec<RestoredRow>) -> Result<(), MoveFailure> {
        let shifted = rows.iter().map(|row| row.fully_shifted(self.shift_ms)).collect::<Result<Vec<_>, _>>();
        let shifted = shifted.map_err(|error| MoveFailure::Final(error.to_string()))?;
        let mut unshifted = rows.into_iter();
        for run in runs_of(&shifted, self.state.command_bytes_max()) {
            self.last_step += 1;
            let step = Restore {
                uids_above: self.migration.id,
                uids_through: self.migration.row_uids_through,
                step: self.last_step,
                ..Restore::default()
            };
            let rows = unshifted.by_ref().take(run.len()).collect();
            self.show_witness(CommandKind::Restore(Restore { rows, ..step.clone() })).await?;
            self.send(CommandKind::Restore(Restore { rows: run.to_vec(), ..step })).await?;
        }
        Ok(())
    }

    async fn catch_up(&mut self, step: CatchUp) -> Result<(), MoveFailure> {
        self.last_step += 1;
        let step = CatchUp { migration_id: self.migration.id, step: self.last_step, ..step };
        self.show_witness(CommandKind::CatchUp(step.clone())).await?;
        self.send(CommandKind::CatchUp(CatchUp { shift_ms: self.shift_ms, ..step })).await
    }

    async fn send(&self, step: CommandKind) -> Result<(), MoveFailure> {
        let bytes = step.encoded_len() as u64;
        match run_with_retry(self.state, self.migration.shard, step).boxed().await {
            Err(error) if status::is_transient(&error) => {
                return Err(MoveFailure::Final(format!(
                    "the other shard is unavailable: {}",
                    error.message()
                )));
            }
            outcome => outcome?,
        };
        self.copied_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    async fn show_witness(&mut self, step: CommandKind) -> Result<(), MoveFailure> {
        let Some(mut witness) = self.witness.take() else { return Ok(()) };
        let batch = Batch { level: Feature::LiveMoves.level(), ..Batch::new(0, vec![step.into()]) };
        let entry = Entry { index: self.last_step, term: 0, batch };
        let applying = self.state.groups.on_disk(move |_, _| {
            let replies = witness.apply_without_effects(entry).replies;
            drop(witness.take_changes());
            witness.checkpoint_done(true);
            Ok((witness, replies))
        });
        let (witness, replies) = applying.await.map_err(|error| error.to_string())?;
        self.witness = Some(witness);
        Ok(replies.iter().try_for_each(|reply| reply_result(reply).map(drop))?)
    }
}
