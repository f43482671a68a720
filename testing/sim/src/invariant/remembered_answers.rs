//! Remembered answers: a call that is repeated with the same id gets the same answer.

use std::collections::BTreeMap;

use super::Index;
use super::index::{Operation, SettleCall};
use crate::history::{Action, History, Outcome, SendKey, SettleResult};

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    sends(index)?;
    receives(index)?;
    for settles in index.settles_of().values() {
        answers_agree(index, settles)?;
    }
    Ok(())
}

fn sends(index: &Index) -> Result<(), String> {
    let mut first: BTreeMap<SendKey, &Operation<_, _>> = BTreeMap::new();
    for send in &index.sends {
        let Some(placed) = send.known() else { continue };
        let before = *first.entry(send.call.identity).or_insert(send);
        if before.known() != Some(placed) && !index.jumped(before.span.began, send.span.ended) {
            return Err(format!(
                "{:?}: op {} was answered {:?}, op {} {placed:?}",
                send.call.identity,
                before.op,
                before.known(),
                send.op
            ));
        }
    }
    Ok(())
}

/// A repeated receive gets those leases of the first attempt that are still live, and no others.
fn receives(index: &Index) -> Result<(), String> {
    let mut given: BTreeMap<u64, (u64, &Vec<u64>)> = BTreeMap::new();
    for receive in &index.receives {
        let Some(tokens) = receive.known().filter(|tokens| !tokens.is_empty()) else { continue };
        let (op, before) = *given.entry(receive.call.request).or_insert((receive.op, tokens));
        let span = receive.span;
        if !tokens.iter().all(|token| before.contains(token)) && !index.jumped(0, span.ended) {
            return Err(format!(
                "request {}: op {op} was given {before:?}, op {} {tokens:?}",
                receive.call.request, receive.op
            ));
        }
    }
    Ok(())
}

fn answers_agree(index: &Index, settles: &[&Operation<SettleCall, SettleResult>]) -> Result<(), String> {
    let final_ones = settles.iter().filter(|settle| settle.call.action != Action::Extend);
    let known: Vec<_> = final_ones.filter_map(|settle| Some((*settle, *settle.known()?))).collect();
    for (place, (earlier, answer)) in known.iter().enumerate() {
        for (later, again) in &known[place + 1..] {
            if later.span.began < earlier.span.ended {
                continue;
            }
            let (first, second) = (kind(earlier), kind(later));
            let revived = *answer == SettleResult::LeaseOver && *again == SettleResult::Done;
            // The server repeats its first answer, whatever the repetition asks for. So only settles with the
            // same action can be compared.
            let kept_for_us = later.span.ended_us.saturating_sub(earlier.span.began_us);
            let forgot = *answer == SettleResult::Done
                && *again == SettleResult::LeaseOver
                && first == second
                && kept_for_us < index.remembered_us()
                && !index.lost_consumers(earlier.span.began, later.span.ended);
            if revived || forgot {
                return Err(format!(
                    "{:?}: op {} was answered {answer:?}, op {} {again:?}",
                    later.call, earlier.op, later.op
                ));
            }
        }
    }
    Ok(())
}

fn kind(settle: &Operation<SettleCall, SettleResult>) -> u8 {
    match (&settle.call.action, &settle.end) {
        (Action::Ack, Outcome::Known(_)) => 0,
        (Action::Nack { .. }, Outcome::Known(_)) => 1,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, sending};
    use crate::history::{EventKind, Outcome, SendKey};

    const NAME: &str = "remembered-answers";

    #[test]
    fn a_settle_is_answered_twice_the_same_way_while_it_is_remembered() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 1).delivered(1, 1, 1, 1).acked(1, 1);
        story.clone().acked(1, 1).check(NAME, true);
        story.clone().pass_ms(2_500).lease_over(1, 1).check(NAME, true);
        story.lease_over(1, 1).check(NAME, false);
    }

    #[test]
    fn a_lease_that_is_over_stays_over() {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 1).delivered(1, 1, 1, 1).lease_over(1, 1).lease_over(1, 1).check(NAME, true);
        story.acked(1, 1).check(NAME, false);
    }

    #[test]
    fn a_repeated_receive_gets_nothing_new() {
        let history = |second: Vec<u64>| {
            let mut story = HistoryBuilder::new();
            story.ungrouped(1, 1).ungrouped(2, 2).ungrouped(3, 3);
            for (round, tokens) in [vec![1, 2], second].into_iter().enumerate() {
                let op = story.begin(|op| EventKind::Receive { op, queue: 1, holder: 1, request: 8 });
                for token in &tokens {
                    if round == 0 || *token > 2 {
                        story.delivered(1, *token, *token, *token);
                    }
                }
                story.add(EventKind::ReceiveEnd { op, end: Outcome::Known(tokens) });
            }
            story
        };
        history(vec![2]).check(NAME, true);
        history(vec![]).check(NAME, true);
        history(vec![2, 3]).check(NAME, false);
    }

    #[test]
    fn a_repeated_send_is_answered_with_the_same_place() {
        let mut story = HistoryBuilder::new();
        story.sent(SendKey::Request(3), sending(1), 1);
        story.clone().sent(SendKey::Request(3), sending(1), 1).check(NAME, true);
        story.sent(SendKey::Request(3), sending(1), 2);
        let broken: Vec<String> =
            super::super::check(&story.end()).into_iter().map(|v| v.invariant).collect();
        assert!(broken.contains(&NAME.to_owned()), "{broken:?}");
    }
}
