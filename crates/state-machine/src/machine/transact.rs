//! Transactions: one entry atomically settles deliveries, takes waiting messages and sends messages, across
//! several queues of this shard.
//!
//! There are two phases. The first checks every part and changes nothing. The second executes all parts, and
//! cannot fail. Follow-on work in other queues, such as a binding that passes on a publish, comes last, so
//! that each part finds the state that it was checked against.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::Feature;

use super::binding_transfer::Cascade;
use super::{Machine, journal, mark_touched, queue_gone, queue_mut};
use crate::command::{JournalChange, Send, Settle, SettleAction, SettleItem, Transaction};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::limits::{
    DELETE_MESSAGES_MAX, LARGE_TRANSACTION_PARTS_MAX, LARGE_TRANSACTION_QUEUES_MAX, SEND_BYTES_MAX,
    TRANSACTION_QUEUES_MAX,
};
use crate::queue::{ApplyContext, GroupStateUpdates, SendPlan};
use crate::reply::{Rejection, Reply, Sent};

impl Machine {
    pub(super) fn transact(&mut self, command: &Transaction, effects: &mut Effects) -> Reply {
        let now = self.apply_time();
        let Some(recording_queue) = queue_mut(&mut self.queues, &mut self.topics, command.uid) else {
            return queue_gone();
        };
        if !command.has_known_parts(self.level) {
            return Reply::Rejected(Rejection::Unsupported);
        }
        mark_touched(&mut self.touched, recording_queue);
        let key = command.repetition_key();
        // A retry gets the remembered reply of the first attempt.
        if let Some(reply) = recording_queue.reply_without_append(&key, now) {
            return reply;
        }
        journal::record(&mut self.journal, command.uid, || JournalChange::MakeRoom(key.clone()));
        let checked =
            recording_queue.check_room_for_request(&key, now).and_then(|()| self.check_parts(command));
        let reply = match checked {
            Ok(plans) => Reply::Transacted { sent: self.execute(command, plans, effects), repeated: false },
            Err(rejection) => Reply::Rejected(rejection),
        };
        if let Some(recording_queue) = queue_mut(&mut self.queues, &mut self.topics, command.uid) {
            recording_queue.remember_sent(&key, &reply, now.ms);
            journal::record_result(&mut self.journal, command.uid, &key, &reply);
        }
        if Feature::TransactionResults.is_in(self.level) && command.request.is_some() {
            self.remember_in_other_queues(command, &key, &reply);
        }
        reply
    }

    /// Stores the reply in the transaction's other queues too, so that a retry finds it even if one queue was
    /// deleted.
    fn remember_in_other_queues(&mut self, command: &Transaction, key: &Send, reply: &Reply) {
        let others: BTreeSet<QueueUid> =
            source_uids(command).chain(command.sends.iter().map(|send| send.uid)).collect();
        let now = self.apply_time();
        for uid in others.into_iter().filter(|uid| *uid != command.uid) {
            let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) else { continue };
            journal::record(&mut self.journal, uid, || JournalChange::MakeRoom(Send { uid, ..key.clone() }));
            // The check may evict expired ids even if it then fails, so the queue must be recounted in either
            // case.
            if Feature::IdMemory.is_in(now.level) {
                mark_touched(&mut self.touched, queue);
            }
            if queue.check_room_for_request(key, now).is_ok() {
                mark_touched(&mut self.touched, queue);
                queue.remember_sent(key, reply, self.now_ms);
                journal::record_result(&mut self.journal, uid, key, reply);
            }
        }
    }

    /// Checks that every part can be executed, and plans the sends.
    fn check_parts(&mut self, command: &Transaction) -> Result<Vec<SendPlan>, Rejection> {
        check_transaction_limits(command, self.level)?;
        for staged in &command.staged {
            self.served_queue(staged.uid)?.check_staged(staged)?;
        }
        for take in &command.takes {
            self.served_queue(take.uid)?.check_take(take, self.level)?;
        }
        for cancel in &command.cancels {
            if self.find_scheduled(cancel)? != cancel.sequences {
                return Err(Rejection::Invalid(
                    "a message to cancel is not scheduled, or comes twice".into(),
                ));
            }
        }
        let mut state_updates: BTreeMap<QueueUid, GroupStateUpdates<'_>> = BTreeMap::new();
        for settle in &command.settles {
            let queue = self.served_queue(settle.uid)?;
            queue.check_settle(settle, self.now_ms, self.level)?;
            queue.check_header_changes(settle, self.state_quota(queue), self.level)?;
            if settle.items.iter().any(|item| item.group_state.is_some()) {
                queue.collect_group_states(settle, state_updates.entry(settle.uid).or_default())?;
            }
        }
        for held in &command.held_states {
            let key = self.served_queue(held.uid)?.check_held_state(held, self.apply_time())?;
            state_updates.entry(held.uid).or_default().insert(key, &held.state);
        }
        // Check each queue's updates together, because several of its consumers may take part.
        for (uid, states) in &state_updates {
            let queue = self.served_queue(*uid)?;
            queue.check_room_for_group_states(states, self.state_quota(queue), self.level)?;
        }
        let mut plans = Vec::with_capacity(command.sends.len());
        let mut topics = 0;
        for send in &command.sends {
            self.served_queue(send.uid)?;
            let now = self.apply_time();
            let queue =
                queue_mut(&mut self.queues, &mut self.topics, send.uid).ok_or(Rejection::QueueGone)?;
            // Planning may evict expired ids even if the transaction is then rejected, so the queue must be
            // recounted.
            if Feature::PlansCounted.is_in(self.level) {
                mark_touched(&mut self.touched, queue);
            }
            topics += usize::from(queue.topic().is_some());
            journal::record(&mut self.journal, send.uid, || JournalChange::Plan(send.clone()));
            plans.push(queue.prepare_send(send, now)?);
        }
        if topics > 1 && !Feature::TransactionTargets.is_in(self.level) {
            return Err(Rejection::Invalid("a transaction publishes to one topic at most".into()));
        }
        Ok(plans)
    }

    /// Looks up a queue of any kind that accepts commands, or returns why it does not.
    pub(super) fn served_queue(&self, uid: QueueUid) -> Result<&crate::queue::Queue, Rejection> {
        if self.is_closed_or_moved(uid) {
            return Err(Rejection::Moved);
        }
        self.queue(uid).filter(|_| !self.has_ended(uid)).ok_or(Rejection::QueueGone)
    }

    /// Executes a checked transaction. Takes come before settles, because a settle may deliver the next
    /// message of a group, which could then no longer be taken. Sends to queues follow, and publishes come
    /// last. Returns the results of the sends in their original order.
    pub(super) fn execute(
        &mut self,
        command: &Transaction,
        plans: Vec<SendPlan>,
        effects: &mut Effects,
    ) -> Vec<Sent> {
        self.journal_execution(command);
        for staged in command.staged.chunk_by(|one, next| one.uid == next.uid) {
            self.with_queue(staged[0].uid, effects, |queue, context| queue.send_staged(context, staged));
        }
        for take in &command.takes {
            self.with_queue(take.uid, effects, |queue, context| queue.take_checked(context, take));
        }
        for cancel in &command.cancels {
            self.cancel_scheduled(cancel, effects);
        }
        for (position, settle) in command.settles.iter().enumerate() {
            self.with_queue(settle.uid, effects, |queue, context| {
                if !queue.returns_singly(settle) {
                    queue.settle(context, &with_returns_last(settle))
                } else if command.settles[position + 1..].iter().any(|later| later.uid == settle.uid) {
                    // Delay the assignment until the queue's last settle, so that messages which several
                    // consumers return are redelivered in queue order.
                    queue.settle_without_assigning(context, settle)
                } else {
                    queue.settle(context, settle)
                }
            });
        }
        for held in &command.held_states {
            self.with_queue(held.uid, effects, |queue, context| {
                queue.set_held_state(held, context.now());
                Reply::Done
            });
        }
        let mut sent: Vec<Sent> = Vec::with_capacity(plans.len());
        let mut publishes = Vec::new();
        let mut cascade = Cascade::default();
        for (send, plan) in command.sends.iter().zip(plans) {
            if self.topics.contains_key(&send.uid) {
                publishes.push((sent.len(), send, plan));
                sent.push(Sent::default());
            } else {
                sent.push(self.execute_send(send, plan, &mut cascade, effects));
            }
        }
        for (at, send, plan) in publishes {
            sent[at] = self.execute_send(send, plan, &mut cascade, effects);
        }
        // Bindings run last: one topic may feed another, which would then differ from the state that was
        // checked.
        self.run_cascade(cascade, effects);
        sent
    }

    fn execute_send(
        &mut self,
        send: &Send,
        plan: SendPlan,
        cascade: &mut Cascade,
        effects: &mut Effects,
    ) -> Sent {
        let now = self.apply_time();
        let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, send.uid) else {
            return Sent::default();
        };
        mark_touched(&mut self.touched, queue);
        let mut sent = queue.send_prepared(&mut ApplyContext::new(now, effects, None), send, plan);
        if Feature::TransactionResults.is_in(now.level) && send.outbox_target != 0 {
            // The sequence is a position in the outbox, not in the target, so it means nothing to the sender.
            sent.first = 0;
        }
        if queue.topic().is_some() {
            let routes = queue.take_routes();
            self.notify_subscriptions(send.uid, &routes, cascade, effects);
        }
        sent
    }
}

/// Reorders a settle so that nacks and releases come last, the newest first. Returning a message ends the
/// later leases of its group, which the transaction may want to settle as well.
fn with_returns_last(settle: &Settle) -> Cow<'_, Settle> {
    let is_return = |item: &SettleItem| matches!(item.action(), SettleAction::Nack | SettleAction::Release);
    if !settle.items.iter().any(is_return) {
        return Cow::Borrowed(settle);
    }
    let mut items = Vec::new();
    let mut returns = Vec::new();
    for item in &settle.items {
        if !is_return(item) {
            items.push(item.clone());
            continue;
        }
        returns.extend(item.tokens.iter().map(|token| SettleItem {
            action: item.action,
            tokens: vec![*token],
            delay_ms: item.delay_ms,
            header_changes: item.header_changes.clone(),
            seen: item.seen,
            ..SettleItem::default()
        }));
    }
    // Each remaining item has a token, so there are no more items than there were ranges, and the limit on
    // items holds.
    items.retain(|item| !item.tokens.is_empty());
    returns.sort_unstable_by_key(|item| Reverse(item.tokens[0].first));
    items.append(&mut returns);
    Cow::Owned(Settle { items, ..*settle })
}

/// The queues whose messages or states a transaction changes.
fn source_uids(command: &Transaction) -> impl Iterator<Item = QueueUid> {
    let settled = command.settles.iter().map(|settle| settle.uid);
    let taken = command.takes.iter().chain(&command.cancels).map(|take| take.uid);
    settled.chain(taken).chain(command.held_states.iter().map(|held| held.uid))
}

/// Rejects a transaction that has too many parts, messages or bytes, or that names a queue twice.
fn check_transaction_limits(command: &Transaction, level: u32) -> Result<(), Rejection> {
    let invalid = |text: String| Err(Rejection::Invalid(text));
    let distinct_count = command.takes.len() + command.settles.len() + command.sends.len();
    let count = distinct_count + command.cancels.len() + command.held_states.len() + command.staged.len();
    let count_max = if Feature::LargeTransactions.is_in(level) {
        LARGE_TRANSACTION_PARTS_MAX
    } else {
        TRANSACTION_QUEUES_MAX
    };
    if count == 0 || count > count_max {
        return invalid(format!("{count} queues in a transaction: 1 to {count_max} are allowed"));
    }
    let source_count = source_uids(command).collect::<BTreeSet<_>>().len();
    if source_count.max(command.sends.len()).max(command.cancels.len()) > LARGE_TRANSACTION_QUEUES_MAX {
        return invalid(format!("a transaction has at most {LARGE_TRANSACTION_QUEUES_MAX} queues"));
    }
    let staged: usize = command.staged.iter().map(|staged| staged.sequences.len()).sum();
    if staged > DELETE_MESSAGES_MAX {
        return invalid(format!("{staged} staged messages, at most {DELETE_MESSAGES_MAX}"));
    }
    let settled: BTreeSet<(QueueUid, _)> =
        command.settles.iter().map(|Settle { uid, consumer, .. }| (*uid, *consumer)).collect();
    let sent_to: BTreeSet<_> = command.sends.iter().map(|send| (send.uid, send.outbox_target)).collect();
    let taken_from: BTreeSet<QueueUid> = command.takes.iter().map(|take| take.uid).collect();
    if taken_from.len() + settled.len() + sent_to.len() < distinct_count {
        return invalid("a queue comes twice in a transaction".into());
    }
    let taken: usize = command.takes.iter().chain(&command.cancels).map(|take| take.sequences.len()).sum();
    if taken > DELETE_MESSAGES_MAX {
        return invalid(format!("a transaction takes {taken} messages, at most {DELETE_MESSAGES_MAX}"));
    }
    let messages = command.sends.iter().flat_map(|send| &send.messages);
    let bytes: u64 = messages.map(|message| message.payload.len() as u64).sum();
    if bytes > SEND_BYTES_MAX {
        return invalid(format!("a transaction of {bytes} bytes, at most {SEND_BYTES_MAX}"));
    }
    Ok(())
}
