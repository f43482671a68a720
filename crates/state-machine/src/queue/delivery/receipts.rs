//! Receipts: tell which deliveries of a broken stream have reached the client behind a gateway.
//!
//! Leases that outlast their stream would block their groups until their deadlines, even if the messages were
//! lost with the gateway. Some clients extend each lease as soon as its message arrives, which serves as a
//! receipt. A stream is ordered, so one token (`confirmed_through`) says how far the client has got, and all
//! later leases can end early.
//!
//! A client that has never extended a lease might send no receipts at all, so it keeps every lease.

use crate::command::{SettleAction, SettleItem};
use crate::ids::{TimestampMs, Token};
use crate::limits::RECEIPT_WAIT_MS;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::reply::ReturnReason;

impl Queue {
    /// Turns receipts on or off for a new stream. It continues from the receipts of the consumer's previous
    /// stream.
    pub(in crate::queue) fn expect_receipts(&mut self, number: u64, is_expected: bool) {
        let before = self.consumers.get(number).and_then(|consumer| consumer.confirmed_through);
        self.consumers.set_confirmed(number, is_expected.then(|| before.unwrap_or(0)));
    }

    /// Advances `confirmed_through` by the tokens of a settle. Releases and ranges are no proof of arrival,
    /// because gateways and nodes use them for messages that they have not passed on.
    pub(in crate::queue) fn record_receipts(&mut self, number: u64, items: &[SettleItem]) {
        let Some(consumer) = self.consumers.get(number) else { return };
        let Some(mut confirmed) = consumer.confirmed_through else { return };
        for item in items {
            let tokens =
                item.tokens.iter().filter(|range| range.first == range.last).map(|range| range.first);
            let last = match item.action() {
                SettleAction::Extend => tokens.max().map(|token| token.min(consumer.last_token)),
                SettleAction::Ack | SettleAction::Nack | SettleAction::Reject | SettleAction::Defer => {
                    tokens.filter(|token| confirmed > 0 && *token <= consumer.last_token).max()
                }
                SettleAction::Release | SettleAction::ParkDamaged | SettleAction::Unspecified => None,
            };
            confirmed = confirmed.max(last.unwrap_or(0));
        }
        self.consumers.set_confirmed(number, Some(confirmed));
    }

    /// The phase of a consumer whose stream breaks now. If it sends receipts, the queue waits only for those
    /// still in transit. Otherwise it waits for the whole grace period.
    pub(in crate::queue) fn detached_phase(&self, number: u64, now_ms: TimestampMs) -> ConsumerPhase {
        let wait_ms = match self.consumers.get(number).and_then(|consumer| consumer.confirmed_through) {
            Some(1..) => RECEIPT_WAIT_MS,
            _ => self.resume_ms_of(number),
        };
        ConsumerPhase::Detached(now_ms.saturating_add(wait_ms))
    }

    /// Releases up to `budget` leases with tokens above `confirmed`, newest first, and returns the work done.
    /// When none is left, the consumer keeps its other leases as one without a stream.
    pub(in crate::queue) fn release_unconfirmed(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: u64,
        confirmed: Token,
        budget: usize,
    ) -> usize {
        for ended in 0..budget {
            let token = self.consumers.get(number).map_or(0, |consumer| consumer.last_lease);
            if token <= confirmed {
                let until_ms = context.now_ms.saturating_add(self.settings().resume_ms);
                self.consumers.set_phase(number, ConsumerPhase::Unary(until_ms));
                return ended + 1;
            }
            self.end_and_return(context, token, ReturnReason::ConsumerClosed, None);
        }
        budget
    }
}
