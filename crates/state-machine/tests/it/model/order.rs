//! Which consumer may get which message next, and which messages must make room.

use std::cmp::Reverse;

use phalanx_levels::Feature;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::LeaveReason;

use super::queue::{Check, Message, MessageState, Queue, Stream, ensure};

impl Queue {
    /// Whether two messages must be delivered in order.
    pub fn is_same_group(&self, a: &Message, b: &Message) -> bool {
        a.sequence == b.sequence || self.settings.strict || (!a.group.is_empty() && a.group == b.group)
    }

    /// The messages that this one must wait for, in order.
    pub fn before<'a>(&'a self, message: &'a Message) -> impl Iterator<Item = &'a Message> {
        self.messages
            .iter()
            .take_while(|other| other.sequence < message.sequence && !message.overtaken)
            .filter(|other| self.is_same_group(other, message) && !other.overtaken)
    }

    /// Whether a message is the next one of its group. Overtaken messages are delivered alone, in sequence
    /// order with those that nobody has.
    fn is_next_of_group(&self, message: &Message) -> bool {
        let group = || self.messages.iter().filter(|other| self.is_same_group(other, message));
        let due = group().find(|other| other.overtaken && other.state == MessageState::Ready);
        let next = group().find(|other| !other.overtaken && other.lease().is_none());
        if message.overtaken {
            let first = due.is_some_and(|due| due.sequence == message.sequence);
            let early = next.is_none_or(|next| message.sequence < next.sequence);
            return first && early && group().all(|other| other.lease().is_none());
        }
        due.is_none_or(|due| message.sequence < due.sequence)
            && !group().any(|other| other.overtaken && other.lease().is_some())
    }

    /// Which consumer may get this message now. `None`: none; `Some(None)`: any; `Some(Some(holder))`: only
    /// the one that has the messages before it.
    pub fn offer(&self, message: &Message) -> Option<Option<Id128>> {
        if message.state != MessageState::Ready {
            return None;
        }
        if !self.settings.strict && message.group.is_empty() {
            return Some(None); // a group of its own
        }
        if !self.is_next_of_group(message) {
            return None;
        }
        let mut holder = None;
        for other in self.before(message) {
            holder = Some(other.lease()?.holder);
        }
        Some(holder)
    }

    /// A parked message that can be received by its sequence, since nobody has another one of its group.
    pub fn parked(&self, sequence: u64) -> Option<&Message> {
        let message = self.messages.iter().find(|message| message.sequence == sequence)?;
        let mut group = self.messages.iter().filter(|other| self.is_same_group(other, message));
        let is_free = group.all(|other| other.lease().is_none()) && self.before(message).next().is_none();
        (message.state == MessageState::Parked && is_free).then_some(message)
    }

    /// Whether another consumer is the only one that may get messages now.
    pub fn is_on_standby(&self, consumer: Id128) -> bool {
        let present =
            self.consumers.iter().filter(|one| one.is_absent() || Some(one.id) == self.best_attached());
        let best = present.min_by_key(|one| (Reverse(one.priority), one.joined)).map(|best| best.id);
        let has_stream =
            |id| self.consumers.iter().any(|one| one.id == id && !matches!(one.stream, Stream::None { .. }));
        let is_beside = |id| self.settings.shared_receives && !has_stream(id);
        let is_retired = |id| has_stream(id) && self.consumer(id).is_some_and(|one| one.retired);
        let alone = self
            .messages
            .iter()
            .filter_map(Message::lease)
            .all(|lease| lease.holder == consumer || is_beside(lease.holder) || is_retired(lease.holder));
        self.settings.single_active
            && !is_beside(consumer)
            && (!alone || best.is_some_and(|best| best != consumer))
    }

    pub fn best_attached(&self) -> Option<Id128> {
        let attached = self.consumers.iter().filter(|one| one.stream == Stream::Attached && !one.retired);
        attached.min_by_key(|consumer| (Reverse(consumer.priority), consumer.joined)).map(|best| best.id)
    }

    /// Count and bytes of the messages that cannot make room for others.
    pub fn unevictable(&self) -> (u64, u64) {
        measure(self.messages.iter().filter(|one| self.settings.overflow == 0 || !self.is_evictable(one)))
    }

    /// Whether old messages make room by becoming dead letters.
    fn dead_letters_oldest(&self) -> bool {
        self.settings.overflow == 2 && self.has_target_for(LeaveReason::Overflow)
    }

    fn is_evictable(&self, message: &Message) -> bool {
        let stays = message.state == MessageState::Parked && self.dead_letters_oldest();
        !stays && !message.is_unavailable()
    }

    /// The message that must make room next.
    pub fn next_evicted(&self) -> Option<usize> {
        self.oldest_beyond_size().filter(|_| !self.has_waits())
    }

    pub fn oldest_beyond_size(&self) -> Option<usize> {
        // Messages on their way count until they have arrived or are parked, and push no other one out.
        let counts = |one: &&Message| match one.state {
            MessageState::Leaving { .. } => false,
            MessageState::Parked => !self.dead_letters_oldest(),
            _ => true,
        };
        let (length, bytes) = measure(self.messages.iter().filter(counts));
        let is_over = length > self.settings.length_max || bytes > self.settings.bytes_max;
        let is_full = self.settings.overflow != 0 && is_over;
        self.messages.iter().position(|message| is_full && self.is_evictable(message))
    }

    /// Drops old messages that nobody has while the queue is over its limits.
    pub fn evict_overflow(&mut self) {
        while let Some(oldest) = self.next_evicted() {
            self.evict(oldest);
        }
    }

    fn evict(&mut self, place: usize) {
        if self.dead_letters_oldest() {
            self.move_to_outbox(place, LeaveReason::Overflow);
        } else {
            self.remove_message(place, EndReason::OverLimit);
            self.totals.dropped += 1;
        }
    }

    fn ready(&self) -> impl Iterator<Item = &Message> {
        self.messages.iter().filter(|message| message.state == MessageState::Ready)
    }

    /// How many more messages `ready_max` lets in.
    pub fn ready_room(&self) -> usize {
        match (self.settings.ready_max as usize, self.settings.overflow) {
            (_, 0) if self.settings.ready_max_zero => 0,
            (max @ 1.., 0) => max.saturating_sub(self.ready().count().saturating_sub(self.room_of_absent())),
            _ => usize::MAX,
        }
    }

    pub fn has_ready_surplus(&self) -> bool {
        self.exceeds_ready_max() && !self.has_waits()
    }

    pub fn exceeds_ready_max(&self) -> bool {
        let ready = self.ready().count() as u64;
        let is_over = if self.settings.ready_max_zero {
            ready > 0
        } else {
            (1..ready).contains(&self.settings.ready_max)
        };
        self.settings.overflow != 0 && is_over
    }

    /// Drops the head of the queue while too many messages are ready.
    pub fn evict_ready_surplus(&mut self, new_count: u64) {
        let has_groups = self.settings.strict || self.messages.iter().any(|one| !one.group.is_empty());
        if !has_groups && !self.is_fair() && new_count > 1 && Feature::EvictionByArrival.is_in(self.level) {
            let first = self.next_sequence - new_count;
            let old_count = self.messages.partition_point(|one| one.sequence < first);
            for message in self.messages.split_off(old_count) {
                let is_ready = matches!(message.state, MessageState::Ready);
                self.messages.push(message);
                if is_ready {
                    self.evict_ready_surplus(0);
                }
            }
        }
        while self.has_ready_surplus() {
            let head = if has_groups { self.ready().next() } else { self.first_for_anybody() };
            let sequence = head.unwrap().sequence;
            self.advance_priority_turn(head.unwrap().is_new());
            self.evict(self.messages.iter().position(|one| one.sequence == sequence).unwrap());
        }
    }

    /// The first message that any consumer may get.
    pub fn first_for_anybody(&self) -> Option<&Message> {
        let offered = || self.messages.iter().filter(|message| self.offer(message) == Some(None));
        let highest = offered().min_by_key(|one| one.rank())?;
        if self.settings.priority_burst == 0 {
            return Some(highest);
        }
        let head_of =
            |priority| offered().filter(|one| one.priority == priority).min_by_key(|one| one.rank());
        let oldest =
            (0..=highest.priority).filter_map(head_of).min_by_key(|one| (one.is_new(), one.sequence))?;
        let passes = !oldest.is_new() || self.priority_turn >= self.settings.priority_burst;
        Some(if passes { oldest } else { highest })
    }

    pub fn advance_priority_turn(&mut self, is_new: bool) {
        if self.settings.priority_burst != 0 {
            self.priority_turn =
                (self.priority_turn + u64::from(is_new)) % (self.settings.priority_burst + 1);
        }
    }

    /// The same, but groups that have failed let others pass.
    pub fn first_by_attempts(&self) -> Option<&Message> {
        let is_plain_head = |one: &&Message| {
            self.offer(one) == Some(None) && one.priority == 0 && one.rank().1 == 0 && !one.group.is_empty()
        };
        let first = self.first_for_anybody()?;
        // The turn that `priority_burst` gives a message before a higher group is not passed on.
        let is_higher =
            |one: &Message| self.offer(one) == Some(None) && !one.group.is_empty() && one.priority > 0;
        if !is_plain_head(&first) || self.messages.iter().any(is_higher) {
            return Some(first);
        }
        let heads = self.messages.iter().filter(is_plain_head).take(64);
        heads.min_by_key(|one| one.sequence + u64::from(one.attempts) * 1_024)
    }

    /// The first message that only this consumer may get.
    pub fn first_for(&self, consumer: Id128) -> Option<&Message> {
        let own = self.messages.iter().filter(|message| self.offer(message) == Some(Some(consumer)));
        own.min_by_key(|one| one.rank())
    }

    /// The message that a receive of this consumer comes to next.
    pub fn next_received(&self, consumer: Id128) -> Option<&Message> {
        let own = self.first_for(consumer);
        if self.settings.batch_by_group {
            return own.or_else(|| self.first_by_attempts());
        }
        self.first_for_anybody().into_iter().chain(own).min_by_key(|message| message.rank())
    }

    /// Live tokens behind a message of their group that is not leased any more: they must end with it.
    pub fn orphans(&self) -> Vec<Token> {
        self.messages
            .iter()
            .filter(|message| self.before(message).any(|other| other.lease().is_none()))
            .filter_map(|message| Some(message.lease()?.token))
            .collect()
    }

    /// Checks what must hold between entries, whatever the machine chose.
    pub fn check_order(&self) -> Check {
        ensure!(
            self.orphans().is_empty(),
            "leases behind a waiting message of their group: {:?}",
            self.orphans()
        );
        for message in &self.messages {
            let Some(lease) = message.lease() else { continue };
            let beside = self.messages.iter().filter(|other| self.is_same_group(other, message));
            let alone = beside.filter(|other| other.lease().is_some()).count() == 1;
            ensure!(!message.overtaken || alone, "token {} is not the only one of its group", lease.token);
            for other in self.before(message).filter_map(Message::lease) {
                ensure!(
                    other.holder == lease.holder,
                    "one group in two hands: tokens {} {}",
                    other.token,
                    lease.token
                );
                ensure!(other.token < lease.token, "a group was handed out in the wrong order");
            }
        }
        Ok(())
    }
}

/// Count and bytes of some messages.
fn measure<'a>(messages: impl Iterator<Item = &'a Message>) -> (u64, u64) {
    messages.fold((0, 0), |(length, bytes), one| (length + 1, bytes + one.payload.len() as u64))
}
