//! Receipts: which deliveries of a broken stream have reached the receiver behind a gateway.
//!
//! Leases that outlast their stream would hold up their groups until their deadlines, also if their messages
//! were lost with the gateway. Some receivers extend each lease as its message arrives. A stream keeps its
//! order, so one token says how far they have got, and the later leases can end early. A receiver that has
//! never extended a lease may send no receipts at all, and keeps every lease.

use crate::command::{SettleAction, SettleItem};
use crate::ids::{TimestampMs, Token};
use crate::limits::RECEIPT_WAIT_MS;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::reply::ReturnReason;

impl Queue {
    /// A new stream goes on from the receipts of the last one.
    pub(in crate::queue) fn expect_receipts(&mut self, number: u64, is_expected: bool) {
        let before = self.consumers.get(number).and_then(|consumer| consumer.confirmed_through);
        self.consumers.set_confirmed(number, is_expected.then(|| before.unwrap_or(0)));
    }

    /// Releases and ranges prove nothing: gateways and nodes use them for what they have not passed on.
    pub(in crate::queue) fn note_receipts(&mut self, number: u64, items: &[SettleItem]) {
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

    /// The phase of a consumer whose stream breaks now.
    pub(in crate::queue) fn detached_phase(&self, number: u64, now_ms: TimestampMs) -> ConsumerPhase {
        let wait_ms = match self.consumers.get(number).and_then(|consumer| consumer.confirmed_through) {
            Some(1..) => RECEIPT_WAIT_MS,
            _ => self.resume_ms_of(number),
        };
        ConsumerPhase::Detached(now_ms.saturating_add(wait_ms))
    }

    /// Releases up to `budget` leases behind `confirmed`, and returns the work done. After the last of them,
    /// the consumer goes on without a stream.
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
