//! The outbox: messages on their way to another queue or topic. They are dead letters, moved or forwarded
//! messages, and messages that a transaction sends to another shard.
//!
//! A message in the outbox is not delivered, and does not block its ordering group. It stays in its queue
//! until the leader has transferred it. An entry cannot move it at once, because its payload may be only on
//! disk, and which payloads are in memory differs between replicas.
//!
//! Each message gets a strictly increasing number. The target remembers the last number that it accepted from
//! this queue (in its inbox, see `topic::binding`), so it accepts each message once, however often the
//! transfer is retried.
//!
//! Invariant: a message in the outbox has one number and one target, and is in no group chain.

use phalanx_levels::{Feature, Trait};

use super::store::messages::{OutboxEntry, PendingTransfer, SlotState};
use super::{ApplyContext, Queue};
use crate::books::EndReason;
use crate::command::{MoveMessages, ParkUndeliverable, QueueKind, Redrive};
use crate::ids::{QueueUid, Sequence};
use crate::limits::{GATEWAY_PREFIX, REDRIVE_MESSAGES_MAX, SEND_MESSAGES_MAX};
use crate::machine::{OutboxMessage, OutboxPage, TransferInfo, WantedRoom};
use crate::reply::{LeaveReason, ParkReason, Rejection, Reply};
use crate::wall_clock::ApplyTime;

impl Queue {
    /// Where a message goes that leaves for this reason.
    pub(super) fn dead_letter_target(&self, reason: LeaveReason) -> Option<QueueUid> {
        let settings = self.settings();
        // Had such a message left in time, it would have been delivered or kept.
        let is_kept = settings.allows_dead_letter(reason)
            || (reason == LeaveReason::Expired
                && self.dead_letters_unforwarded()
                && self.is_forwarding_held_up());
        Some(settings.dead_letter_uid).filter(|target| *target != 0 && is_kept)
    }

    /// Whether dead letters are on their way to a gateway. For its clients, they have left already.
    pub(crate) fn has_dead_letters_for_gateway(&self) -> bool {
        self.messages.outbox().len() > 0 && self.settings().dead_letter.starts_with(GATEWAY_PREFIX)
    }

    /// The targets for which messages wait to be transferred.
    pub(crate) fn transfer_targets(&self) -> Vec<QueueUid> {
        match self.binding_target() {
            Some(target) if self.has_outgoing() => vec![target],
            _ => self.messages.outbox().targets(),
        }
    }

    /// Makes a message that is not leased a dead letter; without a target it is dropped. `false` if there is
    /// no such message, or it is in the outbox already.
    pub(super) fn dead_letter_or_drop(
        &mut self,
        sequence: Sequence,
        reason: LeaveReason,
        now: ApplyTime,
    ) -> bool {
        match self.dead_letter_target(reason) {
            Some(target) => {
                self.move_to_outbox(sequence, PendingTransfer { target, reason, left_ms: now.ms }, now.level)
            }
            None => self.remove_unleased(sequence, reason_of_drop(reason), now.level).is_some(),
        }
    }

    /// Puts a message that is not leased into the outbox. `false` if there is no such message, or it is in
    /// the outbox already.
    pub(super) fn move_to_outbox(
        &mut self,
        sequence: Sequence,
        transfer: PendingTransfer,
        level: u32,
    ) -> bool {
        let has_left = self.messages.move_to_outbox(&mut self.consumers, sequence, transfer, level);
        self.totals.dead += u64::from(has_left && transfer.reason.is_dead_letter());
        has_left
    }

    /// Checks a part of a transaction: whether [`Self::send_staged`] would send all that it names.
    pub(crate) fn check_staged(&self, staged: &MoveMessages) -> Result<(), Rejection> {
        if self.kind() != QueueKind::Queue || [0, self.uid()].contains(&staged.target) {
            return Err(Rejection::Invalid("messages are staged in a queue, and go elsewhere".into()));
        }
        let is_ready = |sequence: &Sequence| {
            self.messages.get(*sequence).is_some_and(|slot| slot.state == SlotState::Ready)
        };
        if !staged.sequences.iter().all(is_ready) {
            return Err(Rejection::Invalid("a staged message has expired, or was taken".into()));
        }
        Ok(())
    }

    pub(crate) fn room_for_staged(&self, staged: &MoveMessages) -> WantedRoom {
        let mut wanted = WantedRoom { uid: staged.target, ..WantedRoom::default() };
        for slot in staged.sequences.iter().filter_map(|sequence| self.messages.get(*sequence)) {
            wanted.add_message(slot.payload_bytes.into(), slot.ready_bytes());
        }
        wanted
    }

    /// Moves the staged messages of a transaction to the outbox. It takes all parts at once, because an
    /// assignment in between could lease a message of a later part.
    pub(crate) fn send_staged(&mut self, context: &mut ApplyContext<'_>, parts: &[MoveMessages]) -> Reply {
        for part in parts {
            let transfer =
                PendingTransfer { target: part.target, reason: LeaveReason::Sent, left_ms: context.now_ms };
            for sequence in &part.sequences {
                self.move_to_outbox(*sequence, transfer, context.level);
            }
        }
        self.assign(context);
        Reply::Done
    }

    /// The next messages for a target: at most `count_max` and `bytes_max`, but always one.
    pub(crate) fn outbox_page_for(
        &self,
        target: QueueUid,
        topic: Option<&Self>,
        count_max: usize,
        bytes_max: u64,
        level: u32,
    ) -> OutboxPage {
        let mut next = self.messages.outbox().entries_for(target).take(count_max).peekable();
        let first = next.peek().map_or(0, |(number, _)| *number);
        let mut bytes = 0;
        // A gateway only passes dead letters on. It finds their priorities in the payloads.
        let is_transit = Feature::OrderedTransit.is_in(level)
            && target == self.settings().dead_letter_uid
            && self.has_dead_letters_for_gateway();
        let to_message = |(number, entry): (u64, &OutboxEntry)| {
            let slot = &self.messages.get(entry.sequence)?;
            let reject_details = self.messages.outbox().reject_details(number);
            let header_changes = self.messages.header_changes(entry.sequence);
            bytes += header_changes.as_ref().map_or(0, |changes| changes.bytes());
            let last_holder = self.messages.outbox().last_holder(number);
            bytes += u64::from(slot.payload_bytes) + (reject_details.len() + last_holder.len()) as u64;
            let PendingTransfer { reason, left_ms, .. } = entry.transfer;
            // Such a hop takes a consumer's failures, so the message does not go round by itself.
            let is_retry = reason == LeaveReason::MaxDeliveries && self.traits().has(Trait::RetriesInTarget);
            let redriven = is_retry || slot.losses.is_redriven();
            let mark = TransferInfo {
                reason,
                left_ms,
                attempts: slot.attempts,
                redriven,
                enqueued_ms: slot.enqueued_ms,
                reject_details,
                header_changes,
                last_holder,
                // Older gateways would show the header that this becomes as one of the user's.
                first_delivered_ms: self
                    .messages
                    .first_delivered_ms(entry.sequence)
                    .filter(|_| Feature::ReceiverOptions.is_in(level)),
            };
            let message = OutboxMessage {
                number,
                sequence: entry.sequence,
                group: self.messages.key_of(slot),
                payload: self.payload(entry.sequence, slot, topic),
                // Its delay and time to live were applied here: from now on the target's settings count.
                deliver_at_ms: 0,
                expires_ms: 0,
                by_wall_clock: false,
                priority: if is_transit { 0 } else { slot.priority().cast_unsigned() },
                transfer_info: Some(mark),
            };
            (number == first || bytes <= bytes_max).then_some(message)
        };
        let messages = next.map_while(to_message).collect();
        let from = self.full_name().1.to_owned();
        OutboxPage { source: self.uid(), target, payload_uid: self.uid(), source_name: from, messages }
    }

    /// Removes the messages that have arrived at their target, up to the number `through`.
    pub(crate) fn remove_arrived(&mut self, target: QueueUid, through: u64) {
        let there = self.messages.outbox().entries_for(target).take_while(|(number, _)| *number <= through);
        let there: Vec<OutboxEntry> = there.take(SEND_MESSAGES_MAX).map(|(_, entry)| *entry).collect();
        for OutboxEntry { sequence, transfer, .. } in there {
            let reason =
                if transfer.reason.is_dead_letter() { EndReason::DeadLettered } else { EndReason::Moved };
            self.remove_without_round(sequence, reason);
        }
    }

    /// Parks messages whose target cannot take them. A standalone subscription goes on delivering those that
    /// were out of attempts, like all others while its target is deleted. Forwarded messages wait again, if
    /// the queue knows by now that their target is gone, and does not make dead letters of them. A draining
    /// binding gives up its backlog.
    pub(crate) fn park_undeliverable(
        &mut self,
        context: &mut ApplyContext<'_>,
        command: &ParkUndeliverable,
    ) -> Reply {
        let is_deleted = command.numbers.is_empty();
        if is_deleted && self.still_follows(command.target) {
            return Reply::Rejected(Rejection::Invalid("the queue still names this target".into()));
        }
        if is_deleted && self.is_draining() && self.binding_target() == Some(command.target) {
            self.end_waiting(context);
        }
        let why = if is_deleted { ParkReason::TargetDeleted } else { ParkReason::DeadLetterCycle };
        let all = self.messages.outbox().entries_for(command.target);
        let chosen = all.filter(|(number, _)| is_deleted || command.numbers.contains(number));
        let stranded: Vec<(u64, OutboxEntry)> =
            chosen.take(REDRIVE_MESSAGES_MAX).map(|(number, entry)| (number, *entry)).collect();
        let reason = match command {
            ParkUndeliverable { lacks_group: true, .. } => LeaveReason::NoGroup,
            ParkUndeliverable { is_full: true, .. } => LeaveReason::Overflow,
            _ if is_deleted && self.dead_letters_unforwarded() => LeaveReason::NoTarget,
            _ => LeaveReason::NotForwarded,
        };
        let waits_again = self.settings().forward_to_uid != command.target && reason != LeaveReason::NoTarget;
        let mut sequences = Vec::new();
        for (number, OutboxEntry { sequence, transfer, .. }) in stranded {
            self.messages.park_undeliverable(number, why);
            match transfer.reason {
                LeaveReason::MaxDeliveries if is_deleted && self.is_standalone() => sequences.push(sequence),
                LeaveReason::Moved if is_deleted && self.settings().targets_by_name => {
                    sequences.push(sequence)
                }
                LeaveReason::Forwarded if is_deleted && waits_again => sequences.push(sequence),
                LeaveReason::Forwarded => self.give_up_forwarding(sequence, reason, context.now()),
                _ => {}
            }
        }
        if !sequences.is_empty() {
            self.redrive(context, &Redrive { uid: self.uid(), sequences });
        }
        Reply::Done
    }
}

/// How the books count a message that has to leave and has no target.
fn reason_of_drop(reason: LeaveReason) -> EndReason {
    match reason {
        LeaveReason::Rejected => EndReason::Rejected,
        LeaveReason::MaxDeliveries => EndReason::OutOfAttempts,
        LeaveReason::Expired => EndReason::Expired,
        LeaveReason::Overflow => EndReason::OverLimit,
        _ => EndReason::NoRoute,
    }
}
