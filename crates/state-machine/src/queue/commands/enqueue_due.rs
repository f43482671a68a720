//! `EnqueueDue`: a scheduled message enters its queue or topic when it is due, as if it were sent at that
//! moment (ADR 0080).
//!
//! Until then the message counts towards the limits and can be cancelled, but it blocks no ordering group,
//! matches no subscription, and does not expire. The sweep only marks it as due, because its payload may not
//! be in memory. The leader then reads the payload and proposes this command, which appends a new message and
//! removes the old one.
//!
//! Invariant: only a message with the mark `Due` enters, and it loses that mark. So each message enters once,
//! however often leaders propose it.

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use crate::books::EndReason;
use crate::command::{DeliveryOptions, DueMessage, NewMessage, Send};
use crate::ids::Sequence;
use crate::limits::{ENQUEUE_MESSAGES_MAX, ENQUEUE_RETRY_MS};
use crate::queue::topic::attributes::Attributes;
use crate::queue::{ApplyContext, Queue, Routes};
use crate::reply::{Payload, Rejection};
use crate::rows::ScheduleMark;
use crate::wall_clock::{ApplyTime, WallClock};

/// The header with which a delayed message asks to be scheduled. It is stored in messages, so it must not
/// change.
const ENQUEUE_WHEN_DUE: &str = "phalanx-enqueue-when-due";

impl Queue {
    /// Whether a new message asks to be scheduled: it has the header, and a delay of its own that is not
    /// over. A compacted topic cannot hide a message from its key index, so there it is an ordinary delayed
    /// message.
    #[inline]
    pub(in crate::queue) fn asks_to_enter_when_due(&self, message: &NewMessage, now: ApplyTime) -> bool {
        let Some(options) = message.options.as_deref() else { return false };
        (options.delay_ms.is_some() || options.deliver_at_ms != 0)
            && Feature::EnqueueDue.is_in(now.level)
            && !self.is_compact()
            && self.waits_until(Some(options), now).is_some()
            && Attributes::of(&message.payload).is_ok_and(|all| all.header(ENQUEUE_WHEN_DUE).is_some())
    }

    /// Whether the message that is appended next is scheduled. For a topic, that was decided in `routes`.
    pub(super) fn schedules_new(&self, message: &NewMessage, routes: &Routes, now: ApplyTime) -> bool {
        match self.topic() {
            Some(_) => routes.is_scheduled(self.messages.next_sequence()),
            None => self.asks_to_enter_when_due(message, now),
        }
    }

    /// Handles the timer of a message with a schedule mark. A topic stops holding a `Pending` message. A
    /// `Scheduled` message becomes `Due`, and waits for the leader.
    pub(in crate::queue) fn mark_due(&mut self, sequence: Sequence, wall: WallClock) {
        if self.messages.schedule_mark(sequence) == ScheduleMark::Pending {
            self.end_schedule(sequence, ScheduleMark::Unmarked);
        } else if let Some(until) = self.messages.get(sequence).and_then(|slot| slot.until()) {
            // Convert to machine time, so that due messages keep their order if the wall clock is set.
            self.messages.set_schedule(sequence, until.machine_ms(wall).max(1), ScheduleMark::Due);
        }
    }

    #[inline]
    pub(crate) fn has_due_messages(&self) -> bool {
        self.messages.delayed().due().next().is_some()
    }

    /// The next due messages, for the leader to propose: at most `bytes_max` of payload, but always one.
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

    /// Appends the due messages under new sequences, and removes the old ones. The queue's limits are not
    /// checked, because the messages already count towards them. In a topic, no subscription may have a
    /// cursor, and the caller must take the routes.
    pub(crate) fn enqueue_due(&mut self, context: &mut ApplyContext<'_>, messages: &[DueMessage]) {
        let mut seen = BTreeSet::new();
        let mut due: Vec<(Sequence, NewMessage)> = messages
            .iter()
            .filter(|message| seen.insert(message.sequence))
            .filter_map(|message| Some((message.sequence, self.message_to_enqueue(message)?)))
            .collect();
        // If the batch has too many matches or copies for one publish, try half of it. A deleted topic
        // accepts no messages, so its scheduled ones are only removed.
        while !due.is_empty() && !self.is_deleted_topic() && self.append_due(&due, context.now()).is_err() {
            // A single message exceeds the limits. It must neither be lost nor block the others, and the
            // filters may change, so schedule it for a retry.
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

    /// Removes the old form of a message that has entered. The books count no end, because the message
    /// continues under its new sequence.
    fn remove_entered(&mut self, sequence: Sequence, level: u32) {
        let vacancy = self.messages.vacancy_of(sequence, level);
        if self.messages.remove(&mut self.consumers, sequence).is_some() {
            self.messages.close_round_gap(&mut self.consumers, vacancy);
        }
    }

    /// The time to live that filters see, ms. A message that asked to be scheduled is capped by its topic's
    /// limit, even if it was already due when it arrived.
    pub(in crate::queue) fn routed_ttl_ms(&self, attributes: &Attributes, level: u32) -> u64 {
        let is_capped = self.settings().message_ttl_ms != 0
            && Feature::EnqueueDue.is_in(level)
            && attributes.header(ENQUEUE_WHEN_DUE).is_some();
        if is_capped { self.capped_ttl_ms(attributes.ttl_ms()) } else { attributes.ttl_ms() }
    }

    fn capped_ttl_ms(&self, own_ms: u64) -> u64 {
        [own_ms, self.settings().message_ttl_ms].into_iter().filter(|ms| *ms != 0).min().unwrap_or(0)
    }

    /// Builds the message to append in place of a due one; `None` if it is not due. It has no deduplication
    /// id, because that was checked when the message was scheduled.
    fn message_to_enqueue(&self, message: &DueMessage) -> Option<NewMessage> {
        let is_due = self.messages.schedule_mark(message.sequence) == ScheduleMark::Due;
        let slot = self.messages.get(message.sequence).filter(|_| is_due)?;
        let own_ms = Attributes::of(&message.payload).map_or(0, |all| all.ttl_ms());
        let ttl_ms = self.capped_ttl_ms(own_ms);
        // Write the topic's limit into the payload, so that it still applies if a subscription forwards the
        // message.
        let payload = if ttl_ms == own_ms {
            message.payload.clone()
        } else {
            Attributes::payload_with_ttl(&message.payload, ttl_ms)
        };
        let options = DeliveryOptions {
            delay_ms: Some(0),
            ttl_ms,
            priority: slot.priority().cast_unsigned(),
            ..DeliveryOptions::default()
        };
        Some(NewMessage {
            payload,
            group: self.messages.key_of(&slot),
            options: Some(Box::new(options)),
            ..NewMessage::default()
        })
    }

    /// Appends all these messages, or none if they cause more matches or copies than one publish may.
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
