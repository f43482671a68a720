//! Fair queues: while a message waits, its tenant gets as many deliveries as any other, however many messages
//! each has sent.
//!
//! Tokens give the order of deliveries, sequences the order of sends.

use super::Index;
use crate::history::{FAIR_QUEUE, History, Outcome, ReceivedMessage, SingleClientEvent, tenant_of};

/// Another tenant may be ahead by its turns in the current round and in the next one.
const AHEAD_MAX: usize = 2;

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    let events = history.single_client_events(FAIR_QUEUE);
    let got = events.iter().filter_map(|event| match event {
        SingleClientEvent::Received { end: Outcome::Known(got), .. } => Some(got),
        _ => None,
    });
    let mut got: Vec<&ReceivedMessage> = got.flatten().collect();
    got.sort_unstable_by_key(|got| got.token);
    // A message that only came as a redelivery was first leased by a lost answer. Nobody knows when its
    // tenant had that turn.
    let (first, again): (Vec<&ReceivedMessage>, Vec<&ReceivedMessage>) =
        got.into_iter().partition(|got| !got.is_redelivery);
    let unseen = |one: &&&ReceivedMessage| first.iter().all(|got| got.sequence != one.sequence);
    let unseen: Vec<&ReceivedMessage> = again.iter().filter(unseen).copied().collect();
    for (at, waited) in first.iter().enumerate() {
        let tenant = tenant_of(waited.message);
        let meanwhile = first[..at].iter().skip_while(|got| got.sequence < waited.sequence);
        let mut turns = [0; 3];
        meanwhile.for_each(|got| turns[tenant_of(got.message) as usize] += 1);
        let own =
            turns[tenant as usize] + unseen.iter().filter(|got| tenant_of(got.message) == tenant).count();
        if turns.iter().any(|others| *others > own + AHEAD_MAX) {
            return Err(format!(
                "while {waited:?} of tenant {tenant} waited, the tenants had {turns:?} turns"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;

    const NAME: &str = "tenants-take-turns";

    /// Messages 8, 16, ... are of one tenant, messages 3, 11, ... of another.
    fn given(order: &[(u64, u64)], again: &[u64]) -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        for (token, (sequence, message)) in (1..).zip(order) {
            let (sequence, message) = (*sequence, *message);
            let again = again.contains(&sequence);
            story.single_client_received(
                FAIR_QUEUE,
                ReceivedMessage {
                    token,
                    sequence,
                    message,
                    is_redelivery: again,
                    ..ReceivedMessage::default()
                },
            );
        }
        story
    }

    #[test]
    fn a_tenant_does_not_wait_for_all_messages_of_another() {
        given(&[(1, 3), (5, 8), (2, 11), (6, 16), (3, 19), (4, 27)], &[]).check(NAME, true);
        // The message of the other tenant was there before these.
        given(&[(2, 3), (3, 11), (1, 8)], &[]).check(NAME, true);
        given(&[(2, 3), (3, 11), (4, 19), (1, 8)], &[]).check(NAME, false);
        // It was sent after them.
        given(&[(1, 3), (2, 11), (3, 19), (4, 8)], &[]).check(NAME, true);
    }

    #[test]
    fn a_turn_that_nobody_saw_counts() {
        let order = [(3, 3), (4, 11), (5, 19), (1, 8), (2, 16)];
        given(&order, &[]).check(NAME, false);
        given(&order, &[2]).check(NAME, true);
    }
}
