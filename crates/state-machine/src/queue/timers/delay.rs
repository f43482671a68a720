//! Delayed messages, which are not delivered before a time that their sender or the queue has set.
//!
//! A delayed message keeps its position: when it is due, it comes before all that were sent later. The later
//! messages of its group wait for it, unless the queue has `group_delay_skip`. A topic's messages wait in
//! each subscription separately. Scheduled messages are the exception: see `commands::enqueue_due`.
//!
//! A delay is measured in machine time. A message for a given date follows the wall clock, even if that is
//! set meanwhile. Such messages have their own index by wall-clock time, so a step of the clock costs only
//! the work for the messages that it makes due. Their time to live starts when they are due. Until then, the
//! stored expiry is the wall-clock time at which it would end.

use phalanx_levels::Feature;

use crate::command::{DeliveryOptions, NewMessage};
use crate::ids::{Sequence, TimestampMs};
use crate::queue::Queue;
use crate::queue::store::messages::{DueTime, Slot};
use crate::queue::topic::attributes::Attributes;
use crate::reply::Rejection;
use crate::wall_clock::{ApplyTime, WallClock};

/// The header by which a delayed message lets the later ones of its group pass. Stored.
const ALLOW_OVERTAKING: &str = "phalanx-allow-overtaking";

impl Queue {
    /// Until when a message waits that is sent now; `None`: it does not.
    pub(in crate::queue) fn waits_until(
        &self,
        options: Option<&DeliveryOptions>,
        now: ApplyTime,
    ) -> Option<DueTime> {
        let Some(options) =
            options.filter(|options| options.delay_ms.is_some() || options.deliver_at_ms != 0)
        else {
            let until = DueTime::Machine(now.ms.saturating_add(self.settings().delay_ms));
            return Some(until).filter(|until| !until.is_over(now));
        };
        let delayed = DueTime::Machine(now.ms.saturating_add(options.delay_ms.unwrap_or(0)));
        let date = if now.wall.is_known() { DueTime::Wall } else { DueTime::Machine }(options.deliver_at_ms);
        // Both count: whichever is over later.
        let is_later = options.deliver_at_ms != 0 && date.machine_ms(now.wall) > delayed.ms();
        Some(if is_later { date } else { delayed }).filter(|until| !until.is_over(now))
    }

    /// When a message of the topic is offered here: at its own time, or after this subscription's delay.
    /// `expires_ms` is when it expires in the topic. Returns until when it waits, when it is offered, and
    /// when it expires; if it waits no more, the last two are machine times.
    pub(in crate::queue) fn offer_times(
        &self,
        slot: &Slot,
        expires_ms: Option<TimestampMs>,
        now: ApplyTime,
    ) -> (Option<DueTime>, TimestampMs, Option<TimestampMs>) {
        let own = slot.until();
        let until =
            own.unwrap_or(DueTime::Machine(slot.enqueued_ms.saturating_add(self.settings().delay_ms)));
        match until {
            DueTime::Wall(due_ms) if until.is_over(now) => {
                let offered_ms = now.wall.reached_ms(due_ms);
                (None, offered_ms, expires_ms.map(|expires_ms| shift_expiry(expires_ms, due_ms, offered_ms)))
            }
            // The topic has counted the time to live from the publish, but it starts when the delay ends.
            _ if own.is_none() && Feature::BacklogStates.is_in(now.level) => {
                let expires_ms = expires_ms.map(|time_ms| time_ms.saturating_add(self.settings().delay_ms));
                (Some(until).filter(|until| !until.is_over(now)), until.ms(), expires_ms)
            }
            _ => (Some(until).filter(|until| !until.is_over(now)), until.ms(), expires_ms),
        }
    }

    /// Rejects a delay of a single message in a `strict` queue, where it would hold up all others.
    pub(in crate::queue) fn check_delay(
        &self,
        message: &NewMessage,
        now: ApplyTime,
    ) -> Result<(), Rejection> {
        let own = message
            .options
            .as_deref()
            .filter(|options| options.delay_ms.is_some() || options.deliver_at_ms != 0);
        let Some(options) = own.filter(|_| self.settings().strict) else { return Ok(()) };
        if self.settings().group_delay_skip || self.waits_until(Some(options), now).is_none() {
            return Ok(());
        }
        let text = "a strict queue takes no delay of single messages: it would hold up all others; give the queue a delay or group-delay-skip";
        Err(Rejection::Invalid(text.into()))
    }

    /// Whether a new message that waits for a time lets later ones of its group pass.
    /// `is_asked`: its sender allows that. A topic only remembers this for its subscriptions.
    pub(in crate::queue) fn may_be_overtaken(&self, is_asked: bool) -> bool {
        let is_allowed = is_asked || (self.settings().group_delay_skip && self.topic().is_none());
        (is_allowed && !self.settings().latest_only) || self.binding_target().is_some()
    }

    /// Whether a new message has a delay of its own, and the header that lets its group pass it.
    pub(in crate::queue) fn asks_to_be_overtaken(message: &NewMessage, level: u32) -> bool {
        let has_delay = |options: &DeliveryOptions| options.delay_ms.is_some() || options.deliver_at_ms != 0;
        Feature::EnqueueDue.is_in(level)
            && message.options.as_deref().is_some_and(has_delay)
            && Attributes::of(&message.payload).is_ok_and(|all| all.header(ALLOW_OVERTAKING).is_some())
    }

    /// The wall-clock time for which a message waits has come: from now on its time to live counts.
    pub(in crate::queue) fn end_wall_clock_delay(
        &mut self,
        wall: WallClock,
        due_ms: TimestampMs,
        sequence: Sequence,
    ) {
        let offered_ms = wall.reached_ms(due_ms);
        self.messages.start_expiry(sequence, |expires_ms| shift_expiry(expires_ms, due_ms, offered_ms));
        self.end_delay(due_ms, sequence);
    }

    /// Offers a message whose time has come.
    pub(in crate::queue) fn end_delay(&mut self, due_ms: TimestampMs, sequence: Sequence) {
        let is_fair = self.is_fair();
        self.messages.end_delay(&mut self.consumers, due_ms, sequence, is_fair);
    }
}

/// Moves the expiry of a message that was to be offered at `due_ms`, and is offered at `offered_ms`.
pub(super) fn shift_expiry(
    expires_ms: TimestampMs,
    due_ms: TimestampMs,
    offered_ms: TimestampMs,
) -> TimestampMs {
    offered_ms.saturating_add(expires_ms.saturating_sub(due_ms))
}
