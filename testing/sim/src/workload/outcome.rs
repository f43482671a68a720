//! Translates the client's results for the history.

use phalanx_client::{Error, Sent};

use crate::history::{Outcome, SendResult, SettleResult};

/// How a send ended. The client promises that an error which it does not call unknown had no effect, and the
/// rules test that promise.
pub(super) fn of_send(result: Result<Vec<Sent>, Error>) -> Outcome<Vec<SendResult>> {
    match result {
        Ok(sent) => {
            let placed = |sent: Sent| SendResult { sequence: sent.sequence, duplicate: sent.duplicate };
            Outcome::Known(sent.into_iter().map(placed).collect())
        }
        // An earlier attempt has taken effect, or may have.
        Err(
            error
            @ (Error::OutcomeUnknown { .. } | Error::ProducerForgotten { .. } | Error::Duplicate { .. }),
        ) => Outcome::Unknown(error.to_string()),
        Err(error) => Outcome::Refused(error.to_string()),
    }
}

/// How a settle ended.
pub(super) fn of_settle(result: Result<(), Error>) -> Outcome<SettleResult> {
    match result {
        Ok(()) => Outcome::Known(SettleResult::Done),
        Err(Error::LeaseOver { .. }) => Outcome::Known(SettleResult::LeaseOver),
        Err(error) => Outcome::Unknown(error.to_string()),
    }
}
