//! Ordering groups: one consumer at a time holds a group, its messages are offered in order, and none is
//! settled past a message that was nacked.

use std::collections::BTreeMap;

use super::Index;
use super::index::Delivery;
use crate::history::{Action, History, LeaseEnd, Outcome, SettleResult};

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    let mut groups = index.grouped(|delivery| index.group_of(delivery));
    for deliveries in groups.values_mut() {
        // A delivery that was shown twice counts once.
        deliveries.dedup_by_key(|delivery| delivery.record.token);
        offered_in_order(deliveries)?;
        nothing_is_settled_past(index, deliveries)?;
    }
    Ok(())
}

fn offered_in_order(deliveries: &[&Delivery]) -> Result<(), String> {
    let is_fresh =
        |delivery: &&&Delivery| delivery.record.attempt == 1 && delivery.record.redelivery.is_none();
    let fresh: Vec<_> = deliveries.iter().filter(is_fresh).collect();
    for pair in fresh.windows(2) {
        if pair[0].record.sequence > pair[1].record.sequence {
            return Err(format!("{:?} was offered before {:?}", pair[0].record, pair[1].record));
        }
    }
    Ok(())
}

/// When `later` was leased, some earlier leases of the group must have ended: all those of other consumers,
/// and those of messages behind it. An ack under such a lease must fail if it begins after `later` was
/// delivered. It must also fail if it begins after the nack of a message before it was confirmed.
fn nothing_is_settled_past(index: &Index, deliveries: &[&Delivery]) -> Result<(), String> {
    let acks: BTreeMap<u64, _> = acknowledged(index, deliveries);
    let returns = returned(index, deliveries);
    for (place, earlier) in deliveries.iter().enumerate() {
        let Some(ack) = acks.get(&earlier.record.token) else { continue };
        for later in &deliveries[place + 1..] {
            let ended = later.record.holder != earlier.record.holder
                || later.record.sequence < earlier.record.sequence;
            // Redeliveries of the message itself are checked by `lease_exclusivity`.
            if ended && later.record.sequence != earlier.record.sequence && later.at < ack.0 {
                return Err(format!(
                    "{:?} was acknowledged (op {}) after {:?}",
                    earlier.record, ack.1, later.record
                ));
            }
        }
        for (returned, confirmed, op) in &returns {
            let behind = returned.record.sequence < earlier.record.sequence;
            if !behind || *confirmed > ack.0 {
                continue;
            }
            // It may only be acknowledged under a lease that is newer than the redelivery of the nacked
            // message.
            let again = deliveries.iter().find(|again| {
                again.record.sequence == returned.record.sequence
                    && again.record.token > returned.record.token
            });
            // With this reason and attempt no delivery lies in between: one that nobody saw cannot be nacked.
            let direct = |again: &&&Delivery| {
                again.record.redelivery == Some(LeaseEnd::Nacked)
                    && again.record.attempt == returned.record.attempt + 1
            };
            if again.filter(direct).is_some_and(|again| again.record.token > earlier.record.token) {
                return Err(format!(
                    "{:?} was acknowledged (op {}) after {:?} before it had been given back (op {op}), and before that one was offered again",
                    earlier.record, ack.1, returned.record
                ));
            }
        }
    }
    Ok(())
}

/// Tokens that were certainly acknowledged, each with the start and the id of the operation.
fn acknowledged(index: &Index, deliveries: &[&Delivery]) -> BTreeMap<u64, (usize, u64)> {
    let queue = deliveries.first().map_or(0, |delivery| delivery.record.queue);
    let done = index.settles.iter().filter(|settle| {
        let removes = matches!(settle.call.action, Action::Ack | Action::Reject);
        removes && settle.call.queue == queue && settle.end == Outcome::Known(SettleResult::Done)
    });
    let mut first = BTreeMap::new();
    for settle in done {
        // A repetition gets the stored answer.
        first.entry(settle.call.token).or_insert((settle.span.began, settle.op));
    }
    // An answered settle that follows an unanswered one may be a repetition, too.
    for settle in index.settles.iter().filter(|settle| settle.call.queue == queue && settle.known().is_none())
    {
        if first.get(&settle.call.token).is_some_and(|(began, _)| settle.span.began < *began) {
            first.remove(&settle.call.token);
        }
    }
    first
}

/// Deliveries that were certainly nacked, each with the end and the id of the operation.
fn returned<'a>(index: &Index, deliveries: &[&'a Delivery]) -> Vec<(&'a Delivery, usize, u64)> {
    let mut returned = Vec::new();
    for settle in &index.settles {
        let is_return = matches!(settle.call.action, Action::Nack { .. })
            && settle.end == Outcome::Known(SettleResult::Done);
        let given = deliveries.iter().find(|delivery| {
            (delivery.record.queue, delivery.record.token) == (settle.call.queue, settle.call.token)
        });
        if let Some(given) = given.filter(|_| is_return) {
            returned.push((*given, settle.span.ended, settle.op));
        }
    }
    returned
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::LeaseEnd;

    const NAME: &str = "groups-in-order";

    fn two_in_flight() -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        story.grouped(1, 1).grouped(2, 2).delivered(1, 1, 1, 1).delivered(1, 2, 2, 2);
        story
    }

    #[test]
    fn a_group_is_offered_in_order() {
        two_in_flight().acked(1, 1).acked(1, 2).check(NAME, true);
        let mut story = HistoryBuilder::new();
        story.grouped(1, 1).grouped(2, 2).delivered(1, 1, 2, 2).delivered(1, 2, 1, 1).check(NAME, false);
    }

    #[test]
    fn a_return_ends_the_later_leases_of_its_group() {
        let mut story = two_in_flight();
        story.nacked(1, 1);
        let mut wrong = story.clone();
        story.lease_over(1, 2).redelivered(1, 3, 1, 1, 2, Some(LeaseEnd::Nacked));
        story
            .redelivered(1, 4, 2, 2, 1, Some(LeaseEnd::GroupReturned))
            .acked(1, 3)
            .acked(1, 4)
            .check(NAME, true);
        wrong.acked(1, 2).redelivered(1, 3, 1, 1, 2, Some(LeaseEnd::Nacked)).check(NAME, false);
    }

    #[test]
    fn a_group_has_one_holder() {
        let mut story = HistoryBuilder::new();
        story.grouped(1, 1).grouped(2, 2).delivered(1, 1, 1, 1);
        let mut wrong = story.clone();
        story.acked(1, 1).delivered(2, 2, 2, 2).check(NAME, true);
        wrong.delivered(2, 2, 2, 2).acked(1, 1).check(NAME, false);
    }
}
