//! Fire-and-forget settles by token, which are sent on the consumer's stream as ranges of tokens.
//!
//! Invariant: the settles are sent in order, and retried on each new stream until the server responds.

use std::collections::VecDeque;

use phalanx_proto::v1;

use crate::limits;
use crate::settle::{Action, SettleItem};

/// A sentinel token that no delivery has. The server always returns an outcome for a single token, so this
/// one marks the end of the response to a frame.
pub(super) const END: v1::TokenRange = v1::TokenRange { first: u64::MAX, last: u64::MAX };
/// Maximum number of tokens in a frame that ends with a run of nacks. It is the number of ranges that a node
/// accepts in one settle.
const NACKS_PER_FRAME: usize = 65_536;

#[derive(Default)]
pub(super) struct TokenSettles {
    /// The frames without a response, oldest first.
    frames: VecDeque<SettleFrame>,
    /// How many of `frames` were sent on the current stream.
    sent_count: usize,
}

#[derive(Default)]
struct SettleFrame {
    runs: Vec<(Action, v1::TokenRange)>,
    token_count: usize,
}

impl SettleFrame {
    /// Whether `action` must go into a new frame. The queue delivers after each frame, so a run of nacks is
    /// kept in one frame, and its messages are redelivered in queue order.
    fn is_full_for(&self, action: Action) -> bool {
        let continues_nacks = matches!(action, Action::Nack { .. })
            && self.runs.last().is_some_and(|(last, _)| *last == action);
        let count_max = if continues_nacks { NACKS_PER_FRAME } else { limits::SETTLES_PER_FRAME };
        // The `END` marker counts as a token too.
        self.token_count + 1 >= count_max
    }
}

impl TokenSettles {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.sent_count < self.frames.len()
    }

    pub(super) fn awaits_response(&self) -> bool {
        self.sent_count > 0
    }

    pub(super) fn push(&mut self, item: SettleItem) {
        if !self.has_unsent() || self.frames.back().is_some_and(|frame| frame.is_full_for(item.action)) {
            self.push_frame();
        }
        let Some(frame) = self.frames.back_mut() else { return };
        let token = item.token().min(END.first - 2);
        frame.token_count += 1;
        match frame.runs.last_mut() {
            Some((action, run)) if *action == item.action && run.last + 1 == token && !action.is_late() => {
                run.last = token
            }
            _ => frame.runs.push((item.action, v1::TokenRange { first: token, last: token })),
        }
    }

    /// Starts a new frame. The server responds to it even if it stays empty.
    pub(super) fn push_frame(&mut self) {
        self.frames.push_back(SettleFrame::default());
    }

    pub(super) fn next_frame(&mut self) -> Vec<v1::SettleItem> {
        let Some(frame) = self.frames.get(self.sent_count) else { return Vec::new() };
        self.sent_count += 1;
        let alike = frame.runs.chunk_by(|(one, _), (next, _)| one == next && !one.is_late());
        let items = alike.map(|runs| runs[0].0.into_wire(runs.iter().map(|(_, run)| *run).collect()));
        items.chain([Action::Ack.into_wire(vec![END])]).collect()
    }

    pub(super) fn apply_outcomes(&mut self, outcomes: &[v1::SettleOutcome]) {
        let answered =
            outcomes.iter().filter(|outcome| outcome.tokens == Some(END)).take(self.sent_count).count();
        self.frames.drain(..answered);
        self.sent_count -= answered;
    }

    pub(super) fn restart(&mut self) {
        self.sent_count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_of_nacks_makes_a_frame_longer() {
        let mut settles = TokenSettles::default();
        (1..=4_000).for_each(|token| settles.push(SettleItem::ack(token)));
        (4_001..=9_000).for_each(|token| settles.push(SettleItem::nack(token, None)));
        settles.push(SettleItem::ack(9_001));
        assert!(settles.frames.iter().map(|frame| frame.token_count).eq([9_000, 1]));
    }
}
