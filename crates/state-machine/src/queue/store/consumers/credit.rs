//! Tracks a stream's *credit*: a limit on the total messages and bytes that it may be sent since it attached.
//!
//! Unlike the window, credit is not restored when the consumer settles. Only the consumer can raise the
//! limit.

use super::Consumers;
use crate::command::Credit;
use crate::rows::CreditRow;

impl CreditRow {
    #[inline]
    pub(in crate::queue) fn is_left(&self) -> bool {
        self.used.messages < self.limit.messages && self.used.bytes < self.limit.bytes
    }

    pub(super) fn spend(&mut self, payload_bytes: u32) {
        self.used.messages = self.used.messages.saturating_add(1);
        self.used.bytes = self.used.bytes.saturating_add(payload_bytes.into());
    }
}

impl Consumers {
    /// Sets the credit limit of a new stream, with nothing used yet. `None` leaves only the window as a
    /// limit.
    pub(in crate::queue) fn begin_credit(&mut self, number: u64, limit: Option<Credit>) {
        if let Some(consumer) = self.touch(number) {
            consumer.credit = limit.map(|limit| Box::new(CreditRow { limit, used: Credit::default() }));
        }
    }

    /// The consumer's credit, to change it; `None` if its latest stream was attached without credit.
    pub(in crate::queue) fn credit_mut(&mut self, number: u64) -> Option<&mut CreditRow> {
        self.touch(number)?.credit.as_deref_mut()
    }

    /// Charges one delivery against the consumer's credit, if it has any.
    #[inline(never)]
    pub(in crate::queue) fn spend_credit(&mut self, number: u64, payload_bytes: u32) {
        if let Some(credit) = self.credit_mut(number) {
            credit.spend(payload_bytes);
        }
    }
}
