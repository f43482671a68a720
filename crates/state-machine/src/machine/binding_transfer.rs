//! Transfers of messages from one queue to another: over a binding, or out of a queue's outbox.
//!
//! A binding feeds the messages of a topic to a target queue or topic. If the target is on this shard, they
//! are transferred in the entry that published them. If it is on another shard, or was full, the leader
//! proposes a `Transfer` later. The target keeps an *inbox* for each source: the number of the last message
//! that it accepted. That makes a retried transfer harmless.
//!
//! Invariant: a message is transferred at once only if no earlier message waits in the binding. All others
//! wait there, in order.

use std::collections::VecDeque;

use phalanx_levels::Feature;

use super::{Machine, invalid, mark_touched, queue_gone, queue_mut};
use crate::command::{Inbox, Transfer, TransferMessage};
use crate::effects::Effects;
use crate::ids::{QueueUid, Sequence};
use crate::limits::{SEND_BYTES_MAX, SEND_MESSAGES_MAX, TRANSFERS_PER_COMMAND_MAX};
use crate::queue::{ApplyContext, check_transfer, into_resident_transfer};
use crate::reply::{Rejection, Reply};

/// The work list of the transfers that one command triggers. A target may be a topic with bindings of its
/// own, so one transfer can trigger more.
#[derive(Debug, Default)]
pub(super) struct Cascade {
    /// Bindings with new messages, each with its first new sequence.
    pub(super) bindings: VecDeque<(QueueUid, Sequence)>,
    /// Topics that accepted messages, each with the number of messages.
    pub(super) topics: Vec<(QueueUid, usize)>,
    /// The number of messages transferred so far, which bounds the work of the command.
    transferred_count: usize,
}

impl Machine {
    /// Performs all transfers that are possible within this entry, then trims the topics. Terminates even if
    /// bindings form a cycle, because the number of transferred messages is bounded.
    pub(super) fn run_cascade(&mut self, mut cascade: Cascade, effects: &mut Effects) {
        while let Some((binding, first)) = cascade.bindings.pop_front() {
            self.transfer_locally(binding, first, &mut cascade, effects);
        }
        for (uid, count) in cascade.topics {
            if let Some(topic) = self.topics.get_mut(&uid) {
                topic.retain(self.now_ms, count);
                topic.trim(count);
            }
        }
    }

    /// Transfers the new messages of one binding, which start at `first`. Does nothing if earlier messages
    /// wait in the binding, or if its target is on another shard.
    fn transfer_locally(
        &mut self,
        binding: QueueUid,
        first: Sequence,
        cascade: &mut Cascade,
        effects: &mut Effects,
    ) {
        let Some(queue) = self.queues.get(&binding) else { return };
        let (Some(target), Some(topic)) = (queue.binding_target(), self.topic_of(queue)) else { return };
        if self.queue(target).is_none() || self.is_closed_or_moved(target) {
            return;
        }
        // A live move replays changes on a copy of the moving queues only. The copy could not replay a
        // cascade that passes through queues which stay here.
        if self.copying_id(topic.uid()) != self.copying_id(target) {
            return;
        }
        let count_max =
            TRANSFERS_PER_COMMAND_MAX.saturating_sub(cascade.transferred_count).min(SEND_MESSAGES_MAX);
        let mut next = queue.outgoing(topic, count_max, SEND_BYTES_MAX).peekable();
        // Earlier messages must go first, and only the leader can read those that are no longer in memory.
        if next.peek().is_none_or(|message| message.sequence < first) {
            return;
        }
        let messages: Vec<TransferMessage> = next.map_while(into_resident_transfer).collect();
        // If the target rejects the messages (it is full, or has no inbox for the binding yet), the leader
        // retries later.
        let transfer = Transfer { uid: target, source: binding, messages, ..Transfer::default() };
        if let Ok(through) = self.apply_transfer(&transfer, cascade, effects) {
            self.remove_transferred(binding, through);
        }
    }

    /// Appends as many of the messages to the target as fit. Returns the number of the last message that the
    /// target has from this source.
    fn apply_transfer(
        &mut self,
        transfer: &Transfer,
        cascade: &mut Cascade,
        effects: &mut Effects,
    ) -> Result<Sequence, Rejection> {
        let Transfer { uid: target, source, ref messages, from_queue, refusal_is_final, .. } = *transfer;
        if self.is_closed_or_moved(target) {
            return Err(Rejection::Moved);
        }
        // What a dropped source had left in its outbox was discarded, so a late transfer must not deliver it.
        if self.has_ended(target) || (from_queue && self.tombstones.contains(&source)) {
            return Err(Rejection::QueueGone);
        }
        let now = self.apply_time();
        let queue = queue_mut(&mut self.queues, &mut self.topics, target).ok_or(Rejection::QueueGone)?;
        queue.check_inbox_epoch(transfer)?;
        mark_touched(&mut self.touched, queue);
        if from_queue {
            if let Some(topic) = queue.topic_uid()
                && queue.binding_target().is_none()
                && Feature::SubscriptionMoves.is_in(self.level)
            {
                return self.transfer_to_subscription(topic, transfer, cascade, effects);
            }
            queue.ensure_inbox(source)?;
        } else if queue.topic_uid().is_some() {
            // No binding feeds a subscription. An inbox that it has is from messages that were moved to it.
            return Err(Rejection::QueueGone);
        }
        let mut context = ApplyContext::new(now, effects, None);
        let through = if refusal_is_final {
            queue.take_or_reject(&mut context, source, messages)?
        } else {
            queue.take_transfer(&mut context, source, messages, from_queue)?
        };
        cascade.transferred_count += messages.len();
        if queue.topic().is_some() {
            let routes = queue.take_routes();
            self.notify_subscriptions(target, &routes, cascade, effects);
        }
        Ok(through)
    }

    /// Gives moved messages to one subscription of a topic. The other subscriptions have had them already.
    fn transfer_to_subscription(
        &mut self,
        topic_uid: QueueUid,
        transfer: &Transfer,
        cascade: &mut Cascade,
        effects: &mut Effects,
    ) -> Result<Sequence, Rejection> {
        // In a compacted topic, an old message would replace the newest one of its key.
        if self.topics.get(&topic_uid).is_none_or(|topic| topic.is_deleted_topic() || topic.is_compact()) {
            return Err(Rejection::QueueGone);
        }
        self.replace_cursors_with_matches(topic_uid);
        let now = self.apply_time();
        let topic = self.topics.get_mut(&topic_uid).ok_or(Rejection::QueueGone)?;
        let subscription = self.queues.get_mut(&transfer.uid).ok_or(Rejection::QueueGone)?;
        let through = subscription.take_moved(topic, transfer.source, &transfer.messages, now)?;
        let routes = topic.take_routes();
        self.notify_subscriptions(topic_uid, &routes, cascade, effects);
        Ok(through)
    }

    /// Removes the messages up to `through` from a binding, because its target has them.
    fn remove_transferred(&mut self, binding: QueueUid, through: Sequence) {
        let Some(queue) = self.queues.get_mut(&binding) else { return };
        let Some(topic) = queue.topic_uid().and_then(|topic| self.topics.get_mut(&topic)) else { return };
        mark_touched(&mut self.touched, queue);
        mark_touched(&mut self.touched, topic);
        queue.remove_transferred(topic, through);
    }

    /// Applies a `Transfer`: the leader brings messages from a binding or queue to their target on this
    /// shard.
    pub(super) fn transfer(&mut self, transfer: &Transfer, effects: &mut Effects) -> Reply {
        if let Err(rejection) = check_transfer(&transfer.messages, self.level) {
            return Reply::Rejected(rejection);
        }
        let target = transfer.uid;
        let source_uid = transfer.source;
        let mut cascade = Cascade::default();
        let taken = self.apply_transfer(transfer, &mut cascade, effects);
        self.run_cascade(cascade, effects);
        match taken {
            Ok(through) => {
                // If the source is on this shard too, confirm the transfer at once. A source that is closed
                // for a migration gets the confirmation later, on the shard where it opens.
                let source = self.queues.get(&source_uid).filter(|_| !self.is_closed_or_moved(source_uid));
                match source.map(|queue| queue.binding_target()) {
                    Some(_) if transfer.from_queue => {
                        _ = self.confirm_outbox_transfer(source_uid, target, through, effects)
                    }
                    Some(Some(fed)) if fed == target => {
                        _ = self.confirm_binding_transfer(source_uid, through)
                    }
                    _ => {}
                }
                Reply::Transferred { through }
            }
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    /// Records that a binding's target has its messages up to `through`, and lets the topic trim them.
    pub(super) fn confirm_binding_transfer(&mut self, binding: QueueUid, through: Sequence) -> Reply {
        let Some(queue) = self.queues.get(&binding) else { return queue_gone() };
        let Some(topic) = queue.binding_target().and(queue.topic_uid()) else {
            return invalid("only a binding has its messages transferred");
        };
        self.remove_transferred(binding, through);
        if let Some(topic) = self.topics.get_mut(&topic) {
            topic.trim(0);
        }
        Reply::Done
    }

    /// Removes the messages up to the number `through` from a queue's outbox, because `target` has them.
    pub(super) fn confirm_outbox_transfer(
        &mut self,
        source: QueueUid,
        target: QueueUid,
        through: u64,
        effects: &mut Effects,
    ) -> Reply {
        self.with_queue(source, effects, |queue, context| {
            queue.remove_arrived(target, through);
            queue.continue_forwarding(context);
            Reply::Done
        })
    }

    /// Lets a queue or topic accept transfers from a binding, unless that binding was deleted.
    pub(super) fn open_inbox(&mut self, inbox: Inbox) -> Reply {
        if self.tombstones.contains(&inbox.binding) {
            return queue_gone();
        }
        let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, inbox.uid) else {
            return queue_gone();
        };
        mark_touched(&mut self.touched, queue);
        queue.open_inbox(inbox.binding)
    }

    /// Closes an inbox permanently, so that a late transfer from the binding is rejected.
    pub(super) fn close_inbox(&mut self, inbox: Inbox) -> Reply {
        if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, inbox.uid) {
            mark_touched(&mut self.touched, queue);
            queue.close_inbox(inbox.binding);
        }
        self.add_source_tombstone(inbox.binding);
        Reply::Done
    }

    /// Adds a tombstone for a source of another shard. A source of this shard gets one when it is dropped.
    pub(super) fn add_source_tombstone(&mut self, source: QueueUid) {
        if self.queue(source).is_none() {
            self.add_tombstone(source);
        }
    }
}
