//! Dead letters: a message is in one queue of the chain at a time, moves on only when it was rejected, and is
//! acknowledged in the end.

use std::collections::BTreeMap;

use super::Index;
use crate::history::{CHAIN_LENGTH, DeadLetterEvent, EventKind, History, Outcome};

/// What is known of a message.
#[derive(Default)]
struct DeadLetter {
    is_sent: bool,
    /// Its send was not refused, so it may exist.
    may_exist: bool,
    /// First queue of the chain that can still have it.
    queue_min: u64,
    /// Queues in which a client tried to reject it.
    rejected: Vec<u64>,
    /// It was certainly acknowledged.
    is_acked: bool,
    /// A client tried to acknowledge it.
    may_be_acked: bool,
}

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let mut messages: BTreeMap<u64, DeadLetter> = BTreeMap::new();
    for event in &history.events {
        let EventKind::DeadLetter(event) = &event.kind else { continue };
        match event {
            DeadLetterEvent::Sent { message, end } => {
                let letter = messages.entry(*message).or_default();
                letter.is_sent = matches!(end, Outcome::Known(()));
                (letter.may_exist, letter.queue_min) = (!matches!(end, Outcome::Refused(_)), 1);
            }
            DeadLetterEvent::Received { queue, message, hops } => {
                let letter = messages.entry(*message).or_default();
                letter
                    .found(*queue, *hops)
                    .map_err(|why| format!("message {message} in queue {queue} {why}"))?;
            }
            DeadLetterEvent::Settled { queue, message, rejected, end } => {
                messages.entry(*message).or_default().settled(
                    *queue,
                    *rejected,
                    matches!(end, Outcome::Known(())),
                );
            }
        }
    }
    let lost = |(_, letter): &(&u64, &DeadLetter)| index.drained && letter.is_sent && !letter.may_be_acked;
    match messages.iter().find(lost) {
        Some((message, letter)) => {
            Err(format!("message {message} was in queue {} and is nowhere", letter.queue_min))
        }
        None => Ok(()),
    }
}

impl DeadLetter {
    fn found(&mut self, queue: u64, hops: u64) -> Result<(), String> {
        if !self.may_exist {
            return Err("was never sent".to_owned());
        }
        if self.is_acked {
            return Err("had been acknowledged".to_owned());
        }
        if queue < self.queue_min {
            return Err(format!("had gone on to queue {}", self.queue_min));
        }
        if let Some(before) = (1..queue).find(|before| !self.rejected.contains(before)) {
            return Err(format!("was never rejected in queue {before}"));
        }
        if hops + 1 != queue {
            return Err(format!("says that it was a dead letter {hops} times"));
        }
        self.queue_min = queue;
        Ok(())
    }

    fn settled(&mut self, queue: u64, rejected: bool, is_known: bool) {
        if rejected {
            self.rejected.push(queue);
            if is_known && queue < CHAIN_LENGTH {
                self.queue_min = self.queue_min.max(queue + 1);
            }
        } else {
            self.may_be_acked = true;
            self.is_acked |= is_known;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::history_builder::HistoryBuilder;

    const NAME: &str = "dead-letters";

    fn sent() -> DeadLetterEvent {
        DeadLetterEvent::Sent { message: 5, end: Outcome::Known(()) }
    }

    fn found(queue: u64) -> DeadLetterEvent {
        DeadLetterEvent::Received { queue, message: 5, hops: queue - 1 }
    }

    fn settled(queue: u64, rejected: bool) -> DeadLetterEvent {
        DeadLetterEvent::Settled { queue, message: 5, rejected, end: Outcome::Known(()) }
    }

    fn check(events: &[DeadLetterEvent], is_sound: bool) {
        let mut story = HistoryBuilder::new();
        events.iter().for_each(|event| _ = story.add(EventKind::DeadLetter(event.clone())));
        story.add(EventKind::Drained);
        story.check(NAME, is_sound);
    }

    #[test]
    fn a_rejected_message_is_in_the_next_queue_and_nowhere_else() {
        let gone_on = [sent(), found(1), settled(1, true), found(2)];
        check(&[&gone_on[..], &[settled(2, false)]].concat(), true);
        check(&gone_on, false);
        check(&[&gone_on[..], &[found(1), settled(1, false)]].concat(), false);
        check(&[&gone_on[..], &[settled(2, false), found(2)]].concat(), false);
        check(&[sent(), found(2), settled(2, false)], false);
    }

    #[test]
    fn what_is_not_known_may_have_happened_or_not() {
        let unsure = DeadLetterEvent::Settled {
            queue: 1,
            message: 5,
            rejected: true,
            end: Outcome::Unknown("late".into()),
        };
        check(&[sent(), found(1), unsure.clone(), found(1), settled(1, false)], true);
        check(&[sent(), found(1), unsure, found(2), settled(2, false)], true);
        let unsent = DeadLetterEvent::Sent { message: 5, end: Outcome::Unknown("late".into()) };
        check(&[unsent], true);
    }

    #[test]
    fn a_dead_letter_says_how_often_it_was_one() {
        let wrong = DeadLetterEvent::Received { queue: 2, message: 5, hops: 0 };
        check(&[sent(), found(1), settled(1, true), wrong, settled(2, false)], false);
    }
}
