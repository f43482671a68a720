//! Order: sequences rise with time and with each producer's sends, and are never used twice. Messages without
//! a group are offered in order, and one that was nacked goes before later ones.

use std::collections::BTreeMap;

use super::Index;
use super::index::{Delivery, Operation, ReceiveCall};
use crate::history::{Action, History, LeaseEnd, Outcome, SendKey, SettleResult};

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    never_used_twice(index)?;
    rise_with_time(index)?;
    rise_with_each_producer(index)?;
    offered_in_order(index)?;
    returned_goes_first(index)
}

/// First and last new sequence of a send, if it has any.
fn sequences(placed: &[crate::history::SendResult]) -> Option<(u64, u64)> {
    let mut own = placed.iter().filter(|placed| !placed.duplicate).map(|placed| placed.sequence);
    let first = own.next()?;
    Some((first, own.next_back().unwrap_or(first)))
}

fn never_used_twice(index: &Index) -> Result<(), String> {
    let mut owners = BTreeMap::new();
    let mut own = |queue: u64, sequence: u64, message: u64| {
        let owner = *owners.entry((queue, sequence)).or_insert(message);
        if owner == message {
            return Ok(());
        }
        Err(format!("sequence {sequence} of queue {queue} is message {owner} and message {message}"))
    };
    for send in &index.sends {
        for (message, placed) in send.call.messages.iter().zip(send.known().into_iter().flatten()) {
            if !placed.duplicate {
                own(send.call.queue, placed.sequence, message.message)?;
            }
        }
    }
    for delivery in &index.deliveries {
        own(delivery.record.queue, delivery.record.sequence, delivery.record.message)?;
    }
    Ok(())
}

/// A send that begins after another has ended gets higher sequences.
fn rise_with_time(index: &Index) -> Result<(), String> {
    let mut first_began: BTreeMap<SendKey, usize> = BTreeMap::new();
    for send in &index.sends {
        first_began.entry(send.call.identity).or_insert(send.span.began);
    }
    let mut ends: BTreeMap<u64, Vec<(usize, u64)>> = BTreeMap::new();
    for send in &index.sends {
        if let Some((_, last)) = send.known().and_then(|placed| sequences(placed)) {
            ends.entry(send.call.queue).or_default().push((send.span.ended, last));
        }
    }
    for ends in ends.values_mut() {
        ends.sort_unstable();
        let mut most = 0;
        for (_, last) in ends.iter_mut() {
            most = most.max(*last);
            *last = most;
        }
    }
    for send in &index.sends {
        let Some((first, _)) = send.known().and_then(|placed| sequences(placed)) else { continue };
        let began = first_began[&send.call.identity];
        let ends = &ends[&send.call.queue];
        let before = ends[..ends.partition_point(|(ended, _)| *ended < began)].last();
        if let Some((_, most)) = before.filter(|(_, most)| *most >= first) {
            return Err(format!(
                "{:?} (op {}) got {first}, but {most} had been given before it began",
                send.call, send.op
            ));
        }
    }
    Ok(())
}

fn rise_with_each_producer(index: &Index) -> Result<(), String> {
    let mut streams: BTreeMap<u64, Vec<(u64, u64, u64)>> = BTreeMap::new();
    for send in &index.sends {
        let SendKey::Stream { producer, position: place } = send.call.identity else { continue };
        if let Some((first, last)) = send.known().and_then(|placed| sequences(placed)) {
            streams.entry(producer).or_default().push((place, first, last));
        }
    }
    for (producer, places) in &mut streams {
        places.sort_unstable();
        for pair in places.windows(2) {
            if pair[0].2 >= pair[1].1 {
                return Err(format!(
                    "producer {producer}: its send {} got {}, its later send {} got {}",
                    pair[0].0, pair[0].2, pair[1].0, pair[1].1
                ));
            }
        }
    }
    Ok(())
}

/// Tokens rise in the order in which messages are offered. So of messages that nobody has leased before, the
/// lower sequence has the lower token.
fn offered_in_order(index: &Index) -> Result<(), String> {
    let fresh = index.grouped(|delivery| {
        let is_fresh = delivery.record.attempt == 1 && delivery.record.redelivery.is_none();
        (is_fresh && index.group_of(delivery).is_none()).then_some(delivery.record.queue)
    });
    for deliveries in fresh.values() {
        for pair in deliveries.windows(2) {
            if pair[0].record.sequence > pair[1].record.sequence {
                return Err(format!("{:?} was offered before {:?}", pair[0].record, pair[1].record));
            }
        }
    }
    Ok(())
}

/// A message that was nacked without a delay is ready for the next receive, so no later message may come
/// first.
fn returned_goes_first(index: &Index) -> Result<(), String> {
    let by_message = index.by_message();
    let mut delivered: BTreeMap<(u64, u64), &Delivery> = BTreeMap::new();
    for delivery in &index.deliveries {
        delivered.insert((delivery.record.queue, delivery.record.token), delivery);
    }
    // A repeated request gets what its first attempt has leased.
    let mut asked: BTreeMap<u64, usize> = BTreeMap::new();
    for receive in &index.receives {
        asked.entry(receive.call.request).or_insert(receive.span.began);
    }
    for settle in &index.settles {
        let is_return = settle.call.action == Action::Nack { delay_ms: 0 }
            && settle.end == Outcome::Known(SettleResult::Done);
        let returned = delivered.get(&(settle.call.queue, settle.call.token));
        let Some(returned) = returned.filter(|delivery| is_return && index.group_of(delivery).is_none())
        else {
            continue;
        };
        let next = by_message[&(settle.call.queue, returned.record.sequence)]
            .iter()
            .find(|next| next.record.token > returned.record.token);
        // With this reason and attempt no delivery lies in between: one that nobody saw cannot be nacked.
        let Some(next) = next.filter(|next| {
            next.record.redelivery == Some(LeaseEnd::Nacked)
                && next.record.attempt == returned.record.attempt + 1
        }) else {
            continue;
        };
        let asked_later =
            |receive: &&Operation<ReceiveCall, _>| asked[&receive.call.request] > settle.span.ended;
        for receive in index.receives.iter().filter(asked_later) {
            let tokens =
                receive.known().filter(|_| receive.call.queue == settle.call.queue).into_iter().flatten();
            for token in tokens {
                let Some(other) = delivered.get(&(settle.call.queue, *token)) else { continue };
                let is_first = other.record.attempt == 1 && other.record.redelivery.is_none();
                if is_first
                    && *token < next.record.token
                    && other.record.sequence > returned.record.sequence
                    && other.at < receive.span.ended
                    && other.at > receive.span.began
                {
                    return Err(format!(
                        "{:?} was given back by op {}, and {:?} (op {}) came before its next delivery {:?}",
                        returned.record, settle.op, other.record, receive.op, next.record
                    ));
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, sending};
    use crate::history::{EventKind, LeaseEnd, Outcome, SendKey};

    const NAME: &str = "fifo";

    #[test]
    fn sequences_rise_with_time() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 5);
        story.clone().ungrouped(2, 6).check(NAME, true);
        story.ungrouped(2, 4).check(NAME, false);
    }

    #[test]
    fn a_sequence_is_never_used_twice() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 5).ungrouped(2, 6).delivered(1, 1, 1, 5).check(NAME, true);
        story.ungrouped(3, 6).check(NAME, false);
    }

    #[test]
    fn a_producers_pipelined_sends_keep_their_order() {
        let history = |first: u64, second: u64| {
            let mut story = HistoryBuilder::new();
            let ops: Vec<u64> = (0..2)
                .map(|place| {
                    let identity = SendKey::Stream { producer: 9, position: place };
                    let messages = vec![sending(place + 1)];
                    story.begin(|op| EventKind::Send { op, queue: 1, identity, messages })
                })
                .collect();
            for (op, sequence) in ops.into_iter().zip([first, second]) {
                let placed = crate::history::SendResult { sequence, duplicate: false };
                story.add(EventKind::SendEnd { op, end: Outcome::Known(vec![placed]) });
            }
            story
        };
        history(1, 2).check(NAME, true);
        history(2, 1).check(NAME, false);
    }

    #[test]
    fn fresh_messages_are_offered_in_order_and_returned_ones_may_come_later() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 1).ungrouped(2, 2).ungrouped(3, 3).delivered(1, 1, 1, 1);
        let mut wrong = story.clone();
        story.delivered(1, 2, 2, 2).nacked(1, 1).redelivered(1, 3, 1, 1, 2, Some(LeaseEnd::Nacked));
        story.delivered(1, 4, 3, 3).check(NAME, true);
        wrong.delivered(1, 2, 3, 3).delivered(1, 3, 2, 2).check(NAME, false);
    }

    #[test]
    fn what_was_given_back_goes_before_what_comes_later() {
        let history = |returned_token: u64, later_token: u64| {
            let mut story = HistoryBuilder::new();
            story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).nacked(1, 1);
            let op = story.begin(|op| EventKind::Receive { op, queue: 1, holder: 2, request: 1 });
            story.delivered(2, later_token, 2, 2);
            story.add(EventKind::ReceiveEnd { op, end: Outcome::Known(vec![later_token]) });
            story.redelivered(3, returned_token, 1, 1, 2, Some(LeaseEnd::Nacked));
            story
        };
        history(2, 3).check(NAME, true);
        history(3, 2).check(NAME, false);
    }

    #[test]
    fn a_repeated_receive_gets_what_was_assigned_before_the_return() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1);
        for end in [Outcome::Unknown("no answer".into()), Outcome::Known(vec![2])] {
            let op = story.begin(|op| EventKind::Receive { op, queue: 1, holder: 2, request: 1 });
            if end.known().is_some() {
                story.delivered(2, 2, 2, 2);
            } else {
                story.nacked(1, 1);
            }
            story.add(EventKind::ReceiveEnd { op, end });
        }
        story.redelivered(3, 3, 1, 1, 2, Some(LeaseEnd::Nacked)).check(NAME, true);
    }
}
