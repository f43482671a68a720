//! One active consumer: no consumer gets a message while another one has some in flight.
//!
//! The rule trusts no clock. A settle that succeeds shows that its lease was live. If another consumer had
//! seen a later token before that settle began, it got that token during the lease.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{Action, DeliveryRecord, History, ONE_ACTIVE_QUEUE, Outcome, SettleResult};

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    let deliveries = || index.deliveries.iter().filter(|delivery| delivery.record.queue == ONE_ACTIVE_QUEUE);
    let given: BTreeMap<u64, &DeliveryRecord> =
        deliveries().map(|delivery| (delivery.record.token, &delivery.record)).collect();
    let mut asked = BTreeSet::new();
    for settle in index.settles.iter().filter(|settle| settle.call.queue == ONE_ACTIVE_QUEUE) {
        let token = settle.call.token;
        // A repetition may get the stored answer.
        let is_first = settle.call.action == Action::Extend || asked.insert(token);
        if !is_first || settle.end != Outcome::Known(SettleResult::Done) {
            continue;
        }
        let Some(earlier) = given.get(&token) else { continue };
        let other = deliveries().take_while(|later| later.at < settle.span.began).find(|later| {
            let later = &later.record;
            later.token > token && later.holder != earlier.holder
        });
        if let Some(other) = other {
            return Err(format!(
                "{earlier:?} was still in flight when it was settled (op {}), and another consumer had been given {:?}",
                settle.op, other.record
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::LeaseEnd;

    const NAME: &str = "one-active-consumer";

    /// Consumer 1 has a message in flight when consumer 2 gets another one.
    fn two_at_once(queue: u64) -> HistoryBuilder {
        let mut story = HistoryBuilder::for_queue(queue);
        story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).delivered(2, 2, 2, 2);
        story
    }

    #[test]
    fn nobody_is_given_a_message_while_another_has_one_in_hand() {
        two_at_once(ONE_ACTIVE_QUEUE).acked(1, 1).check(NAME, false);
        two_at_once(ONE_ACTIVE_QUEUE)
            .settled(1, 1, Action::Extend, Outcome::Known(SettleResult::Done))
            .check(NAME, false);
        two_at_once(1).acked(1, 1).check(NAME, true);
    }

    #[test]
    fn the_next_consumer_begins_when_the_hand_of_the_other_is_empty() {
        let mut story = HistoryBuilder::for_queue(ONE_ACTIVE_QUEUE);
        story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).delivered(1, 2, 2, 2);
        story.acked(1, 1).acked(1, 2).ungrouped(3, 3).delivered(2, 3, 3, 3);
        story.check(NAME, true);
        // A repeated settle gets the stored answer.
        story.acked(1, 2).acked(2, 3).check(NAME, true);
    }

    #[test]
    fn whoever_was_lost_settles_nothing_any_more() {
        let mut story = HistoryBuilder::for_queue(ONE_ACTIVE_QUEUE);
        story.ungrouped(1, 1).delivered(1, 1, 1, 1).pass_ms(2_000);
        story
            .redelivered(2, 2, 1, 1, 2, Some(LeaseEnd::ConsumerLost))
            .lease_over(1, 1)
            .acked(2, 2)
            .check(NAME, true);
    }
}
