//! Messages that go from one queue to another, by the contract: at any time they are in one of the two.

use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{ParkUndeliverable, Transfer, TransferMessage};
use phalanx_state_machine::machine::{Machine, TransferRoute};
use phalanx_state_machine::reply::{LeaveReason, Rejection, Reply};

use super::queue::{Check, Message, MessageState, Queue, ensure};
use super::shard::Shard;
use super::time::Effects;

impl Queue {
    /// Whether there is a dead-letter target for this reason.
    pub fn has_target_for(&self, reason: LeaveReason) -> bool {
        let named = self.settings.dead_letter_on;
        self.settings.dead_letter_uid != 0 && (named == 0 || (named >> reason as u32) % 2 == 1)
    }

    /// A message that nobody has becomes a dead letter; `false`: there is no target for this reason.
    pub fn move_to_outbox(&mut self, index: usize, reason: LeaveReason) -> bool {
        let to = self.settings.dead_letter_uid;
        if !self.has_target_for(reason) {
            return false;
        }
        let strict = self.settings.strict;
        let message = &mut self.messages[index];
        (message.state, message.expires_ms) = (MessageState::Leaving { to, number: 0 }, None);
        let (share, priority, attempts) = (message.share, message.priority, message.attempts);
        message.pause();
        message.overtaken |= strict || !message.group.is_empty();
        self.totals.dead += 1;
        self.close_round_gap(share, priority, attempts > 0);
        true
    }

    pub fn leaving_count(&self) -> u64 {
        self.messages.iter().filter(|message| matches!(message.state, MessageState::Leaving { .. })).count()
            as u64
    }

    /// Messages on their way to a queue, in the order of their numbers.
    pub fn outbox_for(&self, target: u64) -> Vec<(u64, &Message)> {
        let number_of = |message: &Message| match message.state {
            MessageState::Leaving { to, number } if to == target => Some(number),
            _ => None,
        };
        let mut entries: Vec<_> =
            self.messages.iter().filter_map(|message| Some((number_of(message)?, message))).collect();
        entries.sort_by_key(|(number, _)| *number);
        entries
    }

    /// Queues that messages are on their way to.
    pub fn targets(&self) -> Vec<u64> {
        let mut targets: Vec<u64> = self
            .messages
            .iter()
            .filter_map(|message| match message.state {
                MessageState::Leaving { to, .. } => Some(to),
                _ => None,
            })
            .collect();
        targets.sort_unstable();
        targets.dedup();
        targets
    }

    /// Takes the numbers of the outbox from the machine: each message has its own, higher than all before,
    /// and keeps it.
    pub fn learn_numbers(&mut self, machine: &Machine) -> Check {
        let before = self.last_outbox_number;
        for target in self.targets() {
            let route = TransferRoute { source: self.uid, target };
            ensure!(machine.is_route_pending(route), "nobody is told that something goes to {target}");
            let page = machine.outbox_page(route, usize::MAX, u64::MAX).ok_or("no outbox")?;
            let mut last = 0;
            for entry in &page.messages {
                ensure!(entry.number > last, "numbers do not rise: {entry:?}");
                last = entry.number;
                let message = self.messages.iter_mut().find(|message| message.sequence == entry.sequence);
                let message = message.ok_or_else(|| format!("{entry:?} is not there"))?;
                let MessageState::Leaving { to, number } = &mut message.state else {
                    return Err(format!("{entry:?} leaves, but {message:?}"));
                };
                ensure!(*to == target, "{entry:?} goes to {target} instead of {to}");
                let fits = if *number == 0 { entry.number > before } else { *number == entry.number };
                ensure!(fits, "{entry:?} had number {number}, others up to {before}");
                *number = entry.number;
                ensure!(entry.group == message.group, "another group: {entry:?}");
                let attempts = entry.transfer_info.as_ref().map(|mark| mark.attempts);
                ensure!(attempts == Some(message.attempts), "another count of attempts: {entry:?}");
                self.last_outbox_number = self.last_outbox_number.max(last);
            }
            ensure!(
                self.outbox_for(target).len() == page.messages.len(),
                "something does not go to {target}"
            );
        }
        Ok(())
    }

    /// Takes as many messages as fit, which must be those up to `through`.
    fn take_transfer(&mut self, now_ms: u64, transfer: &Transfer, through: u64) -> Check {
        let known = self.inboxes.get(&transfer.source).copied().unwrap_or(0);
        let new: Vec<&TransferMessage> =
            transfer.messages.iter().filter(|message| message.sequence > known).collect();
        // Messages that leave take no room from those that arrive.
        let (mut length, mut bytes) = self.unevictable();
        for message in self.messages.iter().filter(|one| matches!(one.state, MessageState::Leaving { .. })) {
            (length, bytes) = (length - 1, bytes - message.payload.len() as u64);
        }
        let mut taken = known;
        let (is_fair, first) = (self.is_fair(), self.next_sequence);
        for message in new.into_iter().take(self.ready_room()) {
            let (is_first, size) = (length == 0, message.payload.len() as u64);
            if length >= self.settings.length_max || !(is_first || bytes + size <= self.settings.bytes_max) {
                break;
            }
            (length, bytes) = (length + 1, bytes + size);
            let until_ms = now_ms + self.settings.delay_ms;
            let waits = until_ms > now_ms;
            let grouped = self.settings.strict || !message.group.is_empty();
            let ttl_ms = Some(self.settings.ttl_ms).filter(|ttl_ms| *ttl_ms > 0);
            self.messages.push(Message {
                sequence: self.next_sequence,
                group: message.group.clone(),
                payload: message.payload.clone(),
                enqueued_ms: now_ms,
                attempts: 0,
                seen: false,
                unproven: 0,
                suspicion: 0,
                reason: None,
                state: if waits { MessageState::Delayed { until_ms } } else { MessageState::Ready },
                overtaken: waits && grouped && self.settings.group_delay_skip,
                expires_ms: ttl_ms.map(|ttl_ms| until_ms + ttl_ms),
                priority: message.priority,
                share: None,
                returned_ms: 0,
                returned_by: 0,
                past_attempts: Vec::new(),
            });
            self.next_sequence += 1;
            self.totals.sent += 1;
            taken = message.sequence;
        }
        if is_fair {
            self.assign_shares(first);
        }
        self.evict_overflow();
        ensure!(taken == through, "has them up to {through} instead of {taken}");
        self.inboxes.insert(transfer.source, taken);
        Ok(())
    }

    /// The target has all messages up to `through`. Those that left in this entry have no known number yet.
    fn arrived(&mut self, target: u64, through: u64) {
        let is_there = |state: &MessageState| match *state {
            MessageState::Leaving { to, number } => to == target && (1..=through).contains(&number),
            _ => false,
        };
        let before = self.messages.len();
        self.messages.retain(|message| !is_there(&message.state));
        (self.messages.len()..before).for_each(|_| self.note_end(EndReason::DeadLettered));
    }

    /// Messages that cannot go to their target are parked.
    pub fn park_undeliverable(&mut self, command: &ParkUndeliverable, reply: &Reply) -> Check {
        ensure!(*reply == Reply::Done, "answered {reply:?}");
        for message in &mut self.messages {
            let MessageState::Leaving { to, number } = message.state else { continue };
            let chosen = command.numbers.is_empty() || command.numbers.contains(&number);
            if to == command.target && chosen {
                message.state = MessageState::Parked;
            }
        }
        Ok(())
    }
}

impl Shard {
    /// Both sides of a transfer on one shard: messages that one queue takes are gone from the other.
    pub fn transfer(&mut self, transfer: &Transfer, reply: &Reply, effects: &mut Effects) -> Check {
        let now_ms = self.now_ms;
        let gone = self.dropped.contains(&transfer.source);
        let Some(target) = self.queues.get_mut(&transfer.uid).filter(|_| !gone) else {
            ensure!(*reply == Reply::Rejected(Rejection::QueueGone), "answered {reply:?}");
            return Ok(());
        };
        match reply {
            Reply::Transferred { through } => {
                let sent_before = target.totals.sent;
                target.take_transfer(now_ms, transfer, *through)?;
                target.assign_after(sent_before, now_ms, effects)?;
                if let Some(source) = self.queues.get_mut(&transfer.source) {
                    source.arrived(transfer.uid, *through);
                }
                self.past_transfers.push(transfer.clone());
                Ok(())
            }
            Reply::Rejected(Rejection::QueueFull(_)) => {
                let full =
                    target.messages.len() as u64 >= target.settings.length_max || !target.messages.is_empty();
                ensure!(full || target.ready_room() == 0, "an empty queue is full");
                Ok(())
            }
            _ => Err(format!("answered {reply:?}")),
        }
    }
}
