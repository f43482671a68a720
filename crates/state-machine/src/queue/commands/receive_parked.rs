//! Receives by sequence. They get parked messages: those that a consumer deferred, and those that used up
//! their attempts. With `include_ready` they also get ready messages.
//!
//! Any consumer that names such a message gets it, unless another message of its ordering group is leased: a
//! group never has two holders. If the message is then returned, it is offered to all consumers like any
//! other, so that nothing waits for a consumer that never comes back. With `keep_deferred` it is parked again
//! instead.

use crate::command::{GroupMode, Receive};
use crate::ids::Sequence;
use crate::queue::store::messages::{Slot, SlotState};
use crate::queue::{ApplyContext, Queue};

/// Where a receive looks for messages.
pub(in crate::queue) struct ReceiveSource<'a> {
    /// The remaining sequences that the receive names; `None` if it takes the next messages in delivery
    /// order.
    chosen: Option<std::slice::Iter<'a, Sequence>>,
    include_ready: bool,
    mode: GroupMode,
    /// How many more messages a subscription may pull from its topic for this receive.
    pub(in crate::queue) budget: usize,
}

impl<'a> ReceiveSource<'a> {
    pub(in crate::queue) fn new(receive: &'a Receive, mode: GroupMode, budget: usize) -> Self {
        let chosen = (!receive.sequences.is_empty()).then(|| receive.sequences.iter());
        Self { chosen, include_ready: receive.include_ready, mode, budget }
    }

    pub(in crate::queue) fn is_by_sequence(&self) -> bool {
        self.chosen.is_some()
    }
}

impl Queue {
    /// The next message that a receive can get: the next of those that it names, or else the next in delivery
    /// order.
    #[inline]
    pub(in crate::queue) fn next_from(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: Option<u64>,
        source: &mut ReceiveSource<'_>,
    ) -> Option<Sequence> {
        let Some(chosen) = &mut source.chosen else {
            return self.next_or_pull(context, number, &mut source.budget, self.settings().batch_by_group);
        };
        if !self.may_receive(number, context.now_ms) {
            return None;
        }
        chosen.copied().find(|sequence| {
            if source.include_ready {
                self.pull_through(context, *sequence, &mut source.budget);
            }
            self.may_receive_named(*sequence, number, source.include_ready, source.mode)
        })
    }

    /// Whether a consumer may get the message that it names by sequence. A `number` of `None` is a new
    /// consumer.
    pub(in crate::queue) fn may_receive_named(
        &self,
        sequence: Sequence,
        number: Option<u64>,
        include_ready: bool,
        mode: GroupMode,
    ) -> bool {
        let Some(slot) = self.messages.get(sequence) else { return false };
        let chain_id = self.messages.chain_of(slot.group);
        let holder = chain_id.and_then(|chain_id| self.messages.held_by(&self.consumers, chain_id));
        // A held group is only for its holder, and a consumer with a hold gets no other group.
        if holder != number.filter(|number| self.consumers.hold_of(*number).is_some()) {
            return false;
        }
        match slot.state {
            SlotState::Ready if include_ready => {
                chain_id.is_none_or(|chain_id| self.may_take_from(chain_id, sequence, number, mode))
            }
            SlotState::Parked => chain_id.is_none_or(|chain_id| {
                let chain = self.messages.groups().chain(chain_id);
                // A parked message that blocks its group must wait if an earlier message was returned after
                // it was parked.
                let is_in_turn = slot.is_overtaken() || chain.first_unleased == sequence;
                is_in_turn && (chain.leased == 0 || holder.is_some())
            }),
            _ => false,
        }
    }

    /// Whether a message is parked without blocking its group.
    pub(super) fn is_parked_aside(&self, slot: &Slot) -> bool {
        slot.state == SlotState::Parked
            && (slot.is_overtaken() || self.messages.chain_of(slot.group).is_none())
    }
}
