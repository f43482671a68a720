//! Receives and consumers' streams by the contract.

use phalanx_levels::LEVEL;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{Attach, Detach, Purge, Receive, SetWindow};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{Effect, Rejection, Reply, ReturnReason, SettleResult};

use super::queue::{Check, Message, MessageState, Queue, ReceiveRequest, Stream, ensure, same_delivery};
use super::send::REQUEST_MS;
use super::settle::take_lease_ended;
use super::time::Effects;

impl Queue {
    /// Whether a consumer must be refused because it, or another one, wants the queue for itself.
    fn is_locked_out(&self, id: Id128, is_exclusive: bool) -> bool {
        self.consumers.iter().filter(|other| other.id != id).any(|other| match other.stream {
            Stream::Attached | Stream::Broken { .. } => !other.retired && (is_exclusive || other.exclusive),
            Stream::None { .. } => {
                is_exclusive && !self.settings.shared_receives && !self.in_flight(other.id).is_empty()
            }
        })
    }

    pub fn receive(&mut self, now_ms: u64, receive: &Receive, reply: &Reply) -> Check {
        let before = self.receives.iter().find(|before| before.id == receive.request).cloned();
        if before.as_ref().is_some_and(|before| before.consumer != receive.consumer) {
            let refused = matches!(reply, Reply::Rejected(Rejection::Invalid(_)));
            ensure!(refused, "the request of another consumer was answered {reply:?}");
            return Ok(());
        }
        if before.is_none() && !self.settings.shared_receives && self.is_locked_out(receive.consumer, false) {
            return expect_exclusive(reply);
        }
        let Reply::Received { deliveries, repeated } = reply else {
            return Err(format!("answered {reply:?}"));
        };
        ensure!(*repeated == before.is_some(), "a repetition is told as one: {reply:?}");
        if let Some(before) = before {
            self.renew_repeated(now_ms, receive, &before.tokens);
            let live = self.unsettled(receive.consumer);
            let again: Vec<_> = live.iter().filter(|(token, _)| before.tokens.contains(token)).collect();
            ensure!(deliveries.len() == again.len(), "{} instead of {} again", deliveries.len(), again.len());
            for (delivery, (_, message)) in deliveries.iter().zip(again) {
                same_delivery(message, message.lease().ok_or("not live")?, delivery)?;
            }
            return Ok(());
        }
        let mut bytes = 0;
        let mut chosen = receive.sequences.iter();
        for place in 0..receive.messages_max.max(1) as usize {
            let held_back = receive.sequences.is_empty() && self.is_held_back(receive.consumer);
            let may = !self.is_behind(now_ms) && !self.is_on_standby(receive.consumer) && !held_back;
            let next = if may && receive.sequences.is_empty() {
                self.dead_letter_exhausted(receive);
                self.next_received(receive.consumer)
            } else {
                chosen.find_map(|sequence| self.parked(*sequence))
            };
            let Some(next) = next.filter(|_| may) else {
                ensure!(deliveries.len() == place, "more than there is: {deliveries:?}");
                break;
            };
            bytes += next.payload.len() as u64;
            if place > 0 && receive.bytes_max > 0 && bytes > receive.bytes_max {
                ensure!(deliveries.len() == place, "more than the bytes asked for: {deliveries:?}");
                break;
            }
            let sequence = next.sequence;
            let delivery =
                deliveries.get(place).ok_or_else(|| format!("sequence {sequence} was not given"))?;
            ensure!(delivery.sequence == sequence, "{} was given before {sequence}", delivery.sequence);
            self.deliver(now_ms, receive.consumer, (receive.lease_ms, receive.auto_ack), delivery)?;
            self.flag_lease(receive, delivery.token);
        }
        ensure!(
            deliveries.len() <= receive.messages_max.max(1) as usize,
            "more than asked for: {deliveries:?}"
        );
        if !deliveries.is_empty() || receive.remember_empty {
            let tokens = deliveries.iter().map(|delivery| delivery.token).collect();
            let (id, consumer) = (receive.request, receive.consumer);
            self.receives.push(ReceiveRequest { id, consumer, until_ms: now_ms + REQUEST_MS, tokens });
        }
        if !deliveries.is_empty() {
            let consumer = receive.consumer;
            let until_ms = now_ms + self.settings.resume_ms;
            let known = self.consumer_mut(consumer);
            if matches!(known.stream, Stream::None { .. }) {
                known.stream = Stream::None { until_ms };
            }
        }
        Ok(())
    }

    pub fn attach(&mut self, now_ms: u64, attach: &Attach, reply: &Reply, effects: &mut Effects) -> Check {
        let has_options = self.level >= LEVEL;
        if self.is_locked_out(attach.consumer, has_options && attach.exclusive) {
            return expect_exclusive(reply);
        }
        self.streams += 1;
        let streams = self.streams;
        let resume_ms = self.settings.resume_ms;
        let known = self.consumer_mut(attach.consumer);
        if known.stream == Stream::Attached && attach.incarnation < known.incarnation {
            let refused = *reply == Reply::Rejected(Rejection::ConsumerReplaced);
            ensure!(refused, "an older stream was answered {reply:?}");
            return Ok(());
        }
        if known.stream == Stream::Attached && attach.incarnation > known.incarnation {
            let old =
                Effect::Detached { uid: attach.uid, consumer: known.id, incarnation: known.incarnation };
            let front = effects.pop_front();
            ensure!(front.as_ref() == Some(&old), "the old stream was not told: {front:?}");
        }
        if matches!(known.stream, Stream::None { until_ms } if until_ms <= now_ms) {
            known.last_token = None; // it may have been forgotten meanwhile
        }
        let is_back_soon = matches!(known.stream, Stream::Broken { until_ms }
            if now_ms < until_ms && now_ms + resume_ms < until_ms + 2_000);
        if !(has_options && is_back_soon) && known.wait.is_none() {
            known.joined = streams;
        }
        known.stream = Stream::Attached;
        known.retired = false;
        let priority =
            i64::from(attach.priority) - if has_options { i64::from(attach.negative_priority) } else { 0 };
        known.priority = priority;
        known.auto_ack = attach.auto_ack;
        if has_options {
            (known.exclusive, known.keep_leases, known.precedence) =
                (attach.exclusive, attach.keep_leases, priority);
        }
        known.incarnation = attach.incarnation;
        known.name.clone_from(&attach.name);
        known.window_messages = attach.window_messages;
        known.window_bytes = attach.window_bytes;
        known.lease_ms = attach.lease_ms;
        let mut held: Vec<Token> =
            attach.in_flight.iter().flat_map(|range| range.first..=range.last).collect();
        held.sort_unstable();
        held.dedup();
        let hand = self.in_flight(attach.consumer);
        let live = |token: &Token| hand.iter().any(|(known, _)| known == token);
        let expected: Vec<Token> = held.iter().copied().filter(|token| !live(token)).collect();
        ensure!(*reply == Reply::Attached { lost: expected.clone() }, "lost {reply:?}, not {expected:?}");
        let mut once = Vec::new();
        for (token, message) in
            self.unsettled(attach.consumer).iter().filter(|(token, _)| !held.contains(token))
        {
            if message.lease().is_some_and(|lease| lease.auto_ack) {
                once.push(*token); // whether it came is not known, and it must not come twice
                continue;
            }
            let front = effects.pop_front();
            let Some(Effect::Deliver { consumer, incarnation, delivery, .. }) = &front else {
                return Err(format!("token {token} was not sent again, but {front:?}"));
            };
            let right = *consumer == attach.consumer && *incarnation == attach.incarnation;
            ensure!(right, "sent again to the wrong stream: {front:?}");
            same_delivery(message, message.lease().ok_or("not live")?, delivery)?;
        }
        for token in once {
            self.return_message(now_ms, token, ReturnReason::ConsumerLost, SettleResult::LeaseOver)?;
        }
        Ok(())
    }

    pub fn detach(&mut self, now_ms: u64, detach: &Detach, reply: &Reply, effects: &mut Effects) -> Check {
        ensure!(*reply == Reply::Done, "answered {reply:?}");
        let until_ms = now_ms + self.settings.resume_ms;
        let known = self.consumer_mut(detach.consumer);
        if known.stream != Stream::Attached || known.incarnation != detach.incarnation {
            return Ok(());
        }
        if !detach.clean {
            known.stream = Stream::Broken { until_ms };
            return Ok(());
        }
        known.stream = Stream::None { until_ms };
        // Which of the leases counts as closed and which as returned with its group makes no difference: none
        // is an attempt.
        while let Some(Effect::LeaseEnded { consumer, token, reason, .. }) = effects.front() {
            let (consumer, token, reason) = (*consumer, *token, *reason);
            if self.find_token(token).is_none_or(|(_, lease)| lease.holder != detach.consumer) {
                break; // the next command's doing
            }
            ensure!(consumer == detach.consumer, "the end of token {token} was told to {consumer}");
            let orphan = reason == ReturnReason::GroupReturned && self.orphans().contains(&token);
            ensure!(orphan || reason == ReturnReason::ConsumerClosed, "token {token} ended as {reason:?}");
            // A consumer that closes its stream has acknowledged what it had worked on.
            let message =
                self.messages.iter_mut().find(|one| one.lease().is_some_and(|it| it.token == token));
            if let Some(Message { state: MessageState::Leased(lease), .. }) = message {
                lease.auto_ack = false;
            }
            self.return_message(now_ms, token, reason, SettleResult::LeaseOver)?;
            effects.pop_front();
        }
        let left = self.in_flight(detach.consumer).len();
        ensure!(left == 0, "{left} leases survived a clean close");
        self.check_order()
    }

    pub fn set_window(&mut self, window: &SetWindow, reply: &Reply) -> Check {
        let retires = window.retire && self.level >= LEVEL;
        let known = self.consumer_mut(window.consumer);
        if known.stream != Stream::Attached || known.incarnation != window.incarnation {
            let refused =
                matches!(reply, Reply::Rejected(Rejection::NotAttached | Rejection::ConsumerReplaced));
            ensure!(refused, "a window without its stream was answered {reply:?}");
            return Ok(());
        }
        ensure!(*reply == Reply::Done, "answered {reply:?}");
        known.window_messages = window.window_messages;
        known.window_bytes = window.window_bytes;
        known.retired |= retires;
        Ok(())
    }

    /// A new term: all streams are detached.
    pub fn term_start(&mut self, now_ms: u64, effects: &mut Effects) -> Check {
        let until_ms = now_ms + self.settings.resume_ms;
        let mut attached: Vec<(Id128, u64)> = Vec::new();
        for consumer in self.consumers.iter_mut().filter(|consumer| consumer.stream == Stream::Attached) {
            consumer.stream = Stream::Broken { until_ms };
            if self.level >= LEVEL && !consumer.retired {
                consumer.begin_wait(now_ms, now_ms, until_ms);
            }
            attached.push((consumer.id, consumer.incarnation));
        }
        let mut told = Vec::new();
        while told.len() < attached.len() {
            let front = effects.pop_front();
            let Some(Effect::Detached { consumer, incarnation, .. }) = front else {
                return Err(format!("{attached:?} were not told of the new term, but {front:?}"));
            };
            told.push((consumer, incarnation));
        }
        told.sort();
        attached.sort();
        ensure!(told == attached, "told {told:?} of the new term instead of {attached:?}");
        Ok(())
    }

    pub fn purge(&mut self, purge: &Purge, reply: &Reply, effects: &mut Effects) -> Check {
        self.priority_turn = 0;
        if self.level >= LEVEL && purge.forget_dedup_ids {
            self.originals.clear();
        }
        let some_stay = purge.before != 0 || self.messages.iter().any(Message::is_unavailable);
        if self.level >= LEVEL && purge.keep_in_flight && some_stay {
            let goes =
                |one: &Message| !one.is_unavailable() && (purge.before == 0 || one.sequence < purge.before);
            let mut count = 0;
            while let Some(index) = self.messages.iter().position(goes) {
                self.remove_message(index, EndReason::Purged);
                count += 1;
            }
            ensure!(*reply == Reply::Purged { count }, "{count} messages waited, answered {reply:?}");
            return Ok(());
        }
        let count = self.messages.len() as u64;
        ensure!(*reply == Reply::Purged { count }, "{count} messages purged, answered {reply:?}");
        let mut ended = Vec::new();
        self.reached.clear();
        for message in std::mem::take(&mut self.messages) {
            self.note_end(EndReason::Purged);
            if let MessageState::Leased(lease) = message.state {
                ended.push((lease.holder, lease.token));
                self.consumer_mut(lease.holder)
                    .uncertain_results
                    .push((lease.token, SettleResult::LeaseOver));
            }
        }
        take_lease_ended(effects, ended, ReturnReason::Unspecified)
    }
}

fn expect_exclusive(reply: &Reply) -> Check {
    ensure!(*reply == Reply::Rejected(Rejection::Exclusive), "exclusive use, answered {reply:?}");
    Ok(())
}
