//! Fans a call about a partitioned queue out to each of its parts. Parts have the access rules of their
//! queue.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::parts::Part;
use tonic::{Response, Status};

use super::AdminCall;
use crate::routing::router;
use crate::status::{self, Reason};

impl<Q: Clone> AdminCall<'_, Q> {
    /// Looks up the partitioned queue after a call was rejected with `QUEUE_PARTITIONED`. A `uid` of 0 means
    /// whichever queue has the name.
    ///
    /// # Errors
    /// The rejection itself, if it had another reason.
    pub(in crate::api) async fn partitioned(
        &self,
        refusal: Status,
        name: &str,
        uid: QueueUid,
    ) -> Result<QueueEntry, Status> {
        if !status::has_reason(&refusal, Reason::QueuePartitioned) {
            return Err(refusal);
        }
        let whole = Box::pin(router::find_queue_at_leader(self.state, &self.namespace, name)).await?;
        let is_same = whole.is_partitioned() && (uid == 0 || uid == whole.uid);
        if is_same { Ok(whole) } else { Err(status::queue_not_found(&self.namespace, name)) }
    }

    /// The same call for each part, in their order. `address` makes a copy of the request name the part.
    pub(in crate::api) fn for_parts(
        &self,
        whole: &QueueEntry,
        address: fn(&mut Q, Part<'_>, QueueUid),
    ) -> Vec<Self> {
        let call_for = |(part, uid)| {
            let mut request = self.request.clone();
            address(&mut request, part, uid);
            Self { caller: self.caller.clone(), namespace: self.namespace.clone(), request, ..*self }
        };
        whole.parts().map(call_for).collect()
    }
}

/// Collects the responses of all parts to a change.
///
/// # Errors
/// The error of a part, or `OUTCOME_UNKNOWN` if another part may have made the change.
pub(in crate::api) fn all_changed<A>(results: Vec<Result<Response<A>, Status>>) -> Result<Vec<A>, Status> {
    let has_begun = results.iter().any(|result| {
        result.as_ref().err().is_none_or(|error| status::has_reason(error, Reason::OutcomeUnknown))
    });
    let answers: Result<Vec<A>, Status> =
        results.into_iter().map(|result| result.map(Response::into_inner)).collect();
    answers.map_err(|error| match has_begun {
        true => status::outcome_unknown(format!("not all parts have confirmed it: {}", error.message())),
        false => error,
    })
}
