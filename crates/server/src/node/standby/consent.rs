//! Checks that a request to promote accepts each harm that the promotion would do.
//!
//! `force` accepts a loss in this region. It was released when a promotion left the first region running, so
//! stopping a region that serves needs a consent of its own (ADR 0103).

use std::time::Duration;

use phalanx_proto::v1;
use tonic::Status;

use super::decision;
use super::lag::SILENCE_MS_MAX;
use super::services::refusal;
use super::state::{PeerStatuses, StandbyState};
use crate::status;

/// How long a first region that has just been stopped can still seem to serve, in milliseconds. The margin is
/// for siblings whose last response came later than this node's.
const AFTERGLOW_MS_MAX: i64 = SILENCE_MS_MAX + 1_000;
/// Interval between looks at such a region.
const AFTERGLOW_PAUSE: Duration = Duration::from_millis(100);
const SERVES: &str =
    "the first region serves: --stop-first-region stops it for good, and --rehearsal leaves it running";

/// Returns the report of a dry run.
///
/// # Errors
/// If the region cannot be promoted, or if the request is no dry run and leaves an objection standing.
pub(super) async fn check(
    state: &StandbyState,
    request: v1::PromoteRequest,
) -> Result<v1::PromoteResponse, Status> {
    let statuses = settled_statuses(state, request).await;
    decision::check_majorities(state, &statuses).map_err(refusal)?;
    let mut report = decision::dry_run_report(state, &statuses).await.map_err(status::unavailable)?;
    if request.rehearsal {
        check_all_can_rehearse(state, &statuses)?;
        report.is_rehearsal = true;
        report.former_cluster_id.clear();
    }
    report.needs_consent = needs_consent(request, &statuses);
    let mut standing = Vec::from_iter(report.needs_consent.then(|| format!("not promoted: {SERVES}")));
    if !request.force && !report.objections.is_empty() {
        standing.push(format!("not promoted without --force: {}", report.objections.join("; ")));
    }
    // The order may have come from a sibling meanwhile.
    if !request.dry_run && !standing.is_empty() && !state.ordered.is_cancelled() {
        return Err(refusal(standing.join("; ")));
    }
    if report.needs_consent {
        report.objections.insert(0, SERVES.to_owned());
    }
    Ok(report)
}

fn has_chosen(request: v1::PromoteRequest) -> bool {
    request.stop_first_region || request.rehearsal
}

fn needs_consent(request: v1::PromoteRequest, statuses: &PeerStatuses) -> bool {
    !has_chosen(request) && statuses.values().any(|node| node.sees_first_region)
}

/// The statuses of the standbys, once they can tell whether the first region serves.
async fn settled_statuses(state: &StandbyState, request: v1::PromoteRequest) -> PeerStatuses {
    // A node that has just started needs this long to find out whether the first region is still serving.
    let unsure_ms = u64::try_from(state.started_ms + SILENCE_MS_MAX - state.now_ms()).unwrap_or(0);
    let own = state.describe();
    if !(own.is_open && (own.sees_first_region || (request.force && has_chosen(request)))) {
        tokio::time::sleep(Duration::from_millis(unsure_ms)).await;
    }
    // Scripts stop the first region, and force the promotion at once.
    let may_wait = request.force && !request.dry_run;
    let deadline_ms = state.now_ms() + AFTERGLOW_MS_MAX;
    loop {
        let is_last_look = !may_wait || state.now_ms() >= deadline_ms;
        let statuses = state.peer_statuses().await;
        if is_last_look || !needs_consent(request, &statuses) {
            return statuses;
        }
        tokio::time::sleep(AFTERGLOW_PAUSE).await;
    }
}

/// Any standby may come to make the decision, and an older one would stop the first region.
fn check_all_can_rehearse(state: &StandbyState, statuses: &PeerStatuses) -> Result<(), Status> {
    match state.siblings.keys().find(|node| statuses.get(node).is_none_or(|status| !status.can_rehearse)) {
        Some(node) => Err(refusal(format!(
            "a rehearsal needs all standbys, but standby {node} does not answer or runs an older version"
        ))),
        None => Ok(()),
    }
}
