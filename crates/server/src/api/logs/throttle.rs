//! Applies the node's read throttle (`replica::read_throttle`) to the fetches of a gateway's consumers. The
//! throttle keeps readers that are far behind from delaying writers with their disk reads.
//!
//! A throttled consumer gets an empty page immediately. Sleeping here would block the consumer's other
//! partitions, and tie up the gateway's memory.

use phalanx_state_machine::ids::Offset;
use phalanx_state_machine::machine::OffsetMessage;
use tokio::time::Instant;
use tonic::Status;

use super::with_log;
use crate::replica::read_throttle::{DiskFetch, ReadGrant, WriterLoad};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;

/// Truncates the page that was requested at `offset` to what the throttle allows, and returns the offset at
/// which the reader continues. A page that begins in memory is never throttled, because it costs the writers
/// almost nothing.
pub(super) fn cut_page(
    state: &NodeState,
    local: &LocalQueue,
    offset: Offset,
    page: &mut Vec<OffsetMessage>,
    next_offset: Offset,
) -> Result<Offset, Status> {
    let Some(first) = page.first().filter(|first| first.payload.is_spilled()) else {
        return Ok(next_offset);
    };
    let (now_ms, wall) = local.replica.clock.now();
    let fetch = with_log(local, |log| DiskFetch {
        topic: local.uid,
        offset,
        second_offset: first.offset + u64::from(first.records),
        next_offset,
        end_offset: log.bounds().end_offset,
        first_bytes: first.payload.len(),
        bytes: page.iter().map(|message| message.payload.len()).sum(),
        age_ms: wall.wall_ms(now_ms).saturating_sub(first.published_ms),
        slack_ms: log.retention_slack_ms(first.sequence, now_ms),
    })?;
    let writers = WriterLoad {
        logged_bytes: state.groups.logged_bytes(),
        is_queueing: state.pacer.is_queueing(Instant::now()),
    };
    let (count, next_offset) = match state.read_throttle.admit(fetch, writers) {
        ReadGrant::WholePage => (page.len(), next_offset),
        ReadGrant::FirstMessage => (1, fetch.second_offset),
        ReadGrant::Nothing => (0, offset),
    };
    page.truncate(count);
    Ok(next_offset)
}
