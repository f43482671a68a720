//! Credit-based flow control of a consumer's stream.
//!
//! Credit is cumulative: the client says how many deliveries the stream may carry in total since its attach.
//! A *drain* asks the server to deliver what is ready and give up the rest of the credit.
//!
//! The client counts the deliveries that reach it, and the state machine counts those that it has leased. The
//! counts differ by the skipped deliveries: those whose bodies were gone or damaged, or whose leases ended
//! while they waited for a grant. This file translates between the two counts.

use phalanx_proto::v1;
use phalanx_state_machine::command::Credit;
use tonic::Status;

use crate::status;

/// The credit of one stream.
#[derive(Default)]
pub(super) struct StreamCredit {
    /// The credit by the client's count. `None` once the client has requested a drain.
    until: Option<u64>,
    /// Number of leased deliveries that the client will never see.
    skipped_count: u64,
    is_draining: bool,
}

impl StreamCredit {
    /// Starts with the credit that came with the attach, if any.
    pub(super) fn new(until: Option<u64>) -> Self {
        Self { until, ..Self::default() }
    }

    /// Stores new credit from the client, and returns the corresponding credit for the state machine.
    pub(super) fn set(&mut self, credit: v1::Credit) -> Result<Credit, Status> {
        if self.is_draining {
            return Err(status::invalid("credit", "must wait for the response to the drain"));
        }
        self.is_draining = credit.drain;
        self.until = (!credit.drain).then_some(credit.until);
        Ok(for_deliveries(credit.until.saturating_add(self.skipped_count)))
    }

    /// Records `count` skipped deliveries. Returns the higher credit that compensates for them, or `None` if
    /// there are none or the credit was drained.
    pub(super) fn record_skipped(&mut self, count: u64) -> Option<Credit> {
        self.skipped_count += count;
        let until = self.until.filter(|_| count > 0)?;
        Some(for_deliveries(until.saturating_add(self.skipped_count)))
    }

    /// Ends a drain, so that the client may give credit again.
    pub(super) fn drained(&mut self) {
        self.is_draining = false;
    }
}

/// A credit that limits only the number of deliveries. Bytes are limited by the window.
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
        assert_eq!(credit.record_skipped(0), None);
        assert_eq!(credit.record_skipped(1), Some(for_deliveries(4)));
        assert_eq!(credit.set(v1::Credit { until: 3, drain: true }).unwrap(), for_deliveries(4));
        assert_eq!(credit.record_skipped(1), None);
        assert!(credit.set(v1::Credit { until: 5, drain: false }).is_err());
        credit.drained();
        assert_eq!(credit.set(v1::Credit { until: 5, drain: false }).unwrap(), for_deliveries(7));
    }
}
