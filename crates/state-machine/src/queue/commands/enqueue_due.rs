//! `EnqueueDue`: scheduled messages enter their queue or topic when they are due (ADR 0080).
//!
//! Until then such a message takes room and can be cancelled, but it is in no group's chain, matches no
//! subscription, and does not expire. The sweep only marks it as due, because its payload may not be in
//! memory. The leader brings the payload, and one command appends the new message and removes the old one.
//!
//! Invariant: only a message with the mark `Due` enters, and loses that mark. So each enters once, however
//! often leaders propose it.

use std::collections::BTreeSet;

use crate::books::EndReason;
use crate::command::{DeliveryOptions, DueMessage, NewMessage, Send};
use crate::feature_level::ENQUEUE_DUE_LEVEL;
use crate::ids::Sequence;
use crate::limits::{ENQUEUE_MESSAGES_MAX, ENQUEUE_RETRY_MS};
use crate::queue::topic::attributes::Attributes;
use crate::queue::{ApplyContext, Queue, Routes};
use crate::reply::{Payload, Rejection};
use crate::rows::ScheduleMark;
use crate::wall_clock::{ApplyTime, WallClock};

/// The header by which a delayed message asks to be scheduled. Stored.
const ENQUEUE_WHEN_DUE: &str = "phalanx-enqueue-when-due";

impl Queue {
    /// Whether a new message has the header, and a delay of its own that is not over. A compacted topic
    /// cannot hide a message from its keys, so there it waits in place.
    #[inline]
    pub(in crate::queue) fn asks_to_enter_when_due(&self, message: &NewMessage, now: ApplyTime) -> bool {
        let Some(options) = message.options.as_deref() else { return false };
        (options.delay_ms.is_some() || options.deliver_at_ms != 0)
            && now.level >= ENQUEUE_DUE_LEVEL
            && !self.is_compact()
            && self.waits_until(Some(options), now).is_some()
            && Attributes::of(&message.payload).is_ok_and(|all| all.header(ENQUEUE_WHEN_DUE).is_some())
    }

    /// Whether the message that is appended next is scheduled. A topic has decided that in `routes`.
    pub(super) fn schedules_new(&self, message: &NewMessage, routes: &Routes, now: ApplyTime) -> bool {
        match self.topic() {
            Some(_) => routes.is_scheduled(self.messages.next_sequence()),
            None => self.asks_to_enter_when_due(message, now),
        }
    }

    /// The time of a message with a mark has come.
    pub(in crate::queue) fn mark_due(&mut self, sequence: Sequence, wall: WallClock) {
        if self.messages.schedule_mark(sequence) == ScheduleMark::Pending {
            self.end_schedule(sequence, ScheduleMark::Unmarked);
        } else if let Some(until) = self.messages.get(sequence).and_then(|slot| slot.until()) {
            // On one clock, due messages keep their order when the time of day is set.
            self.messages.set_schedule(sequence, until.machine_ms(wall).max(1), ScheduleMark::Due);
        }
    }

    #[inline]
    pub(crate) fn has_due_messages(&self) -> bool {
        self.messages.delayed().due().next().is_some()
    }

    /// The next messages to enter: at most `bytes_max` of payload, but always one.
    pub(crate) fn due_messages(&self, bytes_max: u64) -> Vec<(Sequence, Payload)> {
        let mut page = Vec::new();
        let mut bytes = 0;
        for sequence in self.messages.delayed().due().take(ENQUEUE_MESSAGES_MAX) {
            let Some(slot) = self.messages.get(sequence) else { continue };
            bytes += u64::from(slot.payload_bytes);
            if bytes > bytes_max && !page.is_empty() {
                break;
            }
            page.push((sequence, self.messages.payload(sequence, &slot)));
        }
        page
    }

    /// No limit is checked, because the messages have their room already. In a topic, no subscription may
    /// have a cursor, and the caller takes the routes.
    pub(crate) fn enqueue_due(&mut self, context: &mut ApplyContext<'_>, messages: &[DueMessage]) {
        let mut seen = BTreeSet::new();
        let mut due: Vec<(Sequence, NewMessage)> = messages
            .iter()
            .filter(|message| seen.insert(message.sequence))
            .filter_map(|message| Some((message.sequence, self.as_sent_now(message)?)))
            .collect();
        // A deleted topic takes no messages, so its scheduled ones end with it.
        while !due.is_empty() && !self.is_deleted_topic() && self.append_due(&due, context.now()).is_err() {
            // It must neither be lost nor hold up the others, and the filters may change.
            if let [(sequence, _)] = due[..] {
                let due_ms = context.now_ms.saturating_add(ENQUEUE_RETRY_MS);
                self.messages.set_schedule(sequence, due_ms, ScheduleMark::Scheduled);
            }
            due.truncate(due.len() / 2);
        }
        for (sequence, _) in due {
            match (self.topic().is_some(), self.is_deleted_topic()) {
                (true, true) => self.drop_scheduled(sequence, EndReason::QueueDeleted),
                (true, false) => self.end_schedule(sequence, ScheduleMark::Cancelled),
                (false, true) => _ = self.remove_unleased(sequence, EndReason::QueueDeleted, context.level),
                (false, false) => self.remove_entered(sequence, context.level),
            }
        }
        self.assign_and_evict(context, 0);
    }

    /// This is no end for the books: the message goes on under its new sequence.
    fn remove_entered(&mut self, sequence: Sequence, level: u32) {
        let vacancy = self.messages.vacancy_of(sequence, level);
        if self.messages.remove(&mut self.consumers, sequence).is_some() {
            self.messages.close_round_gap(&mut self.consumers, vacancy);
        }
    }

    /// The time to live that filters see, ms. A message that asked to be scheduled has the limit of its topic
    /// also if it was due when it arrived.
    pub(in crate::queue) fn routed_ttl_ms(&self, attributes: &Attributes, level: u32) -> u64 {
        let is_capped = self.settings().message_ttl_ms != 0
            && level >= ENQUEUE_DUE_LEVEL
            && attributes.header(ENQUEUE_WHEN_DUE).is_some();
        if is_capped { self.capped_ttl_ms(attributes.ttl_ms()) } else { attributes.ttl_ms() }
    }

    fn capped_ttl_ms(&self, own_ms: u64) -> u64 {
        [own_ms, self.settings().message_ttl_ms].into_iter().filter(|ms| *ms != 0).min().unwrap_or(0)
    }

    /// `None` unless the message is due. Its deduplication id was checked when it was scheduled.
    fn as_sent_now(&self, message: &DueMessage) -> Option<NewMessage> {
        let is_due = self.messages.schedule_mark(message.sequence) == ScheduleMark::Due;
        let slot = self.messages.get(message.sequence).filter(|_| is_due)?;
        let own_ms = Attributes::of(&message.payload).map_or(0, |all| all.ttl_ms());
        let ttl_ms = self.capped_ttl_ms(own_ms);
        // The limit of a topic travels with the message when a subscription forwards it.
        let payload = if ttl_ms == own_ms {
            message.payload.clone()
        } else {
            Attributes::payload_with_ttl(&message.payload, ttl_ms)
        };
        let options = DeliveryOptions {
            delay_ms: Some(0),
            ttl_ms,
            priority: slot.priority(),
            ..DeliveryOptions::default()
        };
        Some(NewMessage {
            payload,
            group: self.messages.key_of(&slot),
            options: Some(Box::new(options)),
            ..NewMessage::default()
        })
    }

    /// Appends all of them, or none if they lead to more matches or copies than one publish may.
    fn append_due(&mut self, due: &[(Sequence, NewMessage)], now: ApplyTime) -> Result<(), Rejection> {
        let for_all = due.iter().filter(|(sequence, _)| self.recipient_of(*sequence).is_none());
        let messages = for_all.map(|(_, message)| message.clone()).collect();
        let send = Send { uid: self.uid(), messages, ..Send::default() };
        let mut routes = self.route(&send, &[], now)?;
        for (sequence, message) in due {
            if let Some(uid) = self.recipient_of(*sequence).filter(|uid| self.has_subscription(*uid)) {
                routes.copies.push_for(uid, message.clone());
            }
        }
        self.append_routed(&send, routes, now);
        Ok(())
    }
}
