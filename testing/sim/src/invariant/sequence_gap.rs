//! Closes the gap that a fail-over leaves in the sequences of a queue, for rules that count by sequences.
//!
//! A copy skips 1,024 sequences for each millisecond that it may have lost (ADR 0101). What remains of a jump
//! beyond that are messages that no client has seen, since a single client has far fewer than 1,024 of those.

use super::Index;
use crate::history::{History, Outcome, SingleClientEvent};

/// A skip is a multiple of this.
const SKIP_UNIT: u64 = 1 << 10;
/// The smallest skip. No queue of a run gets that far by itself.
pub(super) const SKIP_MIN: u64 = 1 << 26;

/// The events of a queue with a single client, with the sequences that it would have given without a skip.
/// Nothing changes in a history without a fail-over, where a jump is a violation.
pub(super) fn events_without_gap(history: &History, index: &Index, queue: u64) -> Vec<SingleClientEvent> {
    let mut events: Vec<_> = history.single_client_events(queue).into_iter().cloned().collect();
    let (after, before): (Vec<_>, Vec<_>) =
        events.iter_mut().flat_map(sequences_of).partition(|sequence| **sequence > SKIP_MIN);
    let last_before = before.iter().map(|sequence| **sequence).max().unwrap_or(0);
    let first_after = after.iter().map(|sequence| **sequence).min();
    if let Some(first_after) = first_after.filter(|_| index.fail_over_at.is_some()) {
        let skipped = (first_after - last_before - 1) / SKIP_UNIT * SKIP_UNIT;
        for sequence in after {
            *sequence -= skipped;
        }
    }
    events
}

fn sequences_of(event: &mut SingleClientEvent) -> Vec<&mut u64> {
    match event {
        SingleClientEvent::Sent { end: Outcome::Known(sequence), .. } => vec![sequence],
        SingleClientEvent::Received { end: Outcome::Known(got), .. } => {
            got.iter_mut().map(|got| &mut got.sequence).collect()
        }
        _ => Vec::new(),
    }
}
