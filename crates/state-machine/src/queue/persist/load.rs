//! Loads a queue from the rows of its checkpoint.
//!
//! No row is trusted: each is checked against the rows before it, and no size in a row decides an allocation.
//! Chains and indexes are not stored, so they are rebuilt. Rows of messages below `start_sequence` are
//! garbage.

use bytes::Bytes;

use crate::command::{PutQueue, QueueKind, Source};
use crate::ids::{QueueUid, Sequence};
use crate::invariants::ensure;
use crate::limits::{COUNTER_END, SOURCES_MAX};
use crate::machine::LoadError;
use crate::queue::books::BooksState;
use crate::queue::persist::rows::{decode, parse_number};
use crate::queue::store::bookkeeping::Bookkeeping;
use crate::queue::store::consumers::Consumers;
use crate::queue::store::idempotency::IdempotencyLoader;
use crate::queue::store::inboxes::Inboxes;
use crate::queue::store::messages::MessagesLoader;
use crate::queue::timers::idle_expiry::IdleExpiry;
use crate::queue::timers::revisions::Revisions;
use crate::queue::{Queue, Totals};
use crate::rows::{QueueRow, Table};

/// A queue that is being loaded.
pub(crate) struct QueueLoader {
    queue: Queue,
    messages: MessagesLoader,
    idempotency: IdempotencyLoader,
}

/// Whether a queue of that kind has such a source.
fn source_fits(kind: QueueKind, source: Option<&Source>) -> bool {
    let target = source.map(|source| source.target);
    match kind {
        QueueKind::Queue | QueueKind::Topic => target.is_none(),
        QueueKind::Subscription => target == Some(0),
        QueueKind::Binding => target.is_some_and(|target| target != 0),
    }
}

/// What the row says of a queue, as in the command that created it.
fn put_of_row(row_uid: QueueUid, row: &QueueRow) -> Result<PutQueue, LoadError> {
    let put = PutQueue {
        uid: if row.uid == 0 { row_uid } else { row.uid },
        version: row.version,
        namespace: row.namespace.clone(),
        name: row.name.clone(),
        settings: row.settings.clone(),
        first_token: row.next_token,
        kind: row.kind,
        source: row.source.clone(),
        start: None,
        declared_traits: row.declared_traits,
        gap_ms: 0,
    };
    ensure(QueueKind::try_from(row.kind).is_ok(), "a queue of an unknown kind")?;
    ensure(source_fits(put.kind(), put.source.as_ref()), "a source that does not fit")?;
    Ok(put)
}

fn load_totals(row: &QueueRow) -> Result<Totals, LoadError> {
    let totals = Totals {
        sent: row.sent_total,
        acked: row.acked_total,
        rejected: row.rejected_total,
        delivered: row.delivered_total,
        redelivered: row.redelivered_total,
        expired: row.expired_total,
        dead: row.dead_letter_total,
        dropped: row.dropped_total,
    };
    let Totals { sent, acked, rejected, delivered, redelivered, expired, dead, dropped } = totals;
    let all = [sent, acked, rejected, delivered, redelivered, expired, dead, dropped];
    ensure(all.iter().all(|total| *total < COUNTER_END), "a counter beyond all bounds")?;
    Ok(totals)
}

fn load_inboxes(row: &QueueRow, is_binding: bool) -> Result<Inboxes, LoadError> {
    ensure(!is_binding || row.inboxes.is_empty(), "a binding with an inbox")?;
    ensure(row.inboxes.len() <= SOURCES_MAX, "too many bindings feed it")?;
    let inboxes = Inboxes::of_rows(&row.inboxes, row.inbox_epoch);
    ensure(inboxes.to_rows() == row.inboxes, "inboxes out of order")?;
    Ok(inboxes)
}

impl QueueLoader {
    /// Begins with the row of the queue itself.
    pub(crate) fn new(uid: QueueUid, suffix: &[u8], value: &Bytes) -> Result<Self, LoadError> {
        ensure(suffix.is_empty(), "a queue row with a place")?;
        let row: QueueRow = decode(value, "queue row")?;
        let put = put_of_row(uid, &row)?;
        let mut queue = Queue::with_row_uid(&put, uid);
        queue.role.load(&row)?;
        queue.idle_expiry = IdleExpiry::of_row(&row);
        queue.inboxes = load_inboxes(&row, queue.binding_target().is_some())?.into();
        queue.consumers = Consumers::of_row(&row)?;
        queue.priority_turn = row.priority_turn;
        queue.revisions = Revisions::of_rows(&row.revisions)?;
        queue.totals = load_totals(&row)?;
        queue.books = BooksState::of_row(row.books.as_ref(), row.acked_total)?;
        let order = queue.role.order(&put.settings);
        let messages = MessagesLoader::new(&row, order, queue.kind() == QueueKind::Queue)?;
        Ok(Self { queue, messages, idempotency: IdempotencyLoader::new(&row)? })
    }

    /// Takes a row, in key order. Payloads beyond `resident_left` stay in the checkpoint.
    pub(crate) fn load_row(
        &mut self,
        table: Table,
        suffix: &[u8],
        value: &Bytes,
        resident_left: &mut u64,
        topic: Option<&Queue>,
    ) -> Result<(), LoadError> {
        match table {
            Table::Queue => Err("a second queue row".into()),
            Table::Consumers => {
                let number = parse_number(suffix)?;
                let next_token = self.messages.next_token();
                self.queue.consumers.load_row(number, &decode(value, "consumer row")?, next_token)
            }
            Table::Pages if self.queue.subscription().is_some() => {
                let topic = topic.map(|topic| &topic.messages);
                self.messages.load_references(parse_number(suffix)?, value, topic, self.queue.traits())
            }
            Table::Pages => self.messages.load_page(parse_number(suffix)?, value, resident_left),
            Table::PageStates => self.messages.load_page_state(parse_number(suffix)?, value),
            Table::Leases => {
                let consumers = &mut self.queue.consumers;
                self.messages.load_leases(parse_number(suffix)?, &decode(value, "lease row")?, consumers)
            }
            Table::SettleResults => self.queue.consumers.load_results(suffix, &decode(value, "answers row")?),
            Table::Producers
            | Table::SendResults
            | Table::Dedup
            | Table::SendRequests
            | Table::ReceiveRequests => self.idempotency.load_row(table, suffix, value),
            Table::Matches => {
                let chunk = parse_number(suffix)?;
                let cursor = self.messages.next_sequence();
                self.queue.role.load_matches(chunk, decode(value, "match row")?, cursor)
            }
            Table::Copies => self.queue.load_copy(parse_number(suffix)?, decode(value, "row of a copy")?),
            Table::Schedules => self.queue.schedules.load_row(suffix, decode(value, "schedule row")?),
            Table::RecordProducers => {
                self.queue.load_record_producer(parse_number(suffix)?, decode(value, "producer row")?)
            }
            Table::LogTransactions => {
                self.queue.load_transaction(parse_number(suffix)?, decode(value, "row of a transaction")?)
            }
            Table::GroupStates => {
                self.queue.group_states.load_row(suffix, &decode(value, "row of a group's state")?)
            }
        }
    }

    /// Takes an index in place of the pages from `first` on.
    pub(crate) fn load_page_index(&mut self, first: Sequence, index: &Bytes) -> Result<(), LoadError> {
        ensure(self.queue.subscription().is_none(), "a page index of a subscription")?;
        self.messages.load_page_index(first, index)
    }

    /// Does a part of [`Self::finish`], for about so many messages. No row may follow.
    pub(crate) fn prepare_some(&mut self, messages: usize) {
        self.messages.prepare_some(&mut self.queue.consumers, messages);
    }

    /// The uid of the queue, which may differ from the one in its keys.
    pub(crate) fn uid(&self) -> QueueUid {
        self.queue.uid()
    }

    /// The topic of a subscription.
    pub(crate) fn topic_uid(&self) -> Option<QueueUid> {
        self.queue.topic_uid()
    }

    /// The queue, and the key ranges that hold garbage.
    pub(crate) fn finish(self) -> Result<(Queue, Vec<(Bytes, Bytes)>), LoadError> {
        let Self { mut queue, messages, idempotency } = self;
        let (messages, has_garbage) = messages.finish(&mut queue.consumers)?;
        queue.consumers.finish_load(|sequence| messages.bytes_of(sequence))?;
        queue.messages = messages;
        queue.idempotency = idempotency.finish()?.into();
        queue.check_record_log()?;
        queue.check_copies()?;
        queue.load_hold_counts();
        queue.count_retained();
        queue.count_scheduled();
        queue.load_latest();
        queue.shrink();
        queue.bookkeeping = Bookkeeping::loaded(queue.messages.start_sequence());
        let garbage = if has_garbage { queue.purged_rows().to_vec() } else { Vec::new() };
        Ok((queue, garbage))
    }
}
