//! The calls. Each function takes a request and returns its response: errors are fields of that.

pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod consumers;
mod enlist;
pub(crate) mod fetch;
pub(crate) mod group_admin;
mod group_configs;
pub(crate) mod groups;
pub(crate) mod metadata;
pub(crate) mod offsets;
pub(crate) mod positions;
pub(crate) mod produce;
mod subscriptions;
pub(crate) mod topics;
pub(crate) mod transaction_admin;
pub(crate) mod transactions;

use futures::{StreamExt as _, stream};

use crate::codec::ErrorCode;
use crate::limits::CALLS_PER_REQUEST_MAX;

/// Runs a few of these at a time, and returns their results in order.
pub(crate) fn in_order<F: Future>(
    steps: impl IntoIterator<Item = F>,
) -> impl Future<Output = Vec<F::Output>> {
    stream::iter(steps.into_iter().collect::<Vec<_>>()).buffered(CALLS_PER_REQUEST_MAX).collect()
}

fn code_of<T>(outcome: Result<T, ErrorCode>) -> ErrorCode {
    outcome.err().unwrap_or_default()
}
