//! Every confirmed message arrives at the end of its way, and once. An auto-acknowledged one may be lost only
//! by a fault, and is never delivered again. One of a transaction in a log arrives only after its commit.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{CopyKind, EventKind, Flow, History, LedgerEvent};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let (mut confirmed, mut arrived) = (Vec::new(), BTreeMap::new());
    let mut is_calm = false;
    let mut between_queues = BTreeSet::new();
    // On a standby, the target of a message may be ahead of its source.
    let mut may_be_doubled = BTreeSet::new();
    for event in &history.events {
        match event.kind {
            EventKind::Steady { is_calm: true, .. } => is_calm = true,
            EventKind::FailOver(copy) => {
                is_calm = false;
                if copy == CopyKind::Standby {
                    may_be_doubled = std::mem::take(&mut between_queues);
                }
            }
            EventKind::Ledger { flow, message, event: LedgerEvent::Sent } if flow.queues().len() > 1 => {
                between_queues.insert(message);
            }
            // Those are looked for on the standby.
            EventKind::Ledger { flow: Flow::AfterColdCopy, .. } => {}
            EventKind::Ledger { flow, message, event: LedgerEvent::Confirmed } => {
                confirmed.push((flow, message))
            }
            EventKind::Ledger { flow, message, event: LedgerEvent::Arrived { sequence } } => {
                let was_sent = between_queues.remove(&message)
                    || may_be_doubled.contains(&message)
                    || arrived.contains_key(&message);
                if flow == Flow::LogTransactions && !was_sent {
                    return Err(format!("message {message} has arrived, and was not committed"));
                }
                match arrived.insert(message, sequence) {
                    Some(_) if may_be_doubled.contains(&message) => {}
                    Some(_) if flow == Flow::AutoAck => return Err(format!("message {message} came twice")),
                    // Each round of a loop gives it another sequence.
                    Some(first) if first != sequence && flow != Flow::RetryLoop => {
                        return Err(format!("message {message} of {flow:?} is at {first} and at {sequence}"));
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }
    let is_lost = |(flow, message): &&(Flow, u64)| {
        index.drained && (is_calm || *flow != Flow::AutoAck) && !arrived.contains_key(message)
    };
    match confirmed.iter().find(is_lost) {
        Some((flow, message)) => {
            Err(format!("message {message} of {flow:?} was confirmed and never arrived"))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::history_builder::HistoryBuilder;

    fn check(flow: Flow, is_calm: bool, sequences: &[u64], is_sound: bool) {
        let mut story = HistoryBuilder::new();
        story.add(EventKind::Steady { struck: Vec::new(), is_calm });
        story.add(EventKind::Ledger { flow, message: 7, event: LedgerEvent::Confirmed });
        for &sequence in sequences {
            story.add(EventKind::Ledger { flow, message: 7, event: LedgerEvent::Arrived { sequence } });
        }
        story.drained().check("all-arrive", is_sound);
    }

    #[test]
    fn only_a_promotion_may_double_a_message_and_only_one_that_is_on_its_way() {
        let step = |event| EventKind::Ledger { flow: Flow::Forwarding, message: 7, event };
        let arrived = |sequence| step(LedgerEvent::Arrived { sequence });
        for copy in [CopyKind::Backup, CopyKind::Standby] {
            for fail_over_at in 0..3 {
                let mut events = vec![step(LedgerEvent::Sent), arrived(1), arrived(2)];
                events.insert(fail_over_at, EventKind::FailOver(copy));
                let mut story = HistoryBuilder::new();
                events.into_iter().for_each(|event| _ = story.add(event));
                story.check("all-arrive", copy == CopyKind::Standby && fail_over_at == 1);
            }
        }
    }

    #[test]
    fn a_message_may_be_delivered_again_but_not_lost_or_doubled() {
        check(Flow::Forwarding, false, &[1, 1], true);
        check(Flow::Forwarding, false, &[], false);
        check(Flow::Forwarding, false, &[1, 2], false);
    }

    #[test]
    fn a_message_does_not_arrive_before_its_commit_has_begun() {
        check(Flow::LogTransactions, false, &[1], false);
    }

    #[test]
    fn only_a_fault_may_lose_an_auto_acknowledged_message() {
        check(Flow::AutoAck, false, &[], true);
        check(Flow::AutoAck, true, &[], false);
        check(Flow::AutoAck, false, &[1, 1], false);
    }
}
