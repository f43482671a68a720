//! Receives parked messages by their sequence: those that a consumer put off (`Defer`), and those that have
//! had all their attempts.
//!
//! Any consumer that asks for one gets it, unless another message of its group is leased: a group never has
//! two holders. A message that is returned is offered to all consumers like any other, so that nothing waits
//! for a consumer that does not come back.

use crate::command::Receive;
use crate::ids::Sequence;
use crate::queue::store::messages::SlotState;
use crate::queue::{ApplyContext, Queue};

/// Where a receive looks for messages.
pub(in crate::queue) struct ReceiveSource<'a> {
    /// Among the parked ones; `None`: among those that are offered.
    chosen: Option<std::slice::Iter<'a, Sequence>>,
    /// How many messages a subscription may still pull.
    pub(in crate::queue) budget: usize,
}

impl<'a> ReceiveSource<'a> {
    pub(in crate::queue) fn new(receive: &'a Receive, budget: usize) -> Self {
        let chosen = (!receive.sequences.is_empty()).then(|| receive.sequences.iter());
        Self { chosen, budget }
    }

    pub(in crate::queue) fn is_by_sequence(&self) -> bool {
        self.chosen.is_some()
    }
}

impl Queue {
    /// The next message for a consumer.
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
        let may = self.may_receive(number, context.now_ms);
        chosen.find(|sequence| may && self.may_receive_parked(**sequence)).copied()
    }

    /// Whether a parked message may be handed out now.
    pub(in crate::queue) fn may_receive_parked(&self, sequence: Sequence) -> bool {
        let Some(slot) = self.messages.get(sequence).filter(|slot| slot.state == SlotState::Parked) else {
            return false;
        };
        let chain_id = self.messages.chain_of(slot.group);
        chain_id.map(|chain_id| self.messages.groups().chain(chain_id)).is_none_or(|chain| {
            // A message that blocks its group may have an earlier one before it, which was returned after it.
            chain.leased == 0 && (slot.is_overtaken() || chain.first_unleased == sequence)
        })
    }
}
