//! The sending side of a *copy* (a resumable snapshot transfer): sends the rows of one checkpoint that the
//! receiver lacks, and all committed entries after it. The receiver first gets *marks* (keys and checksums),
//! and responds with the rows that it needs.
//!
//! Entries have priority and are not throttled, like those for any follower. So the log must keep only the
//! entries in transit, however long the rows take to send and load.
//!
//! Invariant: no timeout depends on the size of the checkpoint.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::copy_step::Step;
use phalanx_storage::checkpoint::RowMark;
use phalanx_storage::wal::LogEntry;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::copies::Copies;
use super::{TransferError, encode_rows, header_of};
use crate::blocking;
use crate::checkpoint::log_holds::LogHold;
use crate::checkpoint::reader::CheckpointReader;
use crate::machine_store::MachineStore;
use crate::transport::connections::Connections;
use crate::transport::wire;

/// The maximum number of steps in flight without a response.
const STEPS_IN_FLIGHT_MAX: usize = 4;
/// Chunks of rows that one step of marks stands for. The receiver may have to write that much for it.
const CHUNKS_PER_MARKS: usize = 8;
/// Entries in one step.
const STEP_ENTRIES_MAX: u64 = 4096;
/// How often entries are forwarded while rows wait for the throttle, or for a repair.
const FORWARD_INTERVAL: Duration = Duration::from_millis(100);
/// An empty step keeps the call open after the timeout of a step, divided by this. Each one delays the steps
/// behind it on a slow receiver, so they must be rare.
const KEEPALIVE_DIVISOR: u32 = 3;

/// The two directions of a call.
pub(super) struct Link {
    pub steps: mpsc::Sender<v1::CopyStep>,
    pub answers: BoxStream<'static, Result<v1::CopyAnswer, Status>>,
    /// How long one step may take.
    pub timeout: Duration,
}

/// The sender's state for one call.
pub(super) struct CopySender {
    store: MachineStore,
    connections: Arc<Connections>,
    link: Link,
    /// Index of the last entry that was sent, or that the receiver does not need.
    forwarded: u64,
    /// The value of `forwarded` at each step that has no response yet.
    unanswered: VecDeque<u64>,
    last_sent_at: Instant,
    hold: LogHold,
}

fn unreadable(error: impl ToString) -> TransferError {
    TransferError::Source(error.to_string())
}

impl Link {
    async fn next_answer(&mut self) -> Result<v1::CopyAnswer, TransferError> {
        let next = timeout(self.timeout, self.answers.next()).await;
        let answer =
            next.map_err(|_| TransferError::TimedOut(self.timeout))?.ok_or(TransferError::Ended)??;
        match answer.higher {
            Some(higher) => {
                Err(TransferError::Deposed(wire::decode_vote(Some(higher)).map_err(Status::from)?))
            }
            None => Ok(answer),
        }
    }
}

impl CopySender {
    /// Continues a call whose `begin` was sent, until the receiver is done. It then has at least the state
    /// after entry `index_min`.
    pub(super) async fn run(
        store: MachineStore,
        connections: Arc<Connections>,
        mut link: Link,
        index_min: u64,
    ) -> Result<(), TransferError> {
        let has_through = link.next_answer().await?.has_through.map(|id| id.index);
        let copies = store.checkpoint().copies();
        let purged = copies.wal.state(copies.group).purged.map_or(0, |(_, index)| index);
        let continued = has_through.filter(|index| *index >= purged);
        let forwarded = continued.unwrap_or(purged);
        let hold = copies.holds.hold_after(forwarded);
        let unanswered = VecDeque::new();
        let last_sent_at = Instant::now();
        let mut sender = Self { store, connections, link, forwarded, unanswered, last_sent_at, hold };
        if continued.is_none() {
            sender.send_checkpoint(index_min).await?;
        }
        loop {
            let committed = sender.forward_entries().await?;
            if sender.ask(Step::Work(v1::CopyWork { committed, index_at_least: index_min })).await?.is_done {
                return Ok(());
            }
        }
    }

    fn copies(&self) -> &Copies {
        self.store.checkpoint().copies()
    }

    async fn send_checkpoint(&mut self, index_min: u64) -> Result<(), TransferError> {
        let mut reader = self.store.checkpoint().stream().await.map_err(unreadable)?;
        let manifest = reader.manifest().clone();
        let index = manifest.fields.index;
        if index < index_min {
            return Err(unreadable(format!("it is of entry {index}, before {index_min}")));
        }
        self.forwarded = index;
        let header =
            v1::CopyHeader { state: Some(header_of(&manifest.fields)), row_bytes: manifest.row_bytes };
        self.send(Step::Header(header)).await?;
        let marks_bytes = CHUNKS_PER_MARKS * self.copies().chunk_bytes;
        let mut sent_bytes = 0;
        loop {
            let marks = self.forward_during(reader.next_marks(marks_bytes)).await?.map_err(unreadable)?;
            if marks.is_empty() {
                break;
            }
            let missing = self.find_missing(marks).await?;
            sent_bytes += missing.iter().map(RowMark::row_bytes).sum::<usize>();
            self.send_rows(&reader, missing).await?;
        }
        let group_id = self.copies().group;
        let row_bytes = manifest.row_bytes;
        tracing::info!(group_id, index, row_bytes, sent_bytes, "the rows of a copy were sent");
        self.send(Step::Trailer(v1::SnapshotTrailer { row_count: manifest.row_count })).await
    }

    async fn find_missing(&mut self, marks: Vec<RowMark>) -> Result<Vec<RowMark>, TransferError> {
        let encode = |RowMark { key, value_bytes, checksum }| v1::RowMark { key, value_bytes, checksum };
        let step = Step::Marks(v1::RowMarks { marks: marks.iter().cloned().map(encode).collect() });
        self.wait_for_turn(&step).await?;
        let positions = self.ask(step).await?.missing;
        let missing: Option<Vec<_>> = positions.iter().map(|at| marks.get(*at as usize).cloned()).collect();
        missing.ok_or_else(|| {
            Status::invalid_argument("the receiver requested a row that was not offered").into()
        })
    }

    async fn send_rows(
        &mut self,
        reader: &CheckpointReader,
        marks: Vec<RowMark>,
    ) -> Result<(), TransferError> {
        let mut marks = marks.into_iter().peekable();
        while marks.peek().is_some() {
            let mut keys: Vec<Bytes> = Vec::new();
            let mut bytes = 0;
            while let Some(mark) = marks.next_if(|_| bytes < self.copies().chunk_bytes) {
                bytes += mark.row_bytes();
                keys.push(mark.key);
            }
            let rows = self.forward_during(reader.read(keys)).await?.map_err(unreadable)?;
            let step = Step::Rows(encode_rows(rows));
            self.wait_for_turn(&step).await?;
            self.send(step).await?;
        }
        Ok(())
    }

    /// Waits for the throttle, and forwards entries meanwhile.
    async fn wait_for_turn(&mut self, step: &Step) -> Result<(), TransferError> {
        let connections = Arc::clone(&self.connections);
        self.forward_during(connections.snapshot_throttle.wait_to_send(step.encoded_len())).await?;
        self.forward_entries().await.map(drop)
    }

    async fn forward_during<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, TransferError> {
        let mut wait = pin!(wait);
        loop {
            if let Ok(outcome) = timeout(FORWARD_INTERVAL, wait.as_mut()).await {
                return Ok(outcome);
            }
            self.forward_entries().await?;
            if self.last_sent_at.elapsed() >= self.link.timeout / KEEPALIVE_DIVISOR {
                self.send(Step::Entries(v1::CopyEntries::default())).await?;
            }
        }
    }

    /// Sends the entries that this replica has applied by now. Returns the index of the last.
    async fn forward_entries(&mut self) -> Result<u64, TransferError> {
        if self.copies().is_closed() {
            return Err(unreadable("the replica was closed"));
        }
        let applied = self.store.read(|state| state.applied.map_or(0, |id| id.index));
        while self.forwarded < applied {
            let entries = read_entries(self.copies(), self.forwarded, applied).await?;
            self.forwarded += entries.len() as u64;
            let encode = |LogEntry { index, term, body }| v1::Entry { term, index, body };
            self.send(Step::Entries(v1::CopyEntries { entries: entries.into_iter().map(encode).collect() }))
                .await?;
        }
        Ok(applied)
    }

    async fn send(&mut self, step: Step) -> Result<(), TransferError> {
        while self.unanswered.len() >= STEPS_IN_FLIGHT_MAX {
            self.next_answer().await?;
        }
        let sent = timeout(self.link.timeout, self.link.steps.send(v1::CopyStep { step: Some(step) })).await;
        if sent.map_err(|_| TransferError::TimedOut(self.link.timeout))?.is_err() {
            // The call has ended, and its status says why.
            loop {
                self.next_answer().await?;
            }
        }
        self.unanswered.push_back(self.forwarded);
        self.last_sent_at = Instant::now();
        Ok(())
    }

    /// Sends a step and waits for its response.
    async fn ask(&mut self, step: Step) -> Result<v1::CopyAnswer, TransferError> {
        self.send(step).await?;
        loop {
            let answer = self.next_answer().await?;
            if self.unanswered.is_empty() {
                return Ok(answer);
            }
        }
    }

    async fn next_answer(&mut self) -> Result<v1::CopyAnswer, TransferError> {
        let answer = self.link.next_answer().await?;
        self.hold.move_to(self.unanswered.pop_front().ok_or(TransferError::Ended)?);
        Ok(answer)
    }
}

/// Reads at least one of the entries after `after`, up to and including `through`.
async fn read_entries(copies: &Copies, after: u64, through: u64) -> Result<Vec<LogEntry>, TransferError> {
    let group = copies.group;
    let bytes_max = copies.chunk_bytes;
    let indexes = after + 1..through.min(after + STEP_ENTRIES_MAX) + 1;
    if let Some(entries) = copies.wal.read_cached(group, indexes.clone(), bytes_max) {
        return Ok(entries);
    }
    let wal = Arc::clone(&copies.wal);
    let read = blocking::run(&copies.executor, move || wal.read_for_peer(group, indexes, bytes_max)).await;
    read.map_err(unreadable)?.map_err(|error| match error {
        phalanx_storage::Error::NotFound { .. } => TransferError::Overtaken,
        error => unreadable(error),
    })
}
