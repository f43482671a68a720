//! Moves messages to other queues, one call after the other, so that their order is kept. A send waits for
//! the messages that earlier transactions have left in an outbox (ADR 0100).
//!
//! A mover keeps its leases when a call is rejected, and bisects the call until it has found the offending
//! message. The protocol decides what happens to that message, and the others proceed.

mod batch;
mod copies;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_client::headers::deduplication::KEEP_RECENT;
use phalanx_client::{Consumer, Delivery, EndReason, Error, Id, Message, SettleItem};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::memory::{Account, Health};
use super::{RelayMemory, Source};
use crate::Features;
use crate::publish::Halving;
use batch::{Batch, CALL_BYTES_MAX, CALL_COPIES, MESSAGES_MAX};
use copies::Cleared;
pub use copies::{SendReport, send_copies};
use phalanx_levels::Feature;

/// Leased messages: one batch on its way, and one that arrives meanwhile.
const WINDOW: u32 = 2 * MESSAGES_MAX as u32;
/// A batch of this size does not wait for more messages, bytes.
const LINGER_BYTES_MAX: usize = 256 * 1024;

/// A consumer whose messages go to other queues.
pub struct Mover<'a> {
    source: Source<'a>,
    features: &'a Features,
    consumer: Consumer,
    account: Arc<Account>,
    window_bytes: u64,
    halving: Halving,
    /// Messages go one by one until one has succeeded.
    is_isolating: bool,
    /// A call has failed since the last receive, so a duplicate may be the retry of a copy.
    may_repeat: bool,
    cleared: Cleared,
}

/// A message, and what is to replace it.
pub struct Move<T = ()> {
    /// The source delivery, which is acknowledged when all copies are stored.
    pub delivery: Delivery,
    /// The copies to store. If there are none, the message is dropped.
    pub copies: Vec<Outgoing>,
    /// How each copy is stored exactly once.
    pub method: Method,
    /// What the books of the source count it as, unless all targets drop it as a duplicate.
    pub reason: EndReason,
    /// What the protocol needs when the move has ended.
    pub context: T,
}

/// A message for one target.
#[derive(Clone)]
pub struct Outgoing {
    /// `None`: that of the source. A transaction reaches no other.
    pub namespace: Option<Arc<str>>,
    /// The queue or topic.
    pub queue: Arc<str>,
    /// What it gets.
    pub message: Message,
}

/// How the copies of a message are stored exactly once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The copies are stored unchanged, in one transaction with the acknowledgement.
    Transaction,
    /// The copies are sent before the acknowledgement. Each must have a deduplication id.
    Send,
    /// A transaction, which omits the deduplication ids. Falls back to sends if there are too many copies or
    /// the transaction is rejected, so that one full target does not keep the message from the others.
    TransactionOrSend,
}

/// What has become of the first moves.
pub enum Progress<T> {
    /// The contexts of those that are complete.
    Moved(Vec<T>),
    /// At least one target lacks this message. The caller settles it, or puts it back with other copies.
    Rejected(Box<Move<T>>, SendReport),
}

impl<'a> Mover<'a> {
    /// Attaches the consumer.
    ///
    /// # Errors
    /// If the queue cannot be consumed now.
    pub async fn open(
        source: Source<'a>,
        features: &'a Features,
        memory: &RelayMemory,
    ) -> Result<Self, Error> {
        let account = memory.account("", 1 + CALL_COPIES);
        Ok(Self {
            source,
            features,
            window_bytes: account.window_bytes(),
            consumer: source.consumer(&account).window(WINDOW).open().await?,
            account,
            halving: Halving::default(),
            is_isolating: false,
            may_repeat: false,
            cleared: Cleared::default(),
        })
    }

    /// The consumer, for settling its deliveries by token.
    #[must_use]
    pub fn consumer_id(&self) -> Id {
        self.consumer.id()
    }

    /// The next messages, or `None` when `stop` is cancelled.
    ///
    /// A batch costs up to three log entries, whatever its size. So if messages have come while the last one
    /// was on its way, this one waits `linger` for more. A message to an idle relay does not wait.
    ///
    /// # Errors
    /// If the consumer has ended.
    pub async fn receive(
        &mut self,
        linger: Duration,
        stop: &CancellationToken,
    ) -> Result<Option<Vec<Delivery>>, Error> {
        self.may_repeat = false;
        let window_bytes = self.account.window_bytes().min(2 * CALL_BYTES_MAX as u64);
        if std::mem::replace(&mut self.window_bytes, window_bytes) != window_bytes {
            self.consumer.set_window(WINDOW, window_bytes);
        }
        stop.run_until_cancelled(self.next_batch(linger)).await.transpose()
    }

    /// Carries out the first of `moves`, as many as share a call, and removes them. `None`: there are none.
    ///
    /// # Errors
    /// If messages may or may not have been acknowledged. Only a new consumer can tell.
    pub async fn advance<T>(&mut self, moves: &mut VecDeque<Move<T>>) -> Result<Option<Progress<T>>, Error> {
        while !moves.is_empty() {
            let count_max = if self.is_isolating { 1 } else { self.halving.count(moves.len()) };
            let batch = Batch::plan(&moves.make_contiguous()[..count_max], self.account.pool());
            let count = batch.moves.len();
            let (report, is_acked) = self.store(batch).await?;
            self.may_repeat |= !report.errors.is_empty();
            for (one, is_duplicate) in moves.iter_mut().zip(&report.duplicates) {
                let is_first = one.delivery.attempt() <= 1 && one.delivery.redelivery().is_none();
                if *is_duplicate && is_first && !self.may_repeat {
                    one.reason = EndReason::Duplicate;
                }
            }
            match report.errors.first() {
                None => return self.finish(moves.drain(..count), is_acked).await.map(Some),
                Some(_) if count == 1 => {
                    self.is_isolating = true;
                    return Ok(moves.pop_front().map(|one| Progress::Rejected(Box::new(one), report)));
                }
                // As a rule, a full queue has no room for half of the batch either.
                Some(Error::QueueFull { .. }) => self.is_isolating = true,
                Some(error) => self.is_isolating = !self.halving.narrow(count, error),
            }
        }
        Ok(None)
    }

    /// Returns all unsettled messages to the queue, without counting an attempt.
    pub async fn close(self) {
        // Otherwise their leases run out.
        let _ = self.consumer.close().await;
    }

    async fn next_batch(&mut self, linger: Duration) -> Result<Vec<Delivery>, Error> {
        let waiting = if linger.is_zero() { None } else { self.consumer.next().now_or_never() };
        let Some(first) = waiting else {
            let ready = (&mut self.consumer).ready_chunks(MESSAGES_MAX).next().await;
            return ready.ok_or(Error::Closed)?.into_iter().collect();
        };
        let mut batch = vec![first.ok_or(Error::Closed)??];
        let mut bytes = batch[0].body().len();
        let deadline = Instant::now() + linger;
        while batch.len() < MESSAGES_MAX {
            let next = if bytes < LINGER_BYTES_MAX {
                timeout_at(deadline, self.consumer.next()).await.ok()
            } else {
                self.consumer.next().now_or_never()
            };
            let Some(delivery) = next.flatten().transpose()? else { break };
            bytes += delivery.body().len();
            batch.push(delivery);
        }
        Ok(batch)
    }

    /// Stores a batch, and also returns whether its messages were acknowledged in the same step.
    async fn store<T>(&mut self, batch: Batch<'_, T>) -> Result<(SendReport, bool), Error> {
        // After a long pause of this node, another may have sent them, and their ids may be forgotten.
        if let Some(lost) = batch.moves.iter().find(|one| one.delivery.is_lost()) {
            return Ok((Error::LeaseOver { token: lost.delivery.token() }.into(), false));
        }
        if batch.is_atomic {
            batch.moves.iter().flat_map(|one| &one.copies).for_each(|copy| self.cleared.remove(&copy.queue));
            let may_send = matches!(batch.moves, [only] if only.method == Method::TransactionOrSend);
            match self.commit(batch.moves).await {
                Ok(()) => return Ok((SendReport::default(), true)),
                Err(error @ (Error::OutcomeUnknown { .. } | Error::NotLeader { .. })) => return Err(error),
                Err(error) if may_send && !matches!(error, Error::LeaseOver { .. }) => {}
                Err(error) => return Ok((error.into(), false)),
            }
        }
        let (source, features) = (self.source, self.features);
        let first = &batch.moves[0];
        let report = match batch.moves {
            [_] => copies::send_each(source, features, &self.cleared, &first.delivery, &first.copies).await,
            several => {
                let messages = several.iter().map(|one| one.copies[0].message.clone()).collect();
                let sent = copies::send(source, features, &self.cleared, &first.copies[0], messages).await;
                sent.map_or_else(SendReport::from, |duplicates| SendReport {
                    duplicates,
                    ..SendReport::default()
                })
            }
        };
        let namespace = source.client.namespace();
        for copy in first.copies.iter().filter(|_| report.errors.is_empty()) {
            if copy.namespace.as_deref().is_none_or(|other| other == namespace) {
                self.cleared.insert(&copy.queue);
            }
        }
        Ok((report, false))
    }

    async fn commit<T>(&self, moves: &[Move<T>]) -> Result<(), Error> {
        // Older nodes take no settle with a reason in a transaction.
        let has_books = self.features.has(Feature::Books);
        let mut transaction = self.source.client.transaction();
        for Move { delivery, copies, method, reason, .. } in moves {
            // A transaction that owned the delivery would release it when it is rejected.
            let token = delivery.token();
            let ack = if has_books { SettleItem::discard(token, *reason) } else { SettleItem::ack(token) };
            transaction = transaction.settle_as(self.source.queue, self.consumer.id(), ack);
            for copy in copies {
                let mut message = copy.message.clone();
                if *method == Method::TransactionOrSend {
                    message.deduplication_id.clear();
                    message.headers.remove(KEEP_RECENT);
                }
                transaction = transaction.send(&copy.queue, [message]);
            }
        }
        transaction.commit().await.map(drop)
    }

    async fn finish<T>(
        &mut self,
        moves: impl Iterator<Item = Move<T>>,
        is_acked: bool,
    ) -> Result<Progress<T>, Error> {
        // After a transaction, this only tells the consumer that the leases have ended.
        let (acks, contexts): (Vec<_>, Vec<_>) =
            moves.map(|one| (one.delivery.discard(one.reason), one.context)).unzip();
        if !is_acked {
            join_all(acks).await.into_iter().collect::<Result<(), _>>()?;
        }
        // A small batch that was all there was must not make the next one small.
        if std::mem::take(&mut self.is_isolating) || contexts.len() == self.halving.count(usize::MAX) {
            self.halving.widen(contexts.len());
        }
        self.account.set_health(Health::Working);
        Ok(Progress::Moved(contexts))
    }
}
