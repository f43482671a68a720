//! Options with which a receive, instead of a timer, decides when a message or a lease ends:
//! `expire_deferred`, `dead_letter_at_receive` and `renew_on_repeat`.

use super::receive_parked::ReceiveSource;
use crate::command::Receive;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::LEASE_MAX_MS;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Delivery, LeaveReason, ReturnReason};

impl Queue {
    /// The next message to deliver to a receive. Messages before it that have expired or used up their
    /// attempts are dead-lettered or dropped, and each costs one unit of the source's budget.
    pub(super) fn next_to_deliver(
        &mut self,
        context: &mut ApplyContext<'_>,
        receive: &Receive,
        number: Option<u64>,
        source: &mut ReceiveSource<'_>,
    ) -> Option<Sequence> {
        loop {
            let sequence = self.next_from(context, number, source)?;
            let Some(reason) = self.reason_to_end(context, receive, sequence) else { return Some(sequence) };
            source.budget = source.budget.checked_sub(1)?;
            let has_left = self.dead_letter_or_drop(sequence, reason, context.now());
            self.totals.expired += u64::from(has_left && reason == LeaveReason::Expired);
        }
    }

    fn reason_to_end(
        &self,
        context: &ApplyContext<'_>,
        receive: &Receive,
        sequence: Sequence,
    ) -> Option<LeaveReason> {
        if receive.expire_deferred && self.expiry(sequence).is_some_and(|end_ms| end_ms <= context.now_ms) {
            return Some(LeaveReason::Expired);
        }
        // A receive that names a message by sequence gets it, however often it has failed.
        let is_dead = receive.dead_letter_at_receive
            && receive.sequences.is_empty()
            && self.may_dead_letter(sequence)
            && self.is_exhausted(sequence, ReturnReason::Expired);
        is_dead.then_some(LeaveReason::MaxDeliveries)
    }

    /// Unparks a message that a receive has named, if it is parked. It loses its expiry, unless the receive
    /// has `expire_deferred`.
    pub(super) fn unpark_for(&mut self, receive: &Receive, sequence: Sequence) {
        if self.messages.unpark(&mut self.consumers, sequence) && !receive.expire_deferred {
            self.messages.replace_expiry(sequence, None);
        }
    }

    /// Flags the new leases of a receive with `dead_letter_at_receive`, so that their end does not
    /// dead-letter the message. The next receive does that.
    pub(super) fn leave_dead_letters_to_receives(&mut self, receive: &Receive, new: &[Delivery]) {
        if receive.dead_letter_at_receive && receive.sequences.is_empty() {
            for delivery in new {
                self.messages.leave_dead_letter_to_receive(delivery.token);
            }
        }
    }

    /// Restarts the live leases of a retried receive. A lease that was extended further keeps its deadline.
    pub(crate) fn renew_repeated(&mut self, receive: &Receive, live: &mut [Delivery], now_ms: TimestampMs) {
        for delivery in live {
            let Some(lease) = self.messages.leases().get(delivery.token) else { continue };
            // Leases under a hold always have the deadline of the hold.
            if self.consumers.hold_of(lease.consumer).is_some() {
                continue;
            }
            let lease_ms =
                if receive.lease_ms == 0 { lease.granted_ms() } else { receive.lease_ms.min(LEASE_MAX_MS) };
            delivery.deadline_ms = lease.deadline_ms.max(now_ms.saturating_add(lease_ms));
            self.messages.extend_lease(delivery.token, delivery.deadline_ms);
        }
    }
}
