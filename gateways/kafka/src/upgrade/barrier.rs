//! Delays a partition's end offset until staged transactions have finished (ADR 0054). Transactions with
//! markers need no such barrier.
//!
//! A transaction is *closing* once it has offsets of a group, or is committing. From then on it can commit
//! even though its member has lost its partitions. Their next owner restores its state up to the end offset
//! of a changelog, so it gets that offset only after the outcome. Any gateway can find these transactions in
//! the journal. A topic config makes end offsets wait for all open transactions, including those of the
//! application that asks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx_client::{Error, Message, TopicLog};
use phalanx_levels::Feature;
use prost::Message as _;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::{Instant, sleep, timeout_at};

use crate::codec::ErrorCode;
use crate::coordinator::journal::{OWNER_KEY, TOPIC};
use crate::coordinator::rows::{Row, TransactionPhase, TransactionRow};
use crate::gateway::GatewayState;
use crate::topics::KafkaTopic;

/// How long a request waits for transactions. After the timeout, its client is told to retry.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The interval at which a transaction's row is polled.
const POLL: Duration = Duration::from_millis(20);

/// Selects the transactions to wait for.
type Selection = fn(&TransactionRow) -> bool;
type Rows = Vec<Arc<TransactionRow>>;

/// The open staged transactions that this gateway has read from the journal. The journal is read only when a
/// client asks for an end offset.
#[derive(Default)]
pub(crate) struct StagedTransactions {
    /// The cluster has been upgraded, and the last staged transaction has ended.
    are_over: AtomicBool,
    reader: Mutex<JournalReader>,
    begun_reads: AtomicU64,
}

#[derive(Default)]
struct JournalReader {
    /// The journal's owner row. It changes with the coordinator, and therefore after a restore, which changes
    /// the meaning of offsets.
    owner: Bytes,
    next_offset: u64,
    /// The open staged transactions, by row key.
    pending: HashMap<Bytes, Arc<TransactionRow>>,
    /// The number of the last read that has reached the end.
    finished_read: u64,
}

/// Waits for staged transactions on behalf of one request, with one deadline for all its partitions.
pub(crate) struct Barrier<'a> {
    gateway: &'a GatewayState,
    /// Wait only for committing transactions. Set for `read_committed`, whose end offset in Kafka lies before
    /// open transactions.
    pub(crate) only_commits: bool,
    deadline: Instant,
    open: OnceCell<Option<Rows>>,
}

impl<'a> Barrier<'a> {
    pub(crate) fn new(gateway: &'a GatewayState, only_commits: bool) -> Self {
        Self { gateway, only_commits, deadline: Instant::now() + WAIT_MAX, open: OnceCell::new() }
    }

    /// Waits for the transactions that the end offset of this partition must cover.
    pub(crate) async fn wait(&self, topic: &KafkaTopic, partition: i32) -> Result<(), ErrorCode> {
        self.wait_for(topic, partition, is_closing).await
    }

    /// Like [`Self::wait`], but by default only for committing transactions. For requests that no state
    /// restore relies on, and that the producer of a closing transaction may send itself.
    pub(crate) async fn wait_for_commits(&self, topic: &KafkaTopic, partition: i32) -> Result<(), ErrorCode> {
        self.wait_for(topic, partition, is_committing).await
    }

    async fn wait_for(&self, topic: &KafkaTopic, partition: i32, usual: Selection) -> Result<(), ErrorCode> {
        let awaits_open = !self.only_commits && topic.configs.awaits_open_transactions();
        let is_awaited = if awaits_open {
            is_open
        } else if self.only_commits {
            is_committing
        } else {
            usual
        };
        let journal = self.gateway.own.log(TOPIC);
        let read = || async { self.gateway.staged.read(self.gateway, &journal).await.ok() };
        for row in self.open.get_or_init(read).await.as_ref().ok_or(ErrorCode::LeaderNotAvailable)? {
            // If the row does not list its partitions, assume all compacted topics, as changelogs are.
            let is_concerned = row.has_partition(&topic.name, partition).unwrap_or(topic.is_compacted);
            if is_concerned && is_awaited(row) {
                let ended = timeout_at(self.deadline, until_ended(&journal, row, is_awaited)).await;
                ended.ok().and_then(Result::ok).ok_or(ErrorCode::LeaderNotAvailable)?;
            }
        }
        Ok(())
    }
}

impl StagedTransactions {
    async fn read(&self, gateway: &GatewayState, journal: &TopicLog) -> Result<Rows, Error> {
        if self.are_over.load(Ordering::Relaxed) {
            return Ok(Vec::new());
        }
        let has_markers = gateway.features.has(Feature::Markers);
        let earlier_reads = self.begun_reads.load(Ordering::SeqCst);
        let mut reader = self.reader.lock().await;
        // All who wait for the lock share the next read.
        if reader.finished_read <= earlier_reads {
            let number = self.begun_reads.fetch_add(1, Ordering::SeqCst) + 1;
            match reader.catch_up(journal).await {
                Err(error) if error.is_queue_missing() => *reader = JournalReader::default(),
                outcome => outcome?,
            }
            reader.finished_read = number;
        }
        self.are_over.fetch_or(has_markers && reader.pending.is_empty(), Ordering::Relaxed);
        Ok(reader.pending.values().cloned().collect())
    }
}

impl JournalReader {
    async fn catch_up(&mut self, journal: &TopicLog) -> Result<(), Error> {
        // Compaction may have removed the deletion of a row, so the known ones are read by their keys.
        let keys = [OWNER_KEY.into()].into_iter().chain(self.pending.keys().cloned()).collect();
        let (latest, bounds) = tokio::try_join!(journal.latest(keys), journal.bounds())?;
        let mut latest = latest.into_iter();
        let owner = latest.next().flatten().map(|owner| owner.message.body).unwrap_or_default();
        if owner != self.owner || bounds.end_offset < self.next_offset {
            self.owner = Bytes::copy_from_slice(&owner);
            self.next_offset = 0;
        }
        self.pending.clear();
        latest.flatten().for_each(|fetched| self.note(&fetched.message));
        let mut end = bounds.end_offset;
        while self.next_offset < end {
            let page = journal.fetch(self.next_offset, 0).await?;
            if page.bounds.end_offset < self.next_offset {
                return Err(Error::Unavailable { message: "the journal was replaced".to_owned() });
            }
            if page.next_offset == self.next_offset {
                // A new leader has not applied everything yet.
                sleep(POLL).await;
                end = journal.bounds().await?.end_offset;
            }
            page.messages.iter().for_each(|fetched| self.note(&fetched.message));
            self.next_offset = page.next_offset;
            // A row that is rewritten meanwhile moves past the end that was read before.
            end = end.max(page.bounds.end_offset);
        }
        Ok(())
    }

    fn note(&mut self, message: &Message) {
        match selected_row(message, is_open) {
            Some(row) => self.pending.insert(TransactionRow::key(&row.id), Arc::new(row)),
            None => self.pending.remove(&message.group),
        };
    }
}

async fn until_ended(journal: &TopicLog, row: &TransactionRow, is_awaited: Selection) -> Result<(), Error> {
    let identity = |row: &TransactionRow| (row.producer_id, row.epoch, row.commit_count, row.stage_start);
    loop {
        let latest = journal.latest(vec![TransactionRow::key(&row.id)]).await?.pop().flatten();
        let current = latest.and_then(|fetched| selected_row(&fetched.message, is_awaited));
        if current.is_none_or(|current| identity(&current) != identity(row)) {
            return Ok(());
        }
        sleep(POLL).await;
    }
}

/// Decodes the row of a staged transaction, if `selection` matches it. Keeps only the first of its offsets:
/// they may be large, and one is enough to show that it has any.
fn selected_row(message: &Message, selection: Selection) -> Option<TransactionRow> {
    let row = Row::decode(message.body.clone()).ok()?.transaction.filter(TransactionRow::is_staged)?;
    selection(&row).then(|| TransactionRow { offsets: Vec::from_iter(row.offsets.first().cloned()), ..row })
}

fn is_committing(row: &TransactionRow) -> bool {
    row.phase() == TransactionPhase::Committing
}

fn is_closing(row: &TransactionRow) -> bool {
    is_committing(row) || !row.offsets.is_empty()
}

fn is_open(row: &TransactionRow) -> bool {
    is_committing(row) || row.phase() == TransactionPhase::Open
}
