//! The credit of a stream.
//!
//! The client counts the deliveries that reach it, and the state machine those that it has leased. They
//! differ by the deliveries that were left out because their bodies were gone or damaged.

use phalanx_proto::v1;
use phalanx_state_machine::command::Credit;
use tonic::Status;

use crate::status;

#[derive(Default)]
pub(super) struct StreamCredit {
    /// By the client's count; `None` once it has asked for a drain.
    until: Option<u64>,
    left_out: u64,
    is_draining: bool,
}

impl StreamCredit {
    /// `until`: the credit that came with the attach.
    pub(super) fn new(until: Option<u64>) -> Self {
        Self { until, ..Self::default() }
    }

    /// Takes the client's credit, and returns that for the state machine.
    pub(super) fn set(&mut self, credit: v1::Credit) -> Result<Credit, Status> {
        if self.is_draining {
            return Err(status::invalid("credit", "must wait for the answer to the drain"));
        }
        self.is_draining = credit.drain;
        self.until = (!credit.drain).then_some(credit.until);
        Ok(for_deliveries(credit.until.saturating_add(self.left_out)))
    }

    /// Returns the credit that makes up for deliveries which the client will not see, if it needs any.
    pub(super) fn leave_out(&mut self, count: u64) -> Option<Credit> {
        self.left_out += count;
        let until = self.until.filter(|_| count > 0)?;
        Some(for_deliveries(until.saturating_add(self.left_out)))
    }

    pub(super) fn drained(&mut self) {
        self.is_draining = false;
    }
}

/// Bytes are limited by the window.
pub(super) fn for_deliveries(messages: u64) -> Credit {
    Credit { messages, bytes: u64::MAX }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_that_is_left_out_costs_no_credit_and_does_not_undo_a_drain() {
        let mut credit = StreamCredit::default();
        assert_eq!(credit.set(v1::Credit { until: 3, drain: false }).unwrap(), for_deliveries(3));
        assert_eq!(credit.leave_out(0), None);
        assert_eq!(credit.leave_out(1), Some(for_deliveries(4)));
        assert_eq!(credit.set(v1::Credit { until: 3, drain: true }).unwrap(), for_deliveries(4));
        assert_eq!(credit.leave_out(1), None);
        assert!(credit.set(v1::Credit { until: 5, drain: false }).is_err());
        credit.drained();
        assert_eq!(credit.set(v1::Credit { until: 5, drain: false }).unwrap(), for_deliveries(7));
    }
}
