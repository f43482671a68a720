//! Delivery options: no message comes before its delay is over or after its time to live. Higher priorities
//! come first. No message comes more often than its queue allows, and one without a time to live is consumed
//! in the end.
//!
//! The rule trusts no clock. The server says when each message was sent, in the machine time in which delays
//! are counted. The client makes one call at a time, so a delivery was made after all sends before it, and
//! before all sends after it.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{
    Action, DELIVERIES_MAX, DeliveryOptions, DeliveryOptionsEvent, EventKind, History, Outcome, SettleResult,
    TimedDelivery, UNCOUNTED_DELIVERIES_MAX,
};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let events: Vec<&DeliveryOptionsEvent> = history
        .events
        .iter()
        .filter_map(
            |event| if let EventKind::DeliveryOptions(timed) = &event.kind { Some(timed) } else { None },
        )
        .collect();
    let known = ObservedMessages::of(&events);
    known.deliveries.iter().try_for_each(|given| known.check_known_and_counted(given))?;
    // The server reports times of day and counts in machine time. They differ once a clock was set.
    if !index.clock_was_set {
        known.in_time(&events)?;
    }
    known.highest_first()?;
    if index.drained { known.consumed(&events) } else { Ok(()) }
}

struct ObservedMessages {
    options: BTreeMap<u64, DeliveryOptions>,
    /// Machine time at which each message was sent, ms.
    sent_ms: BTreeMap<u64, u64>,
    /// In the order of their tokens.
    deliveries: Vec<TimedDelivery>,
}

impl ObservedMessages {
    fn of(events: &[&DeliveryOptionsEvent]) -> Self {
        let mut known = Self { options: BTreeMap::new(), sent_ms: BTreeMap::new(), deliveries: Vec::new() };
        for event in events {
            match event {
                DeliveryOptionsEvent::Sent { message, options: terms, .. } => {
                    _ = known.options.insert(*message, *terms)
                }
                DeliveryOptionsEvent::Delivered(given) => {
                    known.sent_ms.insert(given.message, given.enqueued_ms);
                    known.deliveries.push(*given);
                }
                DeliveryOptionsEvent::Settled { .. } | DeliveryOptionsEvent::Redriven => {}
            }
        }
        known.deliveries.sort_by_key(|given| given.token);
        known
    }

    fn check_known_and_counted(&self, given: &TimedDelivery) -> Result<(), String> {
        if !self.options.contains_key(&given.message) {
            return Err(format!("{given:?} was never sent"));
        }
        if given.attempt > DELIVERIES_MAX + UNCOUNTED_DELIVERIES_MAX {
            return Err(format!("more than {DELIVERIES_MAX} deliveries that count: {given:?}"));
        }
        Ok(())
    }

    /// First time at which a message may be delivered, and the time at which it expires, ms.
    fn deliverable_ms(&self, given: &TimedDelivery) -> (u64, u64) {
        let options = self.options[&given.message];
        let from = given.enqueued_ms + options.delay_ms;
        (from, if options.ttl_ms == 0 { u64::MAX } else { from + options.ttl_ms })
    }

    fn in_time(&self, events: &[&DeliveryOptionsEvent]) -> Result<(), String> {
        // Machine time is at least `now_ms` at the next delivery, and at least `from_ms` at the next send.
        let (mut now_ms, mut from_ms, mut last) = (0, 0, None);
        // Messages that were redriven since they were last seen: they no longer expire.
        let (mut redriven, mut last_redrive, mut seen) = (BTreeSet::new(), 0, BTreeMap::new());
        for (at, event) in (1_usize..).zip(events) {
            match event {
                DeliveryOptionsEvent::Sent { message, end, .. } => {
                    let Some(sent_ms) = self.sent_ms.get(message) else { continue };
                    if *sent_ms < from_ms {
                        return Err(format!(
                            "{last:?} came before {from_ms}: message {message} was sent later, at {sent_ms}"
                        ));
                    }
                    // A send with an unknown outcome may be stored later.
                    if end.known().is_some() {
                        now_ms = now_ms.max(*sent_ms);
                    }
                }
                DeliveryOptionsEvent::Delivered(given) => {
                    let (from, before) = self.deliverable_ms(given);
                    let last_seen = seen.insert(given.message, at).unwrap_or(0);
                    if given.is_redelivery && last_redrive > last_seen {
                        redriven.insert(given.message);
                    }
                    if now_ms >= before && !redriven.contains(&given.message) {
                        return Err(format!(
                            "{given:?} came at {now_ms} or later, and had expired at {before}"
                        ));
                    }
                    if from > from_ms {
                        (from_ms, last) = (from, Some(*given));
                    }
                }
                DeliveryOptionsEvent::Redriven => last_redrive = at,
                DeliveryOptionsEvent::Settled { .. } => {}
            }
        }
        Ok(())
    }

    /// A message without a delay that was never leased before goes before all later ones of the same or a
    /// lower priority.
    fn highest_first(&self) -> Result<(), String> {
        let waited = |given: &&TimedDelivery| {
            given.attempt == 1 && !given.is_redelivery && self.options[&given.message].delay_ms == 0
        };
        for given in self.deliveries.iter().filter(waited) {
            let priority = self.options[&given.message].priority;
            let passed = self.deliveries.iter().take_while(|other| other.token < given.token).find(|other| {
                other.sequence > given.sequence && self.options[&other.message].priority <= priority
            });
            if let Some(other) = passed {
                return Err(format!("{other:?} was offered before {given:?} of priority {priority}"));
            }
        }
        Ok(())
    }

    fn consumed(&self, events: &[&DeliveryOptionsEvent]) -> Result<(), String> {
        let messages: BTreeMap<u64, u64> =
            self.deliveries.iter().map(|given| (given.token, given.message)).collect();
        let mut removed: BTreeSet<u64> = BTreeSet::new();
        for event in events {
            let DeliveryOptionsEvent::Settled { token, action: Action::Ack | Action::Reject, end } = event
            else {
                continue;
            };
            if matches!(end, Outcome::Known(SettleResult::Done) | Outcome::Unknown(_)) {
                removed.extend(messages.get(token));
            }
        }
        for event in events {
            let DeliveryOptionsEvent::Sent { message, options, end: Outcome::Known(stored) } = event else {
                continue;
            };
            if options.ttl_ms == 0 && !removed.contains(message) {
                return Err(format!(
                    "message {message} was confirmed at {}, and the queue is empty, but nobody acknowledged it",
                    stored.sequence
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::RawSendResult;

    const NAME: &str = "terms-kept";

    impl HistoryBuilder {
        fn timed(&mut self, message: u64, terms: DeliveryOptions) -> &mut Self {
            let end = Outcome::Known(RawSendResult { sequence: message, duplicate: false, repeated: false });
            self.add(EventKind::DeliveryOptions(DeliveryOptionsEvent::Sent { message, options: terms, end }))
        }

        /// A delivery under `token` of a message that was sent at `enqueued_ms`.
        fn handed(&mut self, token: u64, message: u64, enqueued_ms: u64, attempt: u32) -> &mut Self {
            let (sequence, again) = (message, attempt > 1);
            let given =
                TimedDelivery { token, sequence, message, attempt, is_redelivery: again, enqueued_ms };
            self.add(EventKind::DeliveryOptions(DeliveryOptionsEvent::Delivered(given)))
        }

        fn done(&mut self, token: u64) -> &mut Self {
            let (action, end) = (Action::Ack, Outcome::Known(SettleResult::Done));
            self.add(EventKind::DeliveryOptions(DeliveryOptionsEvent::Settled { token, action, end }))
        }
    }

    const PLAIN: DeliveryOptions = DeliveryOptions { delay_ms: 0, ttl_ms: 0, priority: 0 };

    #[test]
    fn a_delay_is_over_last_seenthe_delivery() {
        let history = |later_ms| {
            let mut story = HistoryBuilder::new();
            story.timed(1, DeliveryOptions { delay_ms: 50, ..PLAIN }).handed(1, 1, 100, 1);
            story.timed(2, PLAIN).handed(2, 2, later_ms, 1);
            story
        };
        history(150).check(NAME, true);
        history(149).check(NAME, false);
    }

    #[test]
    fn nothing_is_delivered_past_its_time() {
        let history = |later_ms| {
            let mut story = HistoryBuilder::new();
            story.timed(1, DeliveryOptions { delay_ms: 10, ttl_ms: 50, ..PLAIN }).timed(2, PLAIN);
            story.handed(1, 2, later_ms, 1).handed(2, 1, 100, 1);
            story
        };
        history(159).check(NAME, true);
        history(160).check(NAME, false);
    }

    #[test]
    fn only_what_was_offered_again_by_hand_may_come_later() {
        let history = |is_redriven| {
            let mut story = HistoryBuilder::new();
            story.timed(1, DeliveryOptions { ttl_ms: 50, ..PLAIN }).handed(1, 1, 100, DELIVERIES_MAX);
            if is_redriven {
                story.add(EventKind::DeliveryOptions(DeliveryOptionsEvent::Redriven));
            }
            story.timed(2, PLAIN).handed(2, 2, 400, 1).handed(3, 1, 100, 2);
            story
        };
        history(true).check(NAME, true);
        history(false).check(NAME, false);
    }

    #[test]
    fn a_higher_priority_goes_first_and_within_one_the_earlier_message() {
        let history = |priorities: [u32; 2], order: [u64; 2]| {
            let mut story = HistoryBuilder::new();
            for (message, priority) in (1..).zip(priorities) {
                story.timed(message, DeliveryOptions { priority, ..PLAIN });
            }
            for (token, message) in (1..).zip(order) {
                story.handed(token, message, 100, 1);
            }
            story
        };
        history([0, 1], [2, 1]).check(NAME, true);
        history([1, 1], [1, 2]).check(NAME, true);
        history([1, 1], [2, 1]).check(NAME, false);
        history([1, 0], [2, 1]).check(NAME, false);
    }

    #[test]
    fn a_message_is_delivered_as_often_as_its_queue_allows_and_consumed_in_the_end() {
        let mut story = HistoryBuilder::new();
        story.timed(1, PLAIN).handed(1, 1, 100, DELIVERIES_MAX);
        story.clone().drained().check(NAME, false);
        story.clone().handed(2, 1, 100, DELIVERIES_MAX + UNCOUNTED_DELIVERIES_MAX + 1).check(NAME, false);
        story.done(1).drained().check(NAME, true);
        HistoryBuilder::new().timed(1, DeliveryOptions { ttl_ms: 5, ..PLAIN }).drained().check(NAME, true);
    }
}
