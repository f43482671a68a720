//! `Send`: appends a batch of messages to a queue or topic, atomically.
//!
//! A send has two phases. `plan` finds the duplicates, checks all limits and, in a topic, matches the
//! messages against subscriptions. `append` then carries out the plan and cannot fail. A transaction plans
//! all its sends before it appends any.
//!
//! The reply is remembered under the producer's sequence or the request id, so that a retry gets the same
//! reply and appends nothing. A producer's rejections are stored with their texts, which are part of the
//! digest. So changing such a text needs a new feature level.

use super::duplicates::BatchIds;
use crate::command::{DeliveryOptions, NewMessage, Send, priority};
use crate::ids::{Id128, Sequence, TimestampMs};
use crate::limits::{
    BODY_BYTES_MAX, DROPS_PER_COMMAND_MAX, GROUP_KEY_BYTES_MAX, MessageLimits, SEND_BYTES_MAX,
    SEND_MESSAGES_MAX,
};
use crate::machine::WantedRoom;
use crate::queue::store::messages::{DueTime, IncomingMessage, MessageContent, PendingTransfer, body_bytes};
use crate::queue::{ApplyContext, MemoryQuota, Queue, Routes};
use crate::reply::{LeaveReason, Rejection, Reply, Sent};
use crate::rows::ScheduleMark;
use crate::wall_clock::ApplyTime;

/// What a send will append. It is computed before anything is changed.
#[derive(Debug, Default)]
pub(crate) struct SendPlan {
    /// Each duplicate that is dropped: its position in the batch, and the sequence of the original.
    duplicates: Vec<(u32, Sequence)>,
    /// The number of messages to append.
    count: u64,
    /// Payload bytes of the messages to append.
    bytes: u64,
    /// Payload bytes of the last message to append.
    last_bytes: u64,
    /// The number of entries that the send adds to the deduplication window.
    dedup_ids: usize,
    /// The subscriptions that each message matched. Empty unless this is a topic.
    pub(in crate::queue) routes: Routes,
}

impl SendPlan {
    /// The body bytes of the messages to append, that is, without the duplicates.
    fn body_bytes(&self, send: &Send) -> u64 {
        let of = |message: &NewMessage| u64::from(body_bytes(&message.payload));
        let duplicates = self.duplicates.iter().map(|(position, _)| of(&send.messages[*position as usize]));
        send.messages.iter().map(of).sum::<u64>() - duplicates.sum::<u64>()
    }
}

impl Queue {
    /// Applies a `Send`, and delivers the new messages to the consumers that have capacity.
    pub(crate) fn send(&mut self, context: &mut ApplyContext<'_>, send: &Send) -> Reply {
        // A retry gets its remembered reply, and a producer sequence that is out of order gets a rejection.
        if let Some(reply) = self.idempotency.reply_without_append(send, context.now()) {
            return reply;
        }
        let reply = match self.plan(send, context.now()) {
            Ok(plan) => {
                let sent = self.append(send, plan, context.now());
                self.evict_overflow(context.now(), DROPS_PER_COMMAND_MAX);
                Reply::Sent(sent)
            }
            Err(rejection) => Reply::Rejected(rejection),
        };
        self.idempotency.remember_sent(send, &reply, context.now_ms);
        self.assign_after_send(context, if let Reply::Sent(sent) = &reply { sent.count } else { 0 });
        reply
    }

    /// Checks that the queue can remember one more request id, that of a transaction.
    ///
    /// # Errors
    /// `DedupFull`.
    pub(crate) fn check_room_for_request(&mut self, key: &Send, now: ApplyTime) -> Result<(), Rejection> {
        self.check_room_for_ids(
            key,
            &SendPlan::default(),
            self.room(now.memory_bytes_max).for_consumers(),
            now.ms,
        )
    }

    /// Plans a send that is part of a transaction. Changes nothing, except that expired ids may be evicted.
    pub(crate) fn prepare_send(&mut self, send: &Send, now: ApplyTime) -> Result<SendPlan, Rejection> {
        if self.subscription().is_some() {
            return Err(Rejection::Invalid("a subscription takes no messages: publish to its topic".into()));
        }
        if send.producer.is_some() || send.request.is_some() {
            return Err(Rejection::Invalid("a send of a transaction has no identity of its own".into()));
        }
        let plan = self.plan(send, now)?;
        self.check_rollback_on_duplicate(send, &plan.duplicates, now)?;
        Ok(plan)
    }

    /// Checks, as `prepare_send` would, that no duplicate among these messages rolls back a transaction.
    pub(crate) fn check_duplicates(&self, send: &Send, now: ApplyTime) -> Result<(), Rejection> {
        self.check_rollback_on_duplicate(send, &self.plan_without_duplicates(send, now).duplicates, now)
    }

    /// Carries out the plan of `prepare_send`.
    pub(crate) fn send_prepared(
        &mut self,
        context: &mut ApplyContext<'_>,
        send: &Send,
        plan: SendPlan,
    ) -> Sent {
        let sent = self.append(send, plan, context.now());
        self.evict_overflow(context.now(), DROPS_PER_COMMAND_MAX);
        self.assign_after_send(context, sent.count);
        sent
    }

    /// Delivers after a send, and evicts ready messages that exceed the limits. A send that appended nothing
    /// evicts nothing.
    #[inline]
    fn assign_after_send(&mut self, context: &mut ApplyContext<'_>, new_count: u32) {
        if new_count > 0 { self.assign_and_evict(context, new_count.into()) } else { self.assign(context) }
    }

    /// Checks that the message of a recurring schedule is valid for this queue. Capacity is checked at each
    /// firing.
    pub(in crate::queue) fn check_scheduled(
        &self,
        message: &NewMessage,
        now: ApplyTime,
    ) -> Result<(), Rejection> {
        if self.settings().parts != 0 {
            return Err(Rejection::Invalid("a partitioned queue has no schedules".into()));
        }
        self.check_batch(
            &Send { messages: vec![message.clone()], ..Send::default() },
            self.settings().body_bytes_max,
            now,
        )
    }

    /// Appends the message of a recurring schedule, unless the queue is full.
    pub(in crate::queue) fn send_scheduled(
        &mut self,
        message: NewMessage,
        now: ApplyTime,
    ) -> Result<(), Rejection> {
        let send = Send { uid: self.uid(), messages: vec![message], ..Send::default() };
        let plan = self.plan(&send, now)?;
        self.append(&send, plan, now);
        self.evict_overflow(now, DROPS_PER_COMMAND_MAX);
        Ok(())
    }

    /// The reply to a retried transaction, or to one whose producer sequence is out of order; `None` for a
    /// new one.
    pub(crate) fn reply_without_append(&self, key: &Send, now: ApplyTime) -> Option<Reply> {
        self.idempotency.reply_without_append(key, now)
    }

    /// Remembers the reply to a transaction, in case it is retried.
    pub(crate) fn remember_sent(&mut self, key: &Send, reply: &Reply, now_ms: TimestampMs) {
        self.idempotency.remember_sent(key, reply, now_ms);
    }

    /// The remembered reply to a send; `None` if it was never applied, or if its reply was evicted.
    pub(crate) fn recorded_reply(&self, send: &Send, now_ms: TimestampMs) -> Option<Reply> {
        self.idempotency.recorded_reply(send, now_ms)
    }

    /// Checks a send and computes its plan. Changes nothing, except that expired ids may be evicted.
    pub(in crate::queue) fn plan(&mut self, send: &Send, now: ApplyTime) -> Result<SendPlan, Rejection> {
        if send.outbox_target != 0 && (self.topic().is_some() || send.outbox_target == self.uid()) {
            return Err(Rejection::Invalid("an outbox is a queue, and its messages go elsewhere".into()));
        }
        self.check_part_takes_messages()?;
        self.check_batch(send, self.settings().body_bytes_max, now)?;
        let mut plan = self.plan_without_duplicates(send, now);
        self.check_room(send, &plan, now.level)?;
        self.check_room_for_ids(send, &plan, self.room(now.memory_bytes_max), now.ms)?;
        if self.topic().is_some() {
            plan.routes = self.route(send, &plan.duplicates, now)?;
            // Filters can make copies of messages, and those need space too.
            if !plan.routes.copies.messages.is_empty() {
                self.check_room(send, &plan, now.level)?;
            }
        }
        Ok(plan)
    }

    /// Finds the duplicates of a send, and counts the other messages. Checks no limits.
    #[inline]
    fn plan_without_duplicates(&self, send: &Send, now: ApplyTime) -> SendPlan {
        let mut plan = SendPlan::default();
        // Most sends have no ids, and even an empty map costs something to drop.
        let mut in_batch: Option<BatchIds> = None;
        for (position, message) in (0_u32..).zip(&send.messages) {
            if let Some(id) = message.dedup_hash {
                let in_batch = in_batch.get_or_insert_default();
                let key = self.dedup_key(id, message, now.level);
                if let Some(original) = self.original_of(&key, in_batch, now) {
                    plan.duplicates.push((position, original));
                    plan.dedup_ids += usize::from(self.new_source(&key, now).is_some());
                    continue;
                }
                plan.dedup_ids += key.add_to(in_batch, self.messages.next_sequence() + plan.count, now);
            }
            plan.count += 1;
            plan.last_bytes = message.payload.len() as u64;
            plan.bytes += plan.last_bytes;
        }
        plan
    }

    /// Like [`Self::plan`] for a publish without deduplication ids, but ignores the limits in the topic's
    /// settings.
    pub(in crate::queue) fn plan_ignoring_limits(
        &mut self,
        send: &Send,
        now: ApplyTime,
    ) -> Result<SendPlan, Rejection> {
        if send.outbox_target != 0 {
            return Err(Rejection::Invalid("a topic is no outbox".into()));
        }
        self.check_batch(send, BODY_BYTES_MAX, now)?;
        let plan = SendPlan { count: send.messages.len() as u64, ..SendPlan::default() };
        self.check_room_for_ids(send, &plan, self.room(now.memory_bytes_max), now.ms)?;
        Ok(SendPlan { routes: self.route(send, &[], now)?, ..plan })
    }

    /// Checks the sizes and fields of a batch, independently of what the queue holds.
    fn check_batch(&self, send: &Send, body_bytes_max: u64, now: ApplyTime) -> Result<(), Rejection> {
        let invalid = |text: String| Err(Rejection::Invalid(text));
        if send.messages.is_empty() {
            return invalid("a send needs at least one message".into());
        }
        if send.messages.len() > SEND_MESSAGES_MAX {
            return invalid(format!("{} messages, at most {SEND_MESSAGES_MAX}", send.messages.len()));
        }
        let limits = MessageLimits::at(now.level);
        let payload_max = body_bytes_max + limits.overhead_bytes;
        let has_unknown_priority = |options: &DeliveryOptions| {
            priority::at_level(options.priority, now.level).cast_unsigned() != options.priority
        };
        let mut total = 0_u64;
        for message in &send.messages {
            let NewMessage { payload, group, dedup_hash: dedup, .. } = message;
            let bytes = payload.len() as u64;
            if bytes > payload_max {
                return invalid(format!("a message of {bytes} bytes, at most {payload_max}"));
            }
            if group.len() > GROUP_KEY_BYTES_MAX {
                return invalid(format!(
                    "a group key of {} bytes, at most {GROUP_KEY_BYTES_MAX}",
                    group.len()
                ));
            }
            if *dedup == Some(Id128 { hi: 0, lo: 0 }) {
                return invalid("an id of zero is no identity".into());
            }
            if message.options.as_deref().is_some_and(has_unknown_priority) {
                return invalid(format!("a priority above {}", limits.priority));
            }
            self.check_delay(message, now)?;
            total += bytes;
        }
        if total > SEND_BYTES_MAX {
            return invalid(format!("a batch of {total} bytes, at most {SEND_BYTES_MAX}"));
        }
        Ok(())
    }

    pub(crate) fn check_wanted_room(&self, wanted: WantedRoom, level: u32) -> Result<(), Rejection> {
        let WantedRoom { count, bytes, last_bytes, .. } = wanted;
        let plan = SendPlan { count, bytes, last_bytes, ..SendPlan::default() };
        self.check_room_for_plan(&plan, || wanted.body_bytes, level)
    }

    fn check_room(&self, send: &Send, plan: &SendPlan, level: u32) -> Result<(), Rejection> {
        self.check_room_for_plan(plan, || plan.body_bytes(send), level)
    }

    /// Checks that the planned messages fit within the queue's limits. `bodies` computes their body bytes,
    /// and is called only if a limit needs them.
    #[inline]
    fn check_room_for_plan(
        &self,
        plan: &SendPlan,
        bodies: impl FnOnce() -> u64,
        level: u32,
    ) -> Result<(), Rejection> {
        if plan.count == 0 {
            return Ok(());
        }
        self.check_retention_room(level)?;
        self.check_eviction_backlog()?;
        self.check_ready_room(plan.count, bodies)?;
        // A queue that evicts can drop the first messages of the batch too, so only the last one must fit.
        let wanted = if self.evicts_when_full() { (1, plan.last_bytes) } else { (plan.count, plan.bytes) };
        let copies = &plan.routes.copies;
        let wanted = (wanted.0 + copies.messages.len() as u64, wanted.1 + copies.bytes);
        let (length, bytes) = self.unevictable();
        let length_max = self.settings().length_max;
        if length.saturating_add(wanted.0) > length_max {
            return Err(Rejection::QueueFull(format!("{length} of {length_max} messages")));
        }
        let bytes_max = self.settings().bytes_max;
        if bytes.saturating_add(wanted.1) > bytes_max {
            return Err(Rejection::QueueFull(format!("{bytes} of {bytes_max} bytes")));
        }
        let state_bytes = self.state_bytes_in_size(level);
        if (bytes + state_bytes).saturating_add(wanted.1) > bytes_max {
            let text = format!("group states take {state_bytes} and messages {bytes} of {bytes_max} bytes");
            return Err(Rejection::QueueFull(text));
        }
        Ok(())
    }

    /// Checks that the queue can remember the ids of this send. Evicts expired ids if necessary, but never a
    /// live one.
    #[inline]
    fn check_room_for_ids(
        &mut self,
        send: &Send,
        plan: &SendPlan,
        room: MemoryQuota,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        if self.idempotency.has_room(send, plan.dedup_ids, room) {
            return Ok(());
        }
        self.make_room_for_ids(send, plan.dedup_ids, room, now_ms)
    }

    /// The slow path of [`Self::check_room_for_ids`]. It is separate so that the fast path can be inlined
    /// into each send.
    #[cold]
    #[inline(never)]
    fn make_room_for_ids(
        &mut self,
        send: &Send,
        dedup_ids: usize,
        room: MemoryQuota,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        // Evicting ids changes rows, and the machine may not recount this queue if it rejects the transaction
        // that this send belongs to.
        self.bookkeeping.mark_dirty();
        self.idempotency.make_room(send, dedup_ids, room, &self.messages, now_ms)
    }

    /// Appends messages whose sizes the caller has already checked against the limits.
    ///
    /// # Errors
    /// If a topic cannot route them, or if their ids cannot be remembered.
    pub(in crate::queue) fn append_all(&mut self, send: &Send, now: ApplyTime) -> Result<(), Rejection> {
        let plan = self.plan_without_duplicates(send, now);
        if plan.dedup_ids > 0 {
            self.check_room_for_ids(send, &plan, self.room(now.memory_bytes_max), now.ms)?;
        }
        let routes = self.route(send, &plan.duplicates, now)?;
        self.append(send, SendPlan { routes, ..plan }, now);
        Ok(())
    }

    /// Appends messages, and the copies that `routes` has planned, without counting them as sent.
    pub(in crate::queue) fn append_routed(&mut self, send: &Send, routes: Routes, now: ApplyTime) {
        self.append(send, SendPlan { routes, ..SendPlan::default() }, now);
    }

    /// What a message's priority counts as here.
    #[inline]
    pub(in crate::queue) fn effective_priority(&self, wanted: i32) -> i32 {
        priority::in_queue(wanted, self.traits())
    }

    /// Carries out a plan. Adjacent messages that have only a payload are appended as one *run*, to share
    /// lookups.
    fn append(&mut self, send: &Send, plan: SendPlan, now: ApplyTime) -> Sent {
        self.record_send(now.ms);
        let first = self.messages.next_sequence();
        let is_fair = self.topic().is_none() && self.is_fair();
        // The sequence after the last message with a priority. Subscriptions must pull that far to find the
        // highest one.
        let mut ranked_end = 0;
        let mut has_times = false;
        let mut duplicates = plan.duplicates.iter().copied().peekable();
        // Tenants and tombstones are read from each payload, so with either of them every message is a run of
        // its own.
        let has_runs = !is_fair && plan.routes.tombstones.is_empty();
        let mut next_position = 0;
        let runs = send.messages.chunk_by(|a, b| has_runs && is_plain(a) && is_plain(b));
        for run in runs.chain(plan.routes.copies.messages.chunks(1)) {
            let (message, position) = (&run[0], next_position);
            next_position += run.len() as u32;
            if let Some((_, original)) = duplicates.next_if(|(at, _)| *at == position) {
                self.remember_duplicate(message, original, now);
                continue;
            }
            let sequence = self.messages.next_sequence();
            if let Some(id) = message.dedup_hash {
                self.remember_id(id, message, now);
            }
            let options = message.options.as_deref();
            let until = self.waits_until(options, now);
            let priority = options.map_or(0, |options| {
                self.effective_priority(priority::at_level(options.priority, now.level))
            });
            let is_scheduled = until.is_some() && self.schedules_new(message, &plan.routes, now);
            let is_asking = until.is_some() && Self::asks_to_be_overtaken(message, now.level);
            // The time to live starts when the delay ends. A TTL of 0 means none, so 1 ms stands for a TTL
            // that runs out during the delay: subtracting it makes the message expire when it is due.
            let spent_ms = u64::from(is_asking && options.is_some_and(|options| options.ttl_ms == 1));
            let new = IncomingMessage {
                group: &message.group,
                enqueued_ms: now.ms,
                until,
                expires_ms: self
                    .expires_at(options, until.map_or(now.ms, DueTime::ms) - spent_ms)
                    .filter(|_| !is_scheduled),
                priority,
                is_tombstone: plan.routes.tombstones.binary_search(&sequence).is_ok(),
                may_be_overtaken: until.is_some() && self.may_be_overtaken(is_scheduled || is_asking),
                tenant: if is_fair { Some(self.tenant_of(&message.payload, priority)) } else { None },
            };
            has_times |= until.is_some() || new.expires_ms.is_some();
            let contents = run.iter().map(|message| MessageContent::Payload(message.payload.clone()));
            self.messages.append(&mut self.consumers, sequence, &new, contents);
            if is_scheduled {
                self.messages.set_schedule_mark(sequence, ScheduleMark::Scheduled);
            }
            if priority != 0 {
                // Every later message comes before one with a negative priority.
                ranked_end = if priority < 0 { Sequence::MAX } else { ranked_end.max(sequence + 1) };
            }
        }
        // This queue is only the outbox of a transaction. The leader transfers the messages to the other
        // shard.
        if send.outbox_target != 0 {
            let transfer =
                PendingTransfer { target: send.outbox_target, reason: LeaveReason::Sent, left_ms: now.ms };
            for sequence in first..self.messages.next_sequence() {
                self.move_to_outbox(sequence, transfer, now.level);
            }
        }
        if has_times {
            self.note_timed(first, now.level);
        }
        self.finish_send(send, plan, first, ranked_end, now)
    }

    /// Counts the messages of a send that were appended from `first` on.
    fn finish_send(
        &mut self,
        send: &Send,
        plan: SendPlan,
        first: Sequence,
        ranked_end: Sequence,
        now: ApplyTime,
    ) -> Sent {
        self.totals.sent += plan.count;
        let matched = plan.routes.delivery_count();
        self.record_publish(plan.routes, ranked_end);
        self.note_unrouted_examples(send, &plan.duplicates, now);
        Sent {
            first: if plan.count == 0 { 0 } else { first },
            count: plan.count as u32,
            duplicates: plan.duplicates,
            matched,
            repeated: false,
        }
    }
}

/// Whether a message has only a payload, and so can be appended in one run with its neighbours.
fn is_plain(message: &NewMessage) -> bool {
    message.group.is_empty() && message.dedup_hash.is_none() && message.options.is_none()
}
