//! The reads of a topic's log: `Logs.Fetch` by offset, `FindOffset` by time, and `ReadLatest` by key.
//!
//! They run on the leader and write nothing. `Fetch` and `ReadLatest` select messages under the state
//! machine's lock, and read their payloads afterwards, so a message may be removed in between. Payloads are
//! returned as they are stored, without being decoded.

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_proto::v1::find_offset_request::Find;
use phalanx_state_machine::ids::{Offset, Sequence};
use phalanx_state_machine::machine::{LogProducer, LogView, OffsetMessage};
use tokio::time::Instant;
use tonic::Status;

use super::{isolated, throttle, visible_bounds, with_log};
use crate::api::messages::at_most;
use crate::api::messages::limits::{FETCH_BYTES_DEFAULT, FETCH_BYTES_MAX, GROUP_BYTES_MAX, LATEST_KEYS_MAX};
use crate::api::retry::time_left;
use crate::replica::payloads::{ReadPurpose, is_placeholder, read_payloads};
use crate::routing::catalog_reader::linearize;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Returns the bounds for a reader at `offset`.
///
/// A new leader may not have applied everything that its predecessor showed to the reader. So it passes a
/// read barrier before it reports that the log ends before `offset`, or that the topic is gone.
pub(super) async fn bounds_for(
    local: &LocalQueue,
    isolation: v1::LogIsolation,
    offset: Offset,
    deadline: Instant,
) -> Result<v1::LogBounds, Status> {
    match with_log(local, |log| visible_bounds(log, isolation, offset)) {
        Ok(bounds) if offset <= bounds.end_offset => Ok(bounds),
        Ok(_) | Err(_) => {
            linearize(&local.replica, time_left(deadline)).await?;
            with_log(local, |log| visible_bounds(log, isolation, offset))
        }
    }
}

/// Reads one page from the requested offset. With `throttling_node`, the page is truncated to what that
/// node's read throttle allows, which may be nothing.
pub(super) async fn fetch(
    local: LocalQueue,
    request: &v1::FetchRequest,
    throttling_node: Option<&NodeState>,
    deadline: Instant,
) -> Result<v1::FetchResponse, Status> {
    let isolation = request.isolation();
    let bounds_of = |log: LogView<'_>| visible_bounds(log, isolation, request.offset);
    bounds_for(&local, isolation, request.offset, deadline).await?;
    let bytes_max = match request.max_bytes {
        0 => FETCH_BYTES_DEFAULT,
        bytes => u64::from(bytes).min(FETCH_BYTES_MAX),
    };
    let ((mut page, page_end), mut bounds) =
        with_log(&local, |log| (isolated(log, isolation).fetch(request.offset, bytes_max), bounds_of(log)))?;
    let next_offset = match throttling_node {
        Some(state) => throttle::cut_page(state, &local, request.offset, &mut page, page_end)?,
        None => page_end,
    };
    let sequences: Vec<Sequence> = page.iter().map(|message| message.sequence).collect();
    let found = with_payloads(&local, page, ReadPurpose::Fetch).await?;
    let missing = sequences.into_iter().zip(&found).filter(|(_, message)| message.is_none());
    let missing: Vec<Sequence> = missing.map(|(sequence, _)| sequence).collect();
    let mut messages: Vec<_> = found.into_iter().flatten().collect();
    // Drop the placeholders of lost bodies: readers of a log expect gaps, but not a record that nobody wrote.
    messages.retain(|fetched| !fetched.message.as_ref().is_some_and(is_placeholder));
    if !missing.is_empty() {
        // These messages were probably removed during the read, and the reader must see the log's new start.
        // If one of them is still in the log, fail instead, because the reader must not skip it.
        let now =
            with_log(&local, |log| (!isolated(log, isolation).has_any(&missing)).then(|| bounds_of(log)))?;
        bounds = now.ok_or_else(|| status::unavailable("a message's body could not be read back here"))?;
        messages.retain(|message| message.offset + u64::from(message.records) > bounds.first_offset);
    }
    Ok(v1::FetchResponse { messages, next_offset, bounds: Some(bounds), topic_uid: local.uid })
}

/// Returns the log's bounds linearizably, and the first message at a given time or with the highest time.
pub(super) async fn find_offset(
    local: LocalQueue,
    request: &v1::FindOffsetRequest,
    deadline: Instant,
) -> Result<v1::FindOffsetResponse, Status> {
    linearize(&local.replica, time_left(deadline)).await?;
    with_log(&local, |log| {
        let log = isolated(log, request.isolation());
        let found = match request.find {
            None | Some(Find::HighestTime(false)) => None,
            Some(Find::TimeMs(time_ms)) => log.find_time(request.from_offset, time_ms),
            Some(Find::HighestTime(true)) => log.find_highest_time(request.from_offset),
        };
        let found = found.map(|message| v1::FoundOffset {
            offset: message.offset,
            records: message.records,
            sequence: message.sequence,
            time_ms: message.effective_time_ms(),
        });
        let producers = if request.with_producers { log.producers() } else { Vec::new() };
        v1::FindOffsetResponse {
            bounds: Some(v1::LogBounds {
                hidden_from: log.hidden_from(),
                ..visible_bounds(log, request.isolation(), 0)
            }),
            found,
            is_full: log.is_full(),
            producers: producers.into_iter().map(producer_to_proto).collect(),
        }
    })
}

fn producer_to_proto(
    LogProducer { id, epoch, next_number, active_ms, open }: LogProducer,
) -> v1::LogProducer {
    let open = open.unwrap_or_default();
    v1::LogProducer {
        id,
        epoch,
        next_number,
        active_ms,
        transaction: open.number,
        transaction_offset: open.first_offset,
    }
}

pub(super) fn check_keys(keys: &[Bytes]) -> Result<(), Status> {
    if keys.is_empty() {
        return Err(status::invalid("keys", "must hold at least one key"));
    }
    at_most("keys", "count", keys.len(), LATEST_KEYS_MAX)?;
    keys.iter().try_for_each(|key| at_most("keys", "bytes of one", key.len(), GROUP_BYTES_MAX))
}

/// Returns the newest message of each key in a compacted topic. The response may cover only the first keys.
pub(super) async fn read_latest(
    local: LocalQueue,
    keys: &[Bytes],
    deadline: Instant,
) -> Result<v1::ReadLatestResponse, Status> {
    linearize(&local.replica, time_left(deadline)).await?;
    let latest = with_log(&local, |log| check_known(log, keys).map(|()| latest_of_first_keys(log, keys)))??;
    let messages = latest.iter().flatten().cloned().collect();
    let mut found = with_payloads(&local, messages, ReadPurpose::Consume).await?.into_iter();
    // Stop at a message that was replaced during the read, because its key must not look deleted.
    let results: Vec<_> = latest
        .iter()
        .map_while(|message| if message.is_some() { found.next()?.map(Some) } else { Some(None) })
        .map(|message| v1::LatestMessage { message })
        .collect();
    if results.is_empty() {
        return Err(status::unavailable("the message was replaced while it was read"));
    }
    Ok(v1::ReadLatestResponse { results })
}

/// Checks that the topic can tell the newest message of each key.
fn check_known(log: LogView<'_>, keys: &[Bytes]) -> Result<(), Status> {
    if !log.is_compact() {
        return Err(status::invalid("topic", "is not compacted, so it does not know its keys"));
    }
    if !keys.iter().all(|key| log.knows_latest(key)) {
        return Err(status::invalid("keys", "a key may be in a message from before the topic was compacted"));
    }
    Ok(())
}

/// The newest messages of as many keys as fit into one response, and at least of the first key.
fn latest_of_first_keys(log: LogView<'_>, keys: &[Bytes]) -> Vec<Option<OffsetMessage>> {
    let mut latest = Vec::new();
    let mut bytes = 0;
    for message in keys.iter().map(|key| log.latest(key)) {
        bytes += message.as_ref().map_or(0, |message| message.payload.len());
        if bytes > FETCH_BYTES_MAX && !latest.is_empty() {
            break;
        }
        latest.push(message);
    }
    latest
}

/// Reads the payloads, and converts the messages to their wire format. A message that was removed meanwhile
/// is `None`.
async fn with_payloads(
    local: &LocalQueue,
    messages: Vec<OffsetMessage>,
    purpose: ReadPurpose,
) -> Result<Vec<Option<v1::FetchedMessage>>, Status> {
    let wanted = messages.into_iter().map(|message| {
        let fetched = v1::FetchedMessage {
            offset: message.offset,
            records: message.records,
            sequence: message.sequence,
            time_ms: message.time_ms,
            enqueued_ms: message.published_ms,
            message: None,
            transaction: message.transaction.map(|transaction| v1::MessageTransaction {
                producer_id: transaction.producer_id,
                producer_epoch: transaction.producer_epoch,
                marker: transaction.marker.into(),
                aborted_from: transaction.aborted_from,
            }),
        };
        (message.sequence, message.payload, fetched)
    });
    let found = read_payloads(&local.replica.group, local.uid, wanted.collect(), purpose).await?;
    let complete = |(_, message, fetched): (_, Option<Bytes>, _)| {
        message.is_some().then_some(v1::FetchedMessage { message, ..fetched })
    };
    Ok(found.into_iter().map(complete).collect())
}
