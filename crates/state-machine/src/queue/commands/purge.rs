//! `Purge`, and the teardown of a dropped queue.
//!
//! Both take constant time for the messages: they swap out the data structures, and later entries free the
//! memory in slices. Only a purge that must keep some messages removes the others one by one, a bounded
//! number in each command.

use crate::books::EndReason;
use crate::command::Purge;
use crate::ids::Sequence;
use crate::limits::DELETE_MESSAGES_MAX;
use crate::queue::collections::lazy::Lazy;
use crate::queue::collections::seq_map::CHUNK;
use crate::queue::store::group_state::GroupStates;
use crate::queue::store::idempotency::Idempotency;
use crate::queue::store::messages::{Messages, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, Rejection, Reply, ReturnReason};

/// Unreachable data that is freed in slices, because freeing ten million messages at once would stall the
/// shard.
#[derive(Debug, Default)]
pub(crate) struct DeferredFree {
    messages: Messages,
    group_states: Lazy<GroupStates>,
    idempotency: Lazy<Idempotency>,
}

impl DeferredFree {
    /// Frees up to `budget` slices, and decrements `budget` for each. Returns `false` when nothing is left.
    pub(crate) fn free_some(&mut self, budget: &mut usize) -> bool {
        let mut left = true;
        while left && *budget > 0 {
            *budget -= 1;
            left =
                self.messages.free_some() | self.idempotency.allocated().is_some_and(Idempotency::free_some);
            left = (0..CHUNK)
                .fold(left, |left, _| self.group_states.allocated().is_some_and(GroupStates::pop) | left);
        }
        left
    }
}

impl Queue {
    /// Applies a `Purge`. Also returns the memory that the machine must free later, if any.
    pub(crate) fn purge(
        &mut self,
        context: &mut ApplyContext<'_>,
        purge: Purge,
    ) -> (Reply, Option<DeferredFree>) {
        if purge.keep_in_flight && self.subscription().is_some() {
            let why = "a purge of a subscription cannot keep the messages in flight";
            return (Reply::Rejected(Rejection::Invalid(why.into())), None);
        }
        if purge.forget_dedup_ids {
            self.idempotency.end_dedup_ids(context.now_ms, context.level);
        }
        self.priority_turn = 0;
        let some_stay = self.messages.leases().len() + self.messages.outbox().len() > 0 || purge.before != 0;
        if purge.keep_in_flight && some_stay {
            return (self.purge_page(context, purge.before), None);
        }
        // Messages that an open transaction withholds have not reached the subscription yet, so they survive
        // its purge.
        let withheld = context.topic.as_deref().and_then(|topic| self.copy_withheld(topic));
        let (reply, deferred) = self.purge_all(context, EndReason::Purged, 0);
        if let Some(topic) = context.topic.as_deref_mut() {
            match withheld {
                Some(withheld) => _ = self.start_with_backlog(topic, &withheld),
                None => self.start_at_withheld(topic),
            }
        }
        (reply, Some(deferred))
    }

    /// Removes a bounded number of the oldest waiting messages. Unless `before` is 0, only sequences below it
    /// are removed.
    fn purge_page(&mut self, context: &mut ApplyContext<'_>, before: Sequence) -> Reply {
        let page: Vec<Sequence> = self
            .messages
            .iter()
            .take_while(|(sequence, _)| before == 0 || *sequence < before)
            .filter(|(_, slot)| !matches!(slot.state, SlotState::Leased | SlotState::Leaving))
            .map(|(sequence, _)| sequence)
            .take(DELETE_MESSAGES_MAX)
            .collect();
        for sequence in &page {
            self.remove_unleased(*sequence, EndReason::Purged, context.level);
        }
        self.assign(context);
        Reply::Purged { count: page.len() as u64 }
    }

    /// Removes all messages and ends all leases. The books count the messages under `reason`, except for
    /// `rewound` of them, which a seek is about to offer again.
    pub(in crate::queue) fn purge_all(
        &mut self,
        context: &mut ApplyContext<'_>,
        reason: EndReason,
        rewound: u64,
    ) -> (Reply, DeferredFree) {
        let count = self.messages.len() + self.waiting().0;
        self.count_end(EndReason::Rewound, rewound);
        self.count_end(reason, count.saturating_sub(rewound));
        for (number, consumer) in self.consumers.iter() {
            for (token, _) in self.leases_of(number) {
                let uid = self.uid();
                let consumer = consumer.id;
                let reason = ReturnReason::Unspecified;
                context.effects.push(Effect::LeaseEnded { uid, consumer, token, reason });
            }
        }
        if let Some(topic) = context.topic.as_deref_mut() {
            self.release_pulled(topic);
            self.skip_waiting(topic);
        }
        let may_come_again = self.subscription().is_some();
        let messages = self.messages.take_all(&mut self.consumers, may_come_again);
        self.refresh_consumers();
        (Reply::Purged { count }, DeferredFree { messages, ..DeferredFree::default() })
    }

    /// Consumes a dropped queue. Returns its memory to free, and whether the checkpoint has rows of it.
    pub(crate) fn into_deferred_free(self) -> (DeferredFree, bool) {
        let Self { messages, group_states, idempotency, bookkeeping, .. } = self;
        (DeferredFree { messages, group_states, idempotency }, bookkeeping.is_written())
    }
}
