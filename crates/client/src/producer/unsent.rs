//! The FIFO queue of messages that have no batch number yet.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::time::Instant;
use tracing::Span;

use super::confirmation::{ConfirmationSender, UnreportedError};
use super::deferred_metrics::DeferredMetrics;
use crate::error::Error;
use crate::message::Sent;
use crate::trace;

/// The messages of one `enqueue` call.
pub(super) struct UnsentMessages {
    pub(super) payload: Payload,
    pub(super) bytes: usize,
    /// Whether the payload is too large to share a batch.
    pub(super) is_large: bool,
    /// When the messages stop waiting for others to join their batch.
    pub(super) linger_until: Instant,
    pub(super) waiter: EnqueueWaiter,
}

/// Encoded messages.
pub(super) enum Payload {
    /// A single message, which may share a batch with others.
    Single(Bytes),
    /// An explicit batch, which is never combined with other messages.
    Batch(Vec<Bytes>),
}

/// The caller of one `enqueue`, who is waiting for its confirmation.
pub(super) struct EnqueueWaiter {
    pub(super) count: usize,
    /// The call's position in the order of enqueuing, by which `flush` knows what to wait for.
    pub(super) ordinal: u64,
    pub(super) since: Instant,
    /// The `send` span, which lasts from the call to its result.
    pub(super) span: Span,
    pub(super) deadline: Instant,
    pub(super) confirmation: ConfirmationSender,
}

impl EnqueueWaiter {
    /// Fails the call, unless it already has a result.
    pub(super) fn fail(
        &mut self,
        error: &Error,
        deferred_metrics: &mut DeferredMetrics,
        unreported: &UnreportedError,
    ) {
        if self.confirmation.is_unresolved() {
            deferred_metrics.add_outcome(self.count, self.since, Some(error));
            if !self.confirmation.fail(error.clone()) {
                unreported.note(error);
            }
            trace::record_error(&self.span, error);
            self.span = Span::none();
        }
    }

    /// Confirms the call with its share of the batch's results.
    pub(super) fn resolve(
        &mut self,
        sent: &mut dyn Iterator<Item = Sent>,
        deferred_metrics: &mut DeferredMetrics,
    ) {
        if self.confirmation.is_unresolved() {
            deferred_metrics.add_outcome(self.count, self.since, None);
        }
        if let Some(sequence) = self.confirmation.resolve(sent, self.count) {
            self.span.record("messaging.message.id", sequence);
        }
    }
}

impl UnsentMessages {
    /// Whether the payload may be combined with others into one batch.
    pub(super) fn can_share_batch(&self) -> bool {
        matches!(self.payload, Payload::Single(_)) && !self.is_large
    }
}

/// The unsent messages, with running totals that show in constant time whether the next batch is full.
#[derive(Default)]
pub(super) struct UnsentQueue {
    items: VecDeque<UnsentMessages>,
    bytes: usize,
    solo_count: usize,
}

impl UnsentQueue {
    pub(super) fn push(&mut self, item: UnsentMessages) {
        self.bytes += item.bytes;
        self.solo_count += usize::from(!item.can_share_batch());
        self.items.push_back(item);
    }

    pub(super) fn pop(&mut self) -> Option<UnsentMessages> {
        self.pop_if(|_| true)
    }

    /// Removes the first item if it meets the condition.
    pub(super) fn pop_if(
        &mut self,
        condition: impl FnOnce(&UnsentMessages) -> bool,
    ) -> Option<UnsentMessages> {
        let item = self.items.pop_front_if(|item| condition(item))?;
        self.bytes -= item.bytes;
        self.solo_count -= usize::from(!item.can_share_batch());
        Some(item)
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = UnsentMessages> {
        self.bytes = 0;
        self.solo_count = 0;
        std::mem::take(&mut self.items).into_iter()
    }

    pub(super) fn front(&self) -> Option<&UnsentMessages> {
        self.items.front()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether any item needs a batch of its own. No later message can then join the items before it.
    pub(super) fn has_solo(&self) -> bool {
        self.solo_count > 0
    }
}
