//! Dispatches a shard's commands, each to the queue that it names or to the part of the machine that handles
//! it.

use phalanx_levels::Feature;

use super::{Machine, invalid, mark_touched, queue_gone, queue_migration};
use crate::command::{CommandKind, Hold, Purge, QueueKind, Receive, Seek, Send, TopicPositionKind};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply};

impl Machine {
    /// Applies one command on a shard. First rejects it if its queue has expired or moved, or if the
    /// cluster's feature level is too low for it.
    pub(super) fn apply_shard(&mut self, kind: &CommandKind, effects: &mut Effects) -> Reply {
        let may_have_ended = !(self.expired.is_empty() && self.draining.is_empty());
        if may_have_ended && kind.queue_uid().is_some_and(|uid| self.has_ended(uid)) {
            return queue_gone();
        }
        // The catalog's first command for a restored queue opens all queues of that restore.
        if self.restoring.is_some() {
            self.open_restored_for(kind, effects);
        }
        if !(self.migrations.is_empty() && self.restoring.is_none()) && self.concerns_moved_queue(kind) {
            return queue_migration::queue_moved();
        }
        if !kind.is_known_at(self.level) {
            return Reply::Rejected(Rejection::Unsupported);
        }
        let cut = kind.as_of(self.level);
        let kind = cut.as_ref().unwrap_or(kind);
        match kind {
            CommandKind::Tick(_) => Reply::Done,
            CommandKind::TermStart(start) => self.start_term(*start, effects),
            CommandKind::PutQueue(put) => self.put_and_assign(put, effects),
            CommandKind::DropQueue(drop) => self.drop_if_inboxes_match(*drop, effects),
            CommandKind::Purge(purge) => self.purge(*purge, effects),
            CommandKind::Send(send) => self.send(send, effects),
            CommandKind::Receive(receive) => self.receive(receive, effects),
            CommandKind::Hold(hold) => self.hold(hold, effects),
            CommandKind::CancelScheduled(cancel) => self.cancel_scheduled(cancel, effects),
            CommandKind::EnqueueDue(command) => self.enqueue_due(command, effects),
            CommandKind::Seek(seek) => self.seek(seek, effects),
            CommandKind::Replay(replay) => {
                self.with_queue(replay.uid, effects, |queue, context| queue.replay(context, replay))
            }
            CommandKind::Transaction(command) => self.transact(command, effects),
            CommandKind::Append(append) => self.append(append, effects),
            CommandKind::TrimTopic(trim) => self.trim_topic(*trim),
            CommandKind::Forget(command) => self.forget_past(*command),
            _ => match kind.queue_uid() {
                Some(uid) => self.apply_to_queue(uid, kind, effects),
                None => self.apply_cross_shard(kind, effects),
            },
        }
    }

    /// Applies a command that changes one queue and nothing else.
    fn apply_to_queue(&mut self, uid: QueueUid, kind: &CommandKind, effects: &mut Effects) -> Reply {
        if let CommandKind::Settle(settle) = kind
            && settle.items.iter().any(|item| item.group_state.is_some() || item.header_changes.is_some())
        {
            if settle.items.iter().any(|item| item.group_state.is_some()) {
                return invalid("only a transaction can change the state of a group");
            }
            if let Some(Err(rejection)) = self
                .queue(uid)
                .map(|queue| queue.check_header_changes(settle, self.state_quota(queue), self.level))
            {
                return Reply::Rejected(rejection);
            }
        }
        let reply = self.with_consumer_queue(uid, effects, |queue, context| match kind {
            CommandKind::Attach(attach) => queue.attach(context, attach),
            CommandKind::Detach(detach) => queue.detach(context, detach),
            CommandKind::SetWindow(window) => queue.set_window(context, window),
            CommandKind::Settle(settle) => queue.settle(context, settle),
            CommandKind::SetCredit(credit) => queue.set_credit(context, credit),
            CommandKind::PullWaiting(_) => queue.pull_waiting(context),
            CommandKind::AssignSelected(selected) => queue.assign_selected(context, selected),
            CommandKind::Redeclare(_) => queue.redeclare(),
            CommandKind::EndIf(end) => queue.end_if(context, *end),
            CommandKind::Mark(mark) => queue.mark(context, mark),
            CommandKind::DeleteMessages(delete) => queue.delete_messages(context, delete),
            CommandKind::MoveMessages(command) => queue.move_messages(context, command),
            CommandKind::Redrive(redrive) => queue.redrive(context, redrive),
            CommandKind::PutSchedule(put) => queue.put_schedule(context.now(), put),
            CommandKind::PlanSchedule(plan) => queue.plan_schedule(plan),
            CommandKind::PauseSchedule(pause) => queue.pause_schedule(context.now(), pause),
            CommandKind::DropSchedule(drop) => queue.drop_schedule(drop),
            _ => Reply::Rejected(Rejection::Unsupported),
        });
        if matches!(
            kind,
            CommandKind::Detach(_)
                | CommandKind::Attach(_)
                | CommandKind::SetWindow(_)
                | CommandKind::EndIf(_)
        ) {
            // An `auto_delete` queue expires with its last consumer. Record that at once, so that the next
            // command of this entry already gets `QueueGone`.
            let has_expired = self.queues.get(&uid).is_some_and(|queue| queue.has_expired());
            self.expired.extend(has_expired.then_some(uid));
        }
        reply
    }

    /// Applies the commands that the leaders of the catalog and of other shards propose for a change that
    /// spans shards.
    fn apply_cross_shard(&mut self, kind: &CommandKind, effects: &mut Effects) -> Reply {
        match kind {
            CommandKind::Transfer(transfer) => self.transfer(transfer, effects),
            // Only a confirmation for an outbox names the target. A binding has just one.
            CommandKind::Transferred(command) if command.target != 0 => {
                self.confirm_outbox_transfer(command.uid, command.target, command.through, effects)
            }
            CommandKind::Transferred(command) => self.confirm_binding_transfer(command.uid, command.through),
            CommandKind::ParkUndeliverable(command) => {
                self.with_queue(command.uid, effects, |queue, context| {
                    queue.park_undeliverable(context, command)
                })
            }
            CommandKind::OpenInbox(inbox) => self.open_inbox(*inbox),
            CommandKind::CloseInbox(inbox) => self.close_inbox(*inbox),
            CommandKind::ForgetSources(command) => self.forget_sources(command),
            CommandKind::HandOver(command) => self.hand_over(command, effects),
            CommandKind::Restore(restore) => self.restore(restore),
            CommandKind::CatchUp(command) => self.catch_up(command),
            CommandKind::DependOn(command) => self.depend_on(*command),
            _ => Reply::Rejected(Rejection::Unsupported),
        }
    }

    fn send(&mut self, send: &Send, effects: &mut Effects) -> Reply {
        if self.topics.contains_key(&send.uid) {
            return self.publish(send, effects);
        }
        self.with_queue(send.uid, effects, |queue, context| match queue.kind() {
            QueueKind::Subscription | QueueKind::Binding => {
                invalid("a subscription takes no messages: publish to its topic")
            }
            QueueKind::Queue | QueueKind::Topic => queue.send(context, send),
        })
    }

    /// Runs `change` on a queue or subscription, and marks it for the recount at the end of the entry. A
    /// subscription gets its topic in the context.
    pub(super) fn with_queue(
        &mut self,
        uid: QueueUid,
        effects: &mut Effects,
        change: impl FnOnce(&mut Queue, &mut ApplyContext<'_>) -> Reply,
    ) -> Reply {
        let now = self.apply_time();
        let Some(queue) = self.queues.get_mut(&uid) else { return self.missing_queue_reply(uid) };
        mark_touched(&mut self.touched, queue);
        let topic = queue.topic_uid().and_then(|topic| self.topics.get_mut(&topic)).map(Box::as_mut);
        let mut context = ApplyContext::new(now, effects, topic);
        let reply = change(queue, &mut context);
        // Tell the topic which messages the subscription no longer needs, so that it can remove them.
        if let Some(topic) = context.topic {
            mark_touched(&mut self.touched, topic);
            queue.release_settled(topic);
        }
        reply
    }

    /// Like [`Self::with_queue`], but rejects the command for a binding, which has no consumers.
    pub(super) fn with_consumer_queue(
        &mut self,
        uid: QueueUid,
        effects: &mut Effects,
        change: impl FnOnce(&mut Queue, &mut ApplyContext<'_>) -> Reply,
    ) -> Reply {
        self.with_queue(uid, effects, |queue, context| match queue.binding_target() {
            Some(_) => invalid("a binding has no consumers: its messages go on to what it feeds"),
            None => change(queue, context),
        })
    }

    /// The rejection for a uid that is not a queue or subscription of this shard.
    fn missing_queue_reply(&self, uid: QueueUid) -> Reply {
        if self.topics.contains_key(&uid) {
            return invalid("a topic has no consumers: receive from one of its subscriptions");
        }
        queue_gone()
    }

    /// Applies a `Receive`. A receive that changes nothing bypasses [`Self::with_queue`]: marking the queue
    /// as touched would wake other waiting receives, and they would wake each other forever.
    fn receive(&mut self, receive: &Receive, effects: &mut Effects) -> Reply {
        // Even a receive that finds nothing keeps an idle queue from expiring.
        if self.queues.get(&receive.uid).is_some_and(|queue| queue.must_record_use(self.now_ms, self.level)) {
            self.with_queue(receive.uid, effects, |queue, context| {
                queue.record_poll(context.now_ms, context.level);
                Reply::Done
            });
        }
        let now = self.apply_time();
        let Some(queue) = self.queues.get_mut(&receive.uid).filter(|queue| queue.binding_target().is_none())
        else {
            // This only picks the right rejection: the uid is a binding's, a topic's or unknown.
            return self.with_consumer_queue(receive.uid, effects, |_, _| Reply::Done);
        };
        let topic = queue.topic_uid().and_then(|topic| self.topics.get_mut(&topic)).map(Box::as_mut);
        let context = ApplyContext::new(now, effects, topic);
        let renews = receive.renew_on_repeat;
        match queue.reply_without_lease(&context, receive) {
            Some(Reply::Received { mut deliveries, repeated }) if renews && !deliveries.is_empty() => self
                .with_queue(receive.uid, effects, |queue, context| {
                    queue.renew_repeated(receive, &mut deliveries, context.now_ms);
                    Reply::Received { deliveries, repeated }
                }),
            Some(reply) => reply,
            None => self.with_queue(receive.uid, effects, |queue, context| queue.receive(context, receive)),
        }
    }

    /// Applies a `Hold`. Like [`Self::receive`], it does not touch the queue if nothing changes.
    fn hold(&mut self, hold: &Hold, effects: &mut Effects) -> Reply {
        let queue = self.queues.get(&hold.uid).filter(|queue| queue.binding_target().is_none());
        if let Some(reply) =
            queue.and_then(|queue| queue.hold_reply_without_change(hold, self.now_ms, self.level))
        {
            return reply;
        }
        self.with_consumer_queue(hold.uid, effects, |queue, context| queue.hold(context, hold))
    }

    fn purge(&mut self, purge: Purge, effects: &mut Effects) -> Reply {
        let uid = purge.uid;
        if self.topics.contains_key(&uid) {
            return invalid("a topic has no messages of its own: purge its subscriptions");
        }
        let mut deferred = None;
        let reply = self.with_consumer_queue(uid, effects, |queue, context| {
            let (reply, purged) = queue.purge(context, purge);
            deferred = purged;
            reply
        });
        self.deferred_frees.extend(deferred);
        reply
    }

    fn seek(&mut self, seek: &Seek, effects: &mut Effects) -> Reply {
        if Feature::FinishedTransfers.is_in(self.level) && !self.dead_letter_departures(seek.uid).is_empty() {
            return Reply::Rejected(Rejection::QueueFull("dead letters are leaving the subscription".into()));
        }
        // A backlog is copied first, because the other subscription cannot be borrowed while this one is
        // changed.
        let mut copy = None;
        if let Some(TopicPositionKind::Backlog(backlog)) = seek.position.kind
            && Feature::Standalone.is_in(self.level)
            && let Some(queue) = self.queues.get(&seek.uid)
            && let Some(topic) = self.topic_of(queue)
        {
            let Some(origin) = self.queues.get(&backlog.subscription) else {
                return invalid("the backlog must be that of a subscription of the same topic");
            };
            match queue.copy_backlog(origin, topic, backlog, self.wall) {
                Ok(copied) => copy = Some(copied),
                Err(rejection) => return Reply::Rejected(rejection),
            }
        }
        let mut deferred = None;
        let reply = self.with_consumer_queue(seek.uid, effects, |queue, context| {
            let (reply, purged) = match &copy {
                Some(copy) => queue.seek_to_backlog(context, copy),
                None => queue.seek(context, seek),
            };
            deferred = purged;
            reply
        });
        self.deferred_frees.extend(deferred);
        reply
    }
}
