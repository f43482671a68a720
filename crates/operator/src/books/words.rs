//! Labels and explanations for the reasons why messages end.

use std::cmp::Reverse;

use phalanx_client::{Books, EndCount, EndReason};
use phalanx_formats::format::{listed, thousands};
use phalanx_gateway::publish::UNROUTED_TOPIC;

/// The note that accompanies books with [`Books::is_upper_bound`].
pub const UPPER_BOUND_NOTE: &str = "Consumer groups have missed at most this many; some may have been read.";

/// The label that follows a number of messages, as in `900 over a limit`.
#[must_use]
pub fn label(reason: EndReason) -> &'static str {
    words(reason).0
}

/// A clause that explains the reason.
#[must_use]
pub fn explanation(reason: EndReason) -> &'static str {
    words(reason).1
}

/// Lists the discards by reason, such as `900 over a limit and 300 expired`.
#[must_use]
pub fn discard_reasons(books: &Books) -> String {
    let mut ends: Vec<&EndCount> = books.ends.iter().filter(|end| end.reason.is_discard()).collect();
    ends.sort_by_key(|end| Reverse(end.count));
    listed(ends.iter().map(|end| format!("{} {}", thousands(end.count), label(end.reason))))
}

/// The display name of the books with this name.
#[must_use]
pub fn shown_name(name: &str) -> &str {
    if name == UNROUTED_TOPIC { "(routing)" } else { name }
}

fn words(reason: EndReason) -> (&'static str, &'static str) {
    match reason {
        EndReason::Acked => ("acknowledged", "by a consumer"),
        EndReason::DeadLettered => ("dead-lettered", "sent on towards the dead-letter target"),
        EndReason::Moved => ("moved", "to another queue or topic"),
        EndReason::Routed => ("routed", "the subscriptions count what became of them"),
        EndReason::AgedOut => ("aged out", "their retention ended, or the log was trimmed or deleted"),
        EndReason::Rewound => ("rewound", "a seek offered them again"),
        EndReason::Cancelled => ("cancelled", "by their sender, before they were due"),
        EndReason::Superseded => ("superseded", "newer messages replaced them"),
        EndReason::Aborted => ("aborted", "their transaction was not committed"),
        EndReason::Duplicate => ("duplicate", "they repeated earlier messages"),
        EndReason::Filtered => ("filtered out", "their subscriber did not want them"),
        EndReason::Expired => ("expired", "their time to live ended"),
        EndReason::OverLimit => ("over a limit", "dropped because it was full"),
        EndReason::Rejected => ("rejected", "by a consumer, with no dead-letter target"),
        EndReason::OutOfAttempts => ("out of attempts", "with no dead-letter target"),
        EndReason::Purged => ("purged", "by an operator or a program"),
        EndReason::Deleted => ("deleted", "by an operator or a program"),
        EndReason::QueueDeleted => ("deleted with it", "they were still here when it was deleted"),
        EndReason::Skipped => ("skipped", "a seek went past them"),
        EndReason::Retention => ("removed by retention", "before a consumer group had read them"),
        EndReason::NoRoute => ("without a route", "no subscription, binding or target took them"),
        EndReason::Cycle => ("in a cycle", "they would have gone round forever"),
        EndReason::Damaged => ("damaged", "their bodies could not be read"),
        EndReason::FilterFailed => ("failed in a filter", "with no dead-letter target"),
        _ => (reason.name(), ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_is_explained() {
        assert!(EndReason::ALL.iter().all(|reason| !explanation(*reason).is_empty()));
    }
}
