//! `tx.select`, `tx.commit` and `tx.rollback`.
//!
//! A commit is atomic if all its queues are on one shard. Otherwise it stores the publishes and then settles,
//! so a failure in between may duplicate work but loses none. A native transaction could send to other
//! shards, but its messages would arrive after `commit-ok`, and those of the next commit could overtake them.
//! Only delayed messages go that way, because their order follows from their times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use phalanx_client::headers::deduplication::ROLL_BACK;
use phalanx_client::limits::BATCH_MESSAGES_MAX;
use phalanx_client::{AccessAction, Client, Error, Id, Message, Queue, SettleItem, SettleOutcome};
use tokio::time::timeout;

use super::nack::{credit_of, park_if_needed};
use super::publish::RoutedMessage;
use super::settle::{Disposition, Origin, Unacked, unknown_tag};
use super::{Channel, precondition_failed};
use crate::codec::method::{TxCommitOk, TxRollbackOk, TxSelectOk};
use crate::connection::Account;
use crate::error::ReplyError;
use crate::limits::RETAINED_BYTES_MAX;
use crate::publish::Target;
use crate::topology::{DELAY_QUEUE, Session};

/// Most queues of an atomic commit. A transaction of Phalanx has at most 64 senders and consumers.
const ATOMIC_QUEUES_MAX: usize = 16;
/// Most bytes that an atomic commit sends.
const ATOMIC_BYTES_MAX: usize = 1024 * 1024;
/// How long a failed commit tries to learn whether a queue was deleted. The cluster may be unreachable.
const DELETION_CHECK_MAX: Duration = Duration::from_secs(4);

/// A delivery tag, its delivery, and what a commit does with it.
type PendingSettle = (u64, Unacked, Disposition);

/// The name and the uid of the queue that a delivery came from.
type SourceQueue = (Arc<str>, Option<u64>);

/// What waits for the next commit.
pub(super) struct Transaction {
    pub(super) publishes: Vec<RoutedMessage>,
    pub(super) settles: Vec<PendingSettle>,
    account: Arc<Account>,
}

impl Transaction {
    pub(super) fn add_publish(&mut self, mut routed: RoutedMessage) -> Result<(), ReplyError> {
        routed.charge = self.account.try_retain(routed.charge.bytes()).ok_or_else(|| {
            precondition_failed(format!(
                "the transaction has more than {RETAINED_BYTES_MAX} bytes, or the node has no memory for it: \
                 commit more often"
            ))
        })?;
        self.publishes.push(routed);
        Ok(())
    }

    fn copies(&self) -> impl Iterator<Item = (&Target, &Message)> {
        self.publishes
            .iter()
            .flat_map(|routed| routed.targets.iter().map(move |target| (target, &routed.message)))
    }

    /// Begins the atomic commit. Only the gateway may send to the delay queue, and the cluster does not check
    /// the gateway's permissions. So in that case the caller's permissions for the other steps are checked
    /// here.
    fn begin_atomic(&self, session: &Session) -> Result<phalanx_client::Transaction, ReplyError> {
        if !self.copies().any(|(target, _)| target.is_delay_queue()) {
            // A queue may move before the commit, and the channel's next publish must not overtake it.
            return Ok(session.client().transaction().await_arrival());
        }
        for (target, _) in self.copies().filter(|(target, _)| !target.is_delay_queue()) {
            session.check_commit_step(AccessAction::Send, &target.queue)?;
        }
        for (_, unacked, _) in &self.settles {
            session.check_commit_step(AccessAction::Receive, &unacked.queue)?;
        }
        Ok(session.own_client().transaction().await_arrival())
    }

    /// The queues that must share a shard, if the transaction has several steps and fits into one of Phalanx.
    fn atomic_queues(&self) -> Option<Vec<Arc<str>>> {
        // Older nodes would drop a duplicate in silence, and still ack the delivery that it replaces.
        if self.copies().any(|(target, _)| target.deduplicates() && !target.frees_id) {
            return None;
        }
        let sends = self.copies().map(|(target, message)| {
            // A delayed message carries its route.
            let size = if target.is_delay_queue() { target.copy_of(message).size() } else { message.size() };
            (&target.queue, size)
        });
        let settles = self.settles.iter().map(|(_, unacked, _)| (&unacked.queue, 0));
        let mut steps = 0;
        let mut bytes = 0;
        let mut queues = BTreeSet::new();
        for (queue, size) in sends.chain(settles) {
            steps += 1;
            bytes += size;
            queues.insert(queue);
        }
        queues.retain(|queue| &queue[..] != DELAY_QUEUE);
        let fits = (2..=BATCH_MESSAGES_MAX).contains(&steps)
            && bytes <= ATOMIC_BYTES_MAX
            && queues.len() <= ATOMIC_QUEUES_MAX;
        fits.then(|| queues.into_iter().cloned().collect())
    }
}

impl Channel {
    pub(super) fn select_transactions(&mut self) -> Result<(), ReplyError> {
        if self.confirms.is_selected() {
            return Err(precondition_failed("cannot switch from confirm to tx mode"));
        }
        let account = Account::new(&self.connection.gateway.retained_memory);
        self.transaction.get_or_insert(Transaction { publishes: Vec::new(), settles: Vec::new(), account });
        self.confirms.is_transactional = true;
        self.send(TxSelectOk {});
        Ok(())
    }

    pub(super) async fn commit(&mut self) -> Result<(), ReplyError> {
        self.flush().await?;
        self.settle_orphans()?;
        let connection = Arc::clone(&self.connection);
        for (_, unacked, how) in &mut self.open_transaction()?.settles {
            *how = park_if_needed(&connection.session, &unacked.queue, *how).await;
        }
        self.order_settles()?;
        if let Some(queues) = self.open_transaction()?.atomic_queues()
            && self.share_a_shard(&queues).await?
        {
            self.commit_atomically(&queues).await?;
        }
        for routed in std::mem::take(&mut self.open_transaction()?.publishes) {
            self.send_to_queues(routed);
        }
        self.confirms.flush().await?;
        while let Some(step) = self.next_step()? {
            for (source, result) in self.commit_settles(step).await {
                match result {
                    Ok(()) => {}
                    Err(error) if error.is_queue_missing() => {}
                    Err(error) if phalanx_gateway::is_transient(&error) => {
                        // After a lost response, a missing queue is reported as an unknown outcome too.
                        if timeout(DELETION_CHECK_MAX, self.is_deleted(&source)).await != Ok(true) {
                            // Clients recover a connection, and not a channel.
                            return Err(error.into());
                        }
                    }
                    Err(error) => {
                        if !self.is_deleted(&source).await {
                            return Err(precondition_failed(format!("partial tx completion: {error}")));
                        }
                    }
                }
            }
        }
        self.flush().await?;
        self.send(TxCommitOk {});
        Ok(())
    }

    pub(super) fn rollback(&mut self) -> Result<(), ReplyError> {
        self.open_transaction()?;
        self.discard_transaction();
        self.send(TxRollbackOk {});
        Ok(())
    }

    /// Drops the publishes. The client holds the settled deliveries again.
    pub(super) fn discard_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.publishes = Vec::new();
            self.unacked.restore(transaction.settles.drain(..).map(|(tag, unacked, _)| (tag, unacked)));
        }
    }

    /// Deliveries of deleted queues and of streams have no lease to settle, and must not fail the commit.
    fn settle_orphans(&mut self) -> Result<(), ReplyError> {
        let mut settles = std::mem::take(&mut self.open_transaction()?.settles);
        settles.retain(|(_, unacked, _)| match unacked.origin {
            Origin::Consumer(credit) if self.consumers.is_orphaned(credit) => {
                self.consumers.settle(credit, None);
                false
            }
            _ => !self.settle_in_stream(unacked),
        });
        self.open_transaction()?.settles = settles;
        Ok(())
    }

    /// Puts the rejects first, in the order of their dead letters. As in RabbitMQ (`ack_cons` in
    /// `rabbit_channel.erl`), those that follow each other count as one nack with `multiple`.
    fn order_settles(&mut self) -> Result<(), ReplyError> {
        let mut settles = std::mem::take(&mut self.open_transaction()?.settles);
        for run in settles.chunk_by_mut(|one, next| one.2 == Disposition::Reject && next.2 == one.2) {
            run.sort_by_cached_key(|(tag, one, _)| (Arc::clone(&one.queue), self.consumer_tag_of(one), *tag));
        }
        settles.sort_by_key(|(_, _, how)| *how != Disposition::Reject);
        self.open_transaction()?.settles = settles;
        Ok(())
    }

    /// Takes the settles that may travel at the same time: the next rejects of one consumer, and with the
    /// last rejects all the rest.
    fn next_step(&mut self) -> Result<Option<Vec<PendingSettle>>, ReplyError> {
        let settles = &mut self.open_transaction()?.settles;
        let Some((_, first, _)) = settles.first() else { return Ok(None) };
        let holder_of = |unacked: &Unacked| credit_of(unacked).map(|credit| credit.holder);
        let end = settles.iter().position(|(_, other, how)| {
            *how == Disposition::Reject
                && (other.queue != first.queue || holder_of(other) != holder_of(first))
        });
        let end = end.unwrap_or(settles.len());
        Ok(Some(settles.drain(..end).collect()))
    }

    fn open_transaction(&mut self) -> Result<&mut Transaction, ReplyError> {
        self.transaction.as_mut().ok_or_else(|| precondition_failed("channel is not transactional"))
    }

    /// Whether the queue has taken its deliveries along, although another one may have its name.
    async fn is_deleted(&self, (name, uid): &SourceQueue) -> bool {
        match self.connection.session.own_client().admin().queue_info(name).await {
            Ok(info) => is_replaced(name, *uid, &info.queue),
            Err(error) => error.is_queue_missing(),
        }
    }

    /// Whether the transaction settles a delivery of an earlier queue with this one's name.
    fn settles_predecessor_of(&self, queue: &Queue) -> bool {
        let mut settles = self.transaction.iter().flat_map(|open| &open.settles);
        settles.any(|(_, unacked, _)| is_replaced(&unacked.queue, unacked.queue_uid, queue))
    }

    /// `false` also if a queue is gone, which would fail a transaction of Phalanx.
    async fn share_a_shard(&self, queues: &[Arc<str>]) -> Result<bool, ReplyError> {
        let admin = self.connection.session.own_client().admin();
        let lookups: Vec<_> = queues.iter().map(|queue| admin.extended().queue_info(queue)).collect();
        match try_join_all(lookups).await {
            Ok(infos) => Ok(infos.iter().all(|info| {
                info.parts().is_empty()
                    && info.queue.shard == infos[0].queue.shard
                    && !self.settles_predecessor_of(&info.queue)
            })),
            Err(error) if error.is_queue_missing() || matches!(error, Error::Invalid { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the results of the acks and rejects. Requeues go behind them, because a return also ends the
    /// later leases of its ordering group.
    async fn commit_settles(
        &mut self,
        mut settles: Vec<PendingSettle>,
    ) -> Vec<(SourceQueue, Result<(), Error>)> {
        let mut of_gets = Vec::new();
        let mut by_holder = BTreeMap::<_, Vec<_>>::new();
        let mut credits = Vec::new();
        for (_, unacked, disposition) in settles.extract_if(.., |(_, _, how)| *how != Disposition::Requeue) {
            match unacked.origin {
                Origin::Get(tag, delivery) => {
                    let source = (unacked.queue, unacked.queue_uid);
                    of_gets.push(disposition.apply(*delivery).map(move |result| (source, result)));
                    self.receivers.settled(tag, None);
                }
                Origin::Consumer(credit) => {
                    by_holder
                        .entry((unacked.queue, unacked.queue_uid, credit.holder))
                        .or_default()
                        .push(disposition.item(credit.token));
                    credits.push(credit);
                }
                Origin::Stream(_) => {}
            }
        }
        let client = self.connection.session.client();
        let calls: Vec<_> = by_holder
            .iter()
            .map(|((queue, uid, holder), items)| {
                let source = (Arc::clone(queue), *uid);
                settle_all(client, queue, *holder, items).map(move |result| (source, result))
            })
            .collect();
        let mut results = join_all(calls).await;
        let has_failed = results.iter().any(|(_, result)| result.is_err());
        results.extend(join_all(of_gets).await);
        // The end of the consumer would return what is left without `redelivered`. A nack changes nothing
        // for a delivery that was settled.
        for credit in credits {
            self.consumers.settle(credit, has_failed.then(|| SettleItem::nack(credit.token, None)));
        }
        let requeued = settles.into_iter().map(|(_, unacked, _)| unacked).collect();
        self.nack_in_order(requeued, Disposition::Requeue).await;
        results
    }

    /// Commits sends, acks and rejects. Requeues, returns and direct replies stay in the transaction. So does
    /// everything else if `queues` have ceased to share a shard.
    async fn commit_atomically(&mut self, queues: &[Arc<str>]) -> Result<(), ReplyError> {
        let session = self.connection.session.clone();
        let open = self.open_transaction()?;
        let mut atomic = open.begin_atomic(&session)?;
        // Without settles, the first send decides the shard. So those to the delay queue come last.
        for is_delayed in [false, true] {
            for (target, message) in open.copies().filter(|(target, _)| target.is_delay_queue() == is_delayed)
            {
                let copy = target.copy_of(message);
                let copy = if target.deduplicates() { copy.header(ROLL_BACK, "") } else { copy };
                atomic = atomic.send(&target.queue, [copy]);
            }
        }
        let sends: Vec<_> = open.publishes.extract_if(.., |routed| !routed.targets.is_empty()).collect();
        let settles: Vec<_> =
            open.settles.extract_if(.., |(_, _, how)| *how != Disposition::Requeue).collect();
        for (_, unacked, disposition) in &settles {
            let (holder, token) = match &unacked.origin {
                // A failed transaction that owned the delivery would return it without `redelivered`.
                Origin::Get(tag, _) => self.receivers.lease_of(*tag).ok_or_else(|| unknown_tag(*tag))?,
                Origin::Consumer(credit) => (credit.holder, credit.token),
                Origin::Stream(_) => continue,
            };
            atomic = atomic.settle_as(&unacked.queue, holder, disposition.item(token));
        }
        let committed = atomic.commit().await;
        let goes_one_by_one = match &committed {
            // RabbitMQ stores the other publishes and dead-letters the duplicate. No returned delivery would
            // bring them again.
            Err(Error::Invalid { message }) if message.contains(ROLL_BACK) => settles.is_empty(),
            // One of the queues may have moved since they were looked up.
            Err(Error::Invalid { .. }) => matches!(self.share_a_shard(queues).await, Ok(false)),
            _ => false,
        };
        if goes_one_by_one {
            let open = self.open_transaction()?;
            open.publishes.extend(sends);
            open.settles.splice(..0, settles);
            return Ok(());
        }
        let mut credits = Vec::new();
        let mut of_gets = Vec::new();
        for (_, unacked, disposition) in settles {
            match unacked.origin {
                Origin::Get(tag, delivery) => of_gets.push((tag, delivery, disposition)),
                Origin::Consumer(credit) => credits.push(credit),
                Origin::Stream(_) => {}
            }
        }
        // A failure closes the channel, which returns the later deliveries. These must not come behind them.
        for credit in credits {
            self.consumers.settle(credit, committed.is_err().then(|| SettleItem::nack(credit.token, None)));
        }
        for (tag, delivery, disposition) in of_gets {
            let settlement = if committed.is_ok() {
                // Only the receiver still has to learn of it, so nobody waits for the result.
                drop(disposition.apply(*delivery));
                None
            } else {
                Some(Disposition::Requeue.apply(*delivery))
            };
            self.receivers.settled(tag, settlement);
        }
        committed.map_err(|error| match error {
            Error::QueueFull { .. } | Error::DedupFull { .. } | Error::LeaseOver { .. } => {
                precondition_failed(format!("the transaction was rolled back: {error}"))
            }
            other => other.into(),
        })?;
        self.connection.gateway.metrics.stored.inc_by(sends.len() as u64);
        Ok(())
    }
}

fn is_replaced(name: &str, uid: Option<u64>, present: &Queue) -> bool {
    present.name == name && uid.is_some_and(|uid| uid != present.uid)
}

/// Fails unless each of these acks and rejects has taken effect.
async fn settle_all(client: &Client, queue: &str, holder: Id, items: &[SettleItem]) -> Result<(), Error> {
    let outcomes = client.settle_as(queue, holder, items).await?;
    items.iter().zip(outcomes).try_for_each(|(item, outcome)| match outcome {
        SettleOutcome::Acked | SettleOutcome::Rejected => Ok(()),
        SettleOutcome::OutcomeUnknown => {
            Err(Error::OutcomeUnknown { message: "a settle may or may not be stored".into() })
        }
        _ => Err(Error::LeaseOver { token: item.token() }),
    })
}
