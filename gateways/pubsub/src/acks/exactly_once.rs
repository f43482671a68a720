//! Reports the result for each ack id to a client with exactly-once delivery.
//!
//! Clients differ in how they treat an id that an error does not name. The Python, Go and Node clients treat
//! it as failed if the status code is final, and retry it after `ABORTED`. The Java client treats it as
//! acknowledged, from version 1.139 on only if other ids are named. So does the .NET client.

use std::collections::HashMap;

use http::header::USER_AGENT;
use http::request::Parts;
use phalanx_gateway::LogLimit;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::settle::{Change, Settlement, Verdict};
use crate::api;
use crate::http2::HeaderLimit;

const REASON: &str = "EXACTLY_ONCE_ACKID_FAILURE";
const DOMAIN: &str = "pubsub.googleapis.com";
const INVALID: &str = "PERMANENT_FAILURE_INVALID_ACK_ID";
const TRANSIENT: &str = "TRANSIENT_FAILURE_UNAVAILABLE";
const UNORDERED: &str = "TRANSIENT_FAILURE_UNORDERED_ACK_ID";
/// gRPC's default limit for the headers of a response, bytes.
const HEADERS_BYTES_DEFAULT: usize = 8 * 1024;
/// Header size limit for a client that announces none, bytes. Node's HTTP/2 library accepts 64 KiB.
const HEADERS_BYTES_UNANNOUNCED: usize = 56 * 1024;
/// All of an error's headers but the ids, bytes.
const OTHER_HEADERS_BYTES: usize = 1024;
/// Tags and lengths of one entry, bytes.
const ENTRY_OVERHEAD_BYTES: usize = 6;
/// An error can always name this many ids.
pub(crate) const NAMED_IDS_MIN: usize = 75;
/// Parts of the user agents of the clients that send unnamed ids again.
const REPEATING_CLIENTS: [&str; 3] = ["grpc-python", "grpc-go", "grpc-node"];
/// Java's client retries after this prefix, and reports any unknown reason as a failure, also an empty one.
const SHORT_TRANSIENT: &str = "TRANSIENT_";

/// How many ack ids the error of a call can name.
#[derive(Clone, Copy)]
pub(crate) struct ErrorRoom {
    bytes: usize,
    /// The client sends the other ids again, so an error may name only some of the failures.
    repeats_unnamed: bool,
    /// The client may take an error without ids for a success, so a request cannot be refused as a whole.
    /// On a program's own channel, the user agent does not tell its version.
    is_java: bool,
}

impl ErrorRoom {
    /// The room with REST, where an error is a response body.
    pub(crate) const UNLIMITED: Self = Self { bytes: usize::MAX, repeats_unnamed: false, is_java: false };

    /// The room with gRPC, where the ids travel as Base64 in a header.
    pub(crate) fn of_grpc(head: &Parts) -> Self {
        let limit = match head.extensions.get::<HeaderLimit>() {
            // gRPC's core announces its hard limit, and may drop a response of more than half of that.
            Some(&HeaderLimit(bytes)) => (bytes / 2).max(bytes.min(HEADERS_BYTES_DEFAULT)),
            None => HEADERS_BYTES_UNANNOUNCED,
        };
        let agent = head.headers.get(USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Self {
            bytes: limit.saturating_sub(OTHER_HEADERS_BYTES) / 4 * 3,
            repeats_unnamed: REPEATING_CLIENTS.iter().any(|name| agent.contains(name)),
            is_java: agent.contains("grpc-java"),
        }
    }

    /// Whether naming what fits tells the client more than refusing its request, if these failed.
    pub(super) fn can_report<'a>(self, failed: impl Iterator<Item = &'a Settlement>) -> bool {
        self.repeats_unnamed || self.is_java || self.fits(failed)
    }

    /// Whether the failed ids fit into an error, assuming the longest reason for each.
    fn fits<'a>(self, failed: impl Iterator<Item = &'a Settlement>) -> bool {
        failed.map(|one| entry_bytes(one, UNORDERED)).sum::<usize>() <= self.bytes
    }
}

fn entry_bytes(settlement: &Settlement, reason: &str) -> usize {
    settlement.ack_id.len() + reason.len() + ENTRY_OVERHEAD_BYTES
}

/// Each with its reason. The final ones come first, because naming them shortens the next request.
fn failures<'a>(settlements: &'a [Settlement], verdicts: &[Verdict]) -> Vec<(&'a Settlement, &'static str)> {
    let failures = settlements.iter().zip(verdicts).filter_map(|(settlement, verdict)| match verdict {
        // Clients extend in one thread and ack in another. As failures, these would crowd out the real ones.
        Verdict::Done | Verdict::Overtaken => None,
        Verdict::Invalid => Some((settlement, INVALID)),
        Verdict::Early => Some((settlement, UNORDERED)),
        Verdict::Unknown => Some((settlement, TRANSIENT)),
    });
    let mut failures: Vec<_> = failures.collect();
    failures.sort_by_key(|(_, why)| *why != INVALID);
    failures
}

fn error(code: Code, text: String, named: HashMap<String, String>) -> Status {
    Status::with_error_details(code, text, ErrorDetails::with_error_info(REASON, DOMAIN, named))
}

/// Refuses a whole request if its probe has found more failures than an error can name.
pub(super) fn check_probe(
    room: ErrorRoom,
    probes: &[Settlement],
    verdicts: &[Verdict],
) -> Result<(), Status> {
    let failures = failures(probes, verdicts);
    if room.can_report(failures.iter().map(|(probe, _)| *probe)) {
        return Ok(());
    }
    let code = if verdicts.contains(&Verdict::Unknown) { Code::Unavailable } else { Code::InvalidArgument };
    let text = format!(
        "Nothing took effect: {} ack ids would fail, too many to name. Raise the channel's metadata limit.",
        failures.len()
    );
    Err(error(code, text, HashMap::new()))
}

/// The result of a unary call.
pub(super) fn report(
    room: ErrorRoom,
    settlements: &[Settlement],
    verdicts: &[Verdict],
) -> Result<(), Status> {
    let failures = failures(settlements, verdicts);
    if failures.is_empty() {
        return Ok(());
    }
    let mut bytes_left = room.bytes;
    let shortens = room.is_java && !room.fits(failures.iter().map(|(one, _)| *one));
    let mut named = HashMap::new();
    let mut names_all = true;
    for &(settlement, why) in &failures {
        let short = if why == INVALID { "" } else { SHORT_TRANSIENT };
        let why = if shortens { short } else { why };
        if let Some(left) = bytes_left.checked_sub(entry_bytes(settlement, why)) {
            bytes_left = left;
            named.insert(settlement.ack_id.clone(), why.to_owned());
        } else {
            names_all = false;
        }
    }
    if !names_all && !room.repeats_unnamed {
        // Some names would tell the client that all other ids have succeeded.
        named.clear();
        if room.is_java {
            warn_of_unnamed(failures.len());
        }
    }
    let are_all_invalid = verdicts.iter().all(|verdict| *verdict == Verdict::Invalid);
    // Java's client repeats a whole call only after `UNAVAILABLE`. By then the earlier acks may have come.
    let has_unnamed_early = !names_all && !room.repeats_unnamed && verdicts.contains(&Verdict::Early);
    let code = if has_unnamed_early || verdicts.contains(&Verdict::Unknown) {
        Code::Unavailable
    } else if are_all_invalid && (names_all || named.is_empty()) {
        Code::InvalidArgument
    } else {
        Code::Aborted
    };
    let text =
        format!("{} of {} ack ids have failed. The others took effect.", failures.len(), verdicts.len());
    Err(error(code, text, named))
}

fn warn_of_unnamed(count: usize) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if LOG_LIMIT.admit().is_some() {
        tracing::warn!(
            count,
            "a Pub/Sub client for Java repeats failed acks or reports them as successful, because its \
             channel has no room for their ids. Give the channel maxInboundMetadataSize(4 << 20)"
        );
    }
}

/// The response to what came in a stream.
pub(crate) fn confirmations(
    settlements: Vec<Settlement>,
    verdicts: Vec<Verdict>,
) -> api::StreamingPullResponse {
    let mut response = api::StreamingPullResponse::default();
    for (Settlement { ack_id, change }, verdict) in settlements.into_iter().zip(verdicts) {
        let [done, invalid, unknown] = if change == Change::Ack {
            let lists = response.acknowledge_confirmation.get_or_insert_default();
            [&mut lists.ack_ids, &mut lists.invalid_ack_ids, &mut lists.temporary_failed_ack_ids]
        } else {
            let lists = response.modify_ack_deadline_confirmation.get_or_insert_default();
            [&mut lists.ack_ids, &mut lists.invalid_ack_ids, &mut lists.temporary_failed_ack_ids]
        };
        match verdict {
            Verdict::Done => done.push(ack_id),
            Verdict::Overtaken | Verdict::Invalid => invalid.push(ack_id),
            Verdict::Unknown => unknown.push(ack_id),
            Verdict::Early => {
                response.acknowledge_confirmation.get_or_insert_default().unordered_ack_ids.push(ack_id);
            }
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_named_as_transient_and_makes_the_call_repeatable() {
        let settlements = ["a", "b", "c"].map(|id| Settlement { ack_id: id.into(), change: Change::Ack });
        let status =
            report(ErrorRoom::UNLIMITED, &settlements, &[Verdict::Done, Verdict::Invalid, Verdict::Unknown])
                .unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
        let named = HashMap::from([("b".into(), INVALID.into()), ("c".into(), TRANSIENT.into())]);
        assert_eq!(status.get_details_error_info().unwrap().metadata, named);
    }
}
