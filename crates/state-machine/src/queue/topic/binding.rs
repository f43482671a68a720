//! Bindings: subscriptions whose messages are transferred to a *target* queue or topic. This file also has
//! the target's side, the inbox.
//!
//! The waiting messages of a binding serve as its outbox. For each binding, the target's *inbox* remembers
//! the last message that it accepted. So the target accepts each message once, in the order of the topic,
//! however often a transfer is retried.
//!
//! Invariant: a target accepts only messages after the position of the inbox, and a binding releases only
//! messages that the target has.

use phalanx_canary::Canary;
use phalanx_levels::Feature;

use crate::books::EndReason;
use crate::command::{DeliveryOptions, NewMessage, Send, Transfer, TransferMessage, TransferTimes};
use crate::ids::{QueueUid, Sequence};
use crate::limits::{
    BODY_BYTES_MAX, DEAD_LETTER_HEADERS_BYTES_MAX, DROPS_PER_COMMAND_MAX, GROUP_KEY_BYTES_MAX, MessageLimits,
    SEND_BYTES_MAX, SEND_MESSAGES_MAX, SOURCES_MAX,
};
use crate::machine::{OutboxMessage, OutboxPage};
use crate::queue::ApplyContext;
use crate::queue::Queue;
use crate::queue::collections::seq_map::{bit_of, chunk_of};
use crate::queue::store::messages::SlotState;
use crate::queue::store::messages::body_bytes;
use crate::reply::{Payload, Rejection, Reply};
use crate::rows::InboxRow;
use crate::wall_clock::ApplyTime;

impl Queue {
    /// The target, if this is a binding.
    pub(crate) fn binding_target(&self) -> Option<QueueUid> {
        self.subscription().map(|subscription| subscription.source.target).filter(|target| *target != 0)
    }

    /// Whether messages wait for the target.
    pub(crate) fn has_outgoing(&self) -> bool {
        self.binding_target().is_some() && self.has_waiting() && !self.needs_pull()
    }

    /// The next messages for the target: at most `count_max` and `bytes_max`, but always one.
    pub(crate) fn outgoing<'a>(
        &'a self,
        topic: &'a Self,
        count_max: usize,
        bytes_max: u64,
    ) -> impl Iterator<Item = OutboxMessage> + 'a {
        let mut bytes = 0;
        // Messages behind a replay wait for its end.
        let end = self.replaying().map_or(Sequence::MAX, |(_, replaying)| replaying.at);
        let next = self.waiting_from(topic, 0).take_while(move |(sequence, _)| *sequence < end);
        let next: Box<dyn Iterator<Item = _>> = match self.binding_target() {
            Some(target) if topic.settings().keep_scheduled => {
                let staged = self.messages.outbox().entries_for(target);
                Box::new(staged.filter_map(|(number, entry)| {
                    Some((number, entry.sequence, topic.messages.get(entry.sequence)?))
                }))
            }
            _ => Box::new(next.map(|(sequence, slot)| (sequence, sequence, slot))),
        };
        next.take(count_max).enumerate().map_while(move |(position, (number, sequence, slot))| {
            bytes += u64::from(slot.payload_bytes);
            let fits = position == 0 || bytes <= bytes_max;
            let group = topic.messages.key_of(&slot);
            let deliver_at_ms = slot.due_ms().unwrap_or(0);
            let by_wall_clock = slot.state == SlotState::DelayedByWallClock;
            let expires_ms = topic.messages.expires_ms(sequence).unwrap_or(0);
            let payload = topic.messages.payload(sequence, &slot);
            let priority = slot.priority().cast_unsigned();
            fits.then(|| OutboxMessage {
                number,
                sequence,
                group,
                payload,
                deliver_at_ms,
                expires_ms,
                by_wall_clock,
                priority,
                transfer_info: None,
            })
        })
    }

    /// A page of the next messages for the target.
    pub(crate) fn binding_page(&self, topic: &Self, count_max: usize, bytes_max: u64) -> Option<OutboxPage> {
        let messages = self.outgoing(topic, count_max, bytes_max).collect();
        let source = self.uid();
        let target = self.binding_target()?;
        let from = self.full_name().1.to_owned();
        Some(OutboxPage { source, target, payload_uid: topic.uid(), source_name: from, messages })
    }

    /// Removes the waiting messages that the target has, up to `through`.
    pub(crate) fn remove_transferred(&mut self, topic: &mut Self, through: Sequence) {
        if let Some(target) = self.binding_target().filter(|_| topic.settings().keep_scheduled) {
            return self.remove_staged(topic, target, through);
        }
        let passed: Vec<(Sequence, u64)> = self
            .outgoing(topic, SEND_MESSAGES_MAX, u64::MAX)
            .take_while(|message| message.sequence <= through)
            .map(|message| (message.sequence, u64::from(topic.bytes_of(message.sequence))))
            .collect();
        let Some((last, _)) = passed.last().copied() else { return };
        let uid = self.uid();
        let count = passed.len() as u64;
        let cursor = self.messages.move_cursor(last + 1);
        let Some(subscription) = self.subscription_mut() else { return };
        subscription.waiting -= count;
        subscription.waiting_bytes -= passed.iter().map(|(_, bytes)| bytes).sum::<u64>();
        match &mut subscription.matches {
            Some(matches) => {
                for (sequence, _) in passed {
                    matches.change(chunk_of(sequence), |bits| bits & !bit_of(sequence));
                    topic.release(sequence);
                }
            }
            None => {
                if let Some(topic) = topic.topic_mut() {
                    topic.move_cursor(uid, cursor, last + 1);
                }
            }
        }
        self.totals.delivered += count;
        self.count_end(EndReason::Moved, count);
        self.count_relabelled_acks(count);
    }

    /// Lets a binding bring messages from now on.
    pub(crate) fn open_inbox(&mut self, binding: QueueUid) -> Reply {
        match self.ensure_inbox(binding) {
            Ok(()) => Reply::Done,
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    /// Opens an inbox for a binding, or for a queue whose messages come here.
    ///
    /// # Errors
    /// `QueueFull` if there are as many as there may be, `Invalid` for a subscription.
    pub(crate) fn ensure_inbox(&mut self, source: QueueUid) -> Result<(), Rejection> {
        if self.subscription().is_some() {
            return Err(Rejection::Invalid(
                "messages go to a queue or a topic, not to a subscription".into(),
            ));
        }
        if self.inboxes.taken_through(source).is_none() {
            self.check_room_for_inbox()?;
            self.inboxes.put(source, 0);
        }
        Ok(())
    }

    fn check_room_for_inbox(&self) -> Result<(), Rejection> {
        if self.inboxes.len() < SOURCES_MAX {
            return Ok(());
        }
        Err(Rejection::QueueFull(format!("messages of {SOURCES_MAX} others come here, as many as may")))
    }

    /// Rejects a transfer that would open an inbox, although its source may have been forgotten here.
    ///
    /// # Errors
    /// `VersionMismatch` with the current epoch.
    pub(crate) fn check_inbox_epoch(&self, transfer: &Transfer) -> Result<(), Rejection> {
        let opens_inbox = transfer.from_queue && self.inboxes.taken_through(transfer.source).is_none();
        if opens_inbox && transfer.inbox_epoch != self.inboxes.epoch() {
            return Err(Rejection::VersionMismatch { actual: self.inboxes.epoch() });
        }
        Ok(())
    }

    /// The queues and bindings that have an inbox here, in ascending order.
    pub(crate) fn sources(&self) -> impl Iterator<Item = QueueUid> {
        self.inboxes.sources()
    }

    pub(crate) fn source_count(&self) -> usize {
        self.inboxes.len()
    }

    /// Removes the inboxes of deleted sources.
    pub(crate) fn forget_sources(&mut self, sources: &[QueueUid]) {
        self.inboxes.forget(sources);
    }

    /// Rejects the messages of a binding from now on.
    pub(crate) fn close_inbox(&mut self, binding: QueueUid) -> Reply {
        self.inboxes.remove(binding);
        Reply::Done
    }

    /// Takes those messages of a transfer that it does not have yet, as many as fit. Returns the last one
    /// that it has of the binding.
    ///
    /// # Errors
    /// `QueueGone` if the binding has no inbox here, `QueueFull` if there is room for none.
    pub(crate) fn take_transfer(
        &mut self,
        context: &mut ApplyContext<'_>,
        binding: QueueUid,
        messages: &[TransferMessage],
        from_queue: bool,
    ) -> Result<Sequence, Rejection> {
        let Some(mut taken) = self.inboxes.taken_through(binding) else { return Err(Rejection::QueueGone) };
        if Canary::InboxForgets.is_planted() {
            taken = 0;
        }
        let new = &messages[messages.partition_point(|message| message.sequence <= taken)..];
        if new.is_empty() {
            return Ok(taken);
        }
        let first = self.messages.next_sequence();
        let mut count = self.count_fitting(new, from_queue, context.level)?;
        loop {
            let send = Send {
                uid: self.uid(),
                messages: new_messages(&new[..count], context.now()),
                ..Send::default()
            };
            match self.append_all(&send, context.now()) {
                Ok(()) => break,
                // One command may not lead to so many matches: fewer messages have fewer.
                Err(_) if count > 1 => count /= 2,
                Err(rejection) => return Err(rejection),
            }
        }
        let through = new[count - 1].sequence;
        self.inboxes.put(binding, through);
        self.evict_overflow(context.now(), DROPS_PER_COMMAND_MAX);
        self.assign_and_evict(context, self.messages.next_sequence() - first);
        Ok(through)
    }

    /// Like [`Self::take_transfer`], but `QueueFull` means that it has none of the messages, and that no late
    /// attempt will bring one. Such an attempt has the first of them too, so only that is remembered.
    pub(crate) fn take_or_reject(
        &mut self,
        context: &mut ApplyContext<'_>,
        source: QueueUid,
        messages: &[TransferMessage],
    ) -> Result<Sequence, Rejection> {
        let taken = self.inboxes.taken_through(source).ok_or(Rejection::QueueGone)?;
        let known_count = messages.partition_point(|message| message.sequence <= taken);
        let Some(next) = messages.get(known_count) else { return Ok(taken) };
        let result = if self.inboxes.is_refused(source, next.sequence) {
            Err(Rejection::QueueFull("it had no room for these messages".into()))
        } else {
            self.take_transfer(context, source, messages, true)
        };
        if matches!(result, Err(Rejection::QueueFull(_))) {
            if known_count > 0 {
                return Ok(taken);
            }
            self.inboxes.refuse(source, next.sequence);
        }
        result
    }

    pub(crate) fn inbox_rows(&self) -> Vec<InboxRow> {
        self.inboxes.to_rows()
    }

    /// Like [`Self::take_transfer`], for messages that are moved to this subscription. Its topic stores them,
    /// but the inbox is its own: a source numbers its messages for each target.
    pub(crate) fn take_moved(
        &mut self,
        topic: &mut Self,
        source: QueueUid,
        messages: &[TransferMessage],
        now: ApplyTime,
    ) -> Result<Sequence, Rejection> {
        let taken = match self.inboxes.taken_through(source) {
            Some(taken) => taken,
            None => self.check_room_for_inbox().map(|()| 0)?,
        };
        let new = &messages[messages.partition_point(|message| message.sequence <= taken)..];
        if new.is_empty() {
            return Ok(taken);
        }
        let count = topic.count_fitting(new, true, now.level)?;
        let mut copies = new_messages(&new[..count], now);
        copies.iter_mut().for_each(|copy| copy.dedup_hash = None);
        topic.append_for(self.uid(), copies, now);
        let through = new[count - 1].sequence;
        self.inboxes.put(source, through);
        Ok(through)
    }

    /// How many of these messages a transfer could bring now, those included that are here already. `None`:
    /// the binding has no inbox here. `from_queue`: the messages left a queue, which gets its inbox with the
    /// first transfer. `store` has the limits: the topic of a subscription, or else this queue.
    ///
    /// # Errors
    /// `QueueFull` if there is room for none.
    pub(crate) fn transfer_room(
        &self,
        store: &Self,
        binding: QueueUid,
        messages: &[TransferMessage],
        from_queue: bool,
        level: u32,
    ) -> Option<Result<usize, Rejection>> {
        let taken = match self.inboxes.taken_through(binding) {
            Some(taken) => taken,
            None if from_queue => match self.check_room_for_inbox() {
                Ok(()) => 0,
                Err(rejection) => return Some(Err(rejection)),
            },
            None => return None,
        };
        let known = messages.partition_point(|message| message.sequence <= taken);
        match &messages[known..] {
            [] => Some(Ok(known)),
            new => Some(store.count_fitting(new, from_queue, level).map(|count| known + count)),
        }
    }

    /// How many of the messages fit. An empty queue takes one of any size, so that no message of a topic is
    /// stuck permanently.
    fn count_fitting(
        &self,
        messages: &[TransferMessage],
        from_queue: bool,
        level: u32,
    ) -> Result<usize, Rejection> {
        self.check_retention_room(level)?;
        self.check_eviction_backlog()?;
        self.check_outbox_backlog(from_queue)?;
        let ready_room = usize::try_from(self.ready_room(1)?).unwrap_or(usize::MAX);
        // One that is larger than that limit waits until nothing is ready.
        let first_bytes = messages.first().map_or(0, |message| u64::from(body_bytes(&message.payload)));
        let ready_bytes_room = self
            .ready_bytes_room(first_bytes.min(self.settings().ready_bytes_limit().unwrap_or(0)))?
            .max(first_bytes);
        // Messages in the outbox take no room from those that come the same way, or two full queues could
        // wait for each other.
        let (length, bytes) = self.unevictable();
        let length = length - self.messages.outbox().len();
        let bytes = bytes - self.messages.outbox().bytes();
        let bytes = bytes + self.state_bytes_in_size(level);
        let length_max = self.settings().length_max;
        let bytes_max = self.settings().bytes_max;
        let mut length_then = length;
        let mut bytes_then = bytes;
        let mut bodies_then = 0;
        let fits = |message: &&TransferMessage| {
            let is_first = length_then == 0;
            length_then += 1;
            bytes_then += message.payload.len() as u64;
            bodies_then += u64::from(body_bytes(&message.payload));
            let has_room = bytes_then <= bytes_max && bodies_then <= ready_bytes_room;
            length_then <= length_max && (has_room || is_first)
        };
        match messages.iter().take(ready_room).take_while(fits).count() {
            0 => Err(Rejection::QueueFull(format!(
                "{length} of {length_max} messages, {bytes} of {bytes_max} bytes"
            ))),
            count => Ok(count),
        }
    }
}

fn new_messages(messages: &[TransferMessage], now: ApplyTime) -> Vec<NewMessage> {
    let new = |message: &TransferMessage| NewMessage {
        payload: message.payload.clone(),
        group: message.group.clone(),
        dedup_hash: message
            .dedup_hash
            .filter(|id| Feature::TransactionTargets.is_in(now.level) && (id.hi, id.lo) != (0, 0)),
        options: delivery_options(message, now),
    };
    messages.iter().map(new).collect()
}

fn delivery_options(message: &TransferMessage, now: ApplyTime) -> Option<Box<DeliveryOptions>> {
    let TransferMessage { deliver_at_ms, expires_ms, priority, .. } = *message;
    let mut options = DeliveryOptions { deliver_at_ms, expires_ms, priority, ..DeliveryOptions::default() };
    let waits_for_date =
        message.times() == TransferTimes::TimeOfDay && now.wall.machine_ms(deliver_at_ms) > now.ms;
    if now.wall.is_known() && !waits_for_date {
        // What is left of a delay, in this shard's machine time.
        let to_local_ms =
            |ms| if message.times() == TransferTimes::Machine { ms } else { now.wall.machine_ms(ms) };
        let delay_ms = (deliver_at_ms != 0).then(|| to_local_ms(deliver_at_ms).saturating_sub(now.ms));
        let expires_ms = if expires_ms == 0 { 0 } else { to_local_ms(expires_ms).max(1) };
        options = DeliveryOptions { deliver_at_ms: 0, delay_ms, expires_ms, ..options };
    }
    (options != DeliveryOptions::default()).then(|| Box::new(options))
}

/// Rejects a transfer that no leader makes.
pub(crate) fn check_transfer(messages: &[TransferMessage], level: u32) -> Result<(), Rejection> {
    let rising = messages.windows(2).all(|pair| pair[0].sequence < pair[1].sequence);
    let payload_max =
        BODY_BYTES_MAX + MessageLimits::at(level).overhead_bytes + DEAD_LETTER_HEADERS_BYTES_MAX;
    let sized = |message: &TransferMessage| {
        message.payload.len() as u64 <= payload_max && message.group.len() <= GROUP_KEY_BYTES_MAX
    };
    let bytes: u64 = messages.iter().map(|message| message.payload.len() as u64).sum();
    let bounded = messages.len() <= SEND_MESSAGES_MAX && bytes <= SEND_BYTES_MAX;
    if rising && bounded && messages.iter().all(sized) {
        Ok(())
    } else {
        Err(Rejection::Invalid("a transfer that no binding makes".into()))
    }
}

/// Makes an outbox message part of a transfer in the same entry; `None` if its payload is not in memory.
pub(crate) fn into_resident_transfer(message: OutboxMessage) -> Option<TransferMessage> {
    let OutboxMessage {
        number: sequence,
        group,
        payload,
        deliver_at_ms,
        expires_ms,
        by_wall_clock,
        priority,
        ..
    } = message;
    let times = if by_wall_clock { TransferTimes::TimeOfDay } else { TransferTimes::Machine };
    let Payload::Resident(payload) = payload else { return None };
    let times = times.into();
    Some(TransferMessage {
        sequence,
        payload,
        group,
        deliver_at_ms,
        expires_ms,
        priority,
        times,
        dedup_hash: None,
    })
}
