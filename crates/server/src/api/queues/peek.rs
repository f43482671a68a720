//! `Queues.Peek` and `Topics.ReadLog`, on the leader of the queue's shard.

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, Sequence, TimestampMs};
use phalanx_state_machine::machine::{Holder, MessageState, PeekQuery, PeekedMessage};
use phalanx_state_machine::rows::PastDelivery;
use phalanx_state_machine::wall_clock::WallClock;
use prost::Message as _;
use tonic::Status;

use super::selection::Matcher;
use crate::api::messages::limits::{
    PEEK_BYTES_MAX, PEEK_MESSAGES_DEFAULT, PEEK_MESSAGES_MAX, PEEK_READ_BYTES_MAX, PEEK_READS_MAX,
};
use crate::convert;
use crate::replica::Replica;
use crate::replica::payload_headers;
use crate::replica::payloads::{ReadPurpose, read_messages};
use crate::status;

/// A page of messages. Bodies that are not in memory are read back. Messages that were settled meanwhile are
/// left out.
///
/// # Errors
/// `QUEUE_GONE`; `UNAVAILABLE` when a body could not be read back.
pub(in crate::api) async fn peek(
    replica: &Replica,
    uid: QueueUid,
    request: &v1::PeekRequest,
) -> Result<v1::PeekResponse, Status> {
    let count = if request.max_messages == 0 { PEEK_MESSAGES_DEFAULT } else { request.max_messages };
    let count_max = count.min(PEEK_MESSAGES_MAX) as usize;
    if request.delayed {
        return peek_delayed(replica, uid, request, count_max).await;
    }
    let mut matcher = Matcher::new(&request.group, request.parked, request.selection.as_ref())?;
    matcher.newest_first = request.newest_first;
    // With conditions, more messages are scanned than may be returned.
    let scanned_max = if matcher.matches_all() { count_max } else { PEEK_MESSAGES_MAX as usize };
    // One read fills an answer with whole bodies. Cut ones leave room for further reads.
    let reads_max = if request.body_bytes_max.is_some() { PEEK_READS_MAX } else { 1 };
    let mut messages = Vec::new();
    let mut answer_bytes = 0;
    let mut next = Some(request.from_sequence);
    let mut looked_at = 0;
    let mut read_bytes = 0;
    for read in 0..reads_max {
        let Some(from) = next else { break };
        let matched = matcher.page(replica, uid, from, scanned_max - looked_at, true).await?;
        let now = replica.clock.now();
        let mut left_out = None;
        for (message, seen) in matched.messages {
            let peeked = cut_body(peeked_to_proto(seen, message, now), request.body_bytes_max);
            answer_bytes += peeked.encoded_len() as u64;
            let is_too_large = read > 0 && !messages.is_empty() && answer_bytes > PEEK_BYTES_MAX;
            if messages.len() == count_max || is_too_large {
                left_out = Some(peeked.sequence);
                break;
            }
            messages.push(peeked);
        }
        looked_at += matched.scanned.iter().take_while(|sequence| Some(**sequence) != left_out).count();
        read_bytes += matched.scanned_bytes;
        next = left_out.or(matched.next);
        let is_full = left_out.is_some() || messages.len() == count_max;
        if is_full || looked_at == scanned_max || read_bytes >= PEEK_READ_BYTES_MAX {
            break;
        }
        tokio::task::yield_now().await;
    }
    let next_sequence = next.unwrap_or(0);
    let looked_at = Some(looked_at as u64);
    Ok(v1::PeekResponse { messages, next_sequence, next_page_token: String::new(), looked_at })
}

/// Keeps at most `bytes_max` of the body.
fn cut_body(mut peeked: v1::PeekedMessage, bytes_max: Option<u32>) -> v1::PeekedMessage {
    let (Some(message), Some(bytes_max)) = (&mut peeked.message, bytes_max) else { return peeked };
    if message.body.len() > bytes_max as usize {
        message.body.truncate(bytes_max as usize);
        message.checksum = None;
    }
    // These are slices of what was read, and would keep all of that in memory.
    for part in [&mut message.body, &mut message.group].into_iter().chain(message.headers.values_mut()) {
        *part = Bytes::copy_from_slice(part);
    }
    peeked
}

/// A page of delayed messages, the next due first.
async fn peek_delayed(
    replica: &Replica,
    uid: QueueUid,
    request: &v1::PeekRequest,
    count_max: usize,
) -> Result<v1::PeekResponse, Status> {
    if request.selection.is_some() {
        return Err(status::invalid("selection", "cannot be combined with delayed messages"));
    }
    if request.newest_first {
        return Err(status::invalid("newest_first", "cannot be combined with delayed messages"));
    }
    let group = (!request.group.is_empty()).then_some(&request.group[..]);
    let query = PeekQuery { from: request.from_sequence, group, count_max, bytes_max: PEEK_BYTES_MAX };
    let after = parse_page_token(&request.page_token)?;
    let page =
        replica.group.read(|machine| machine.delayed_page(uid, after, &query)).ok_or_else(queue_gone)?;
    let next_page_token =
        page.next.map_or(String::new(), |(due_ms, sequence)| format!("{due_ms:x}-{sequence:x}"));
    let now = replica.clock.now();
    let wanted = page.messages.into_iter().map(|seen| (seen.sequence, seen.payload.clone(), seen)).collect();
    let found = read_messages(&replica.group, uid, wanted, ReadPurpose::Look).await?;
    let looked_at = Some(found.len() as u64);
    let cut = |(mut message, seen): (_, PeekedMessage)| {
        payload_headers::change(&mut message, seen.header_changes.as_deref());
        cut_body(peeked_to_proto(seen, message, now), request.body_bytes_max)
    };
    Ok(v1::PeekResponse {
        messages: found.into_iter().map(cut).collect(),
        next_sequence: 0,
        next_page_token,
        looked_at,
    })
}

/// Time of day and sequence of the position after which a page of delayed messages begins.
fn parse_page_token(token: &str) -> Result<(TimestampMs, Sequence), Status> {
    if token.is_empty() {
        return Ok((0, 0));
    }
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    let position =
        token.split_once('-').and_then(|(due_ms, sequence)| Some((number(due_ms)?, number(sequence)?)));
    position.ok_or_else(|| status::invalid("page_token", "is not from an earlier page"))
}

/// A page of a topic's log. Bodies that are not in memory are read back.
///
/// # Errors
/// `QUEUE_GONE`; `UNAVAILABLE` when a body could not be read back.
pub(in crate::api) async fn read_log(
    replica: &Replica,
    uid: QueueUid,
    request: &v1::ReadLogRequest,
) -> Result<v1::ReadLogResponse, Status> {
    let count = if request.max_messages == 0 { PEEK_MESSAGES_DEFAULT } else { request.max_messages };
    let query = PeekQuery {
        from: request.from_sequence,
        group: None,
        count_max: count.min(PEEK_MESSAGES_MAX) as usize,
        bytes_max: PEEK_BYTES_MAX,
    };
    let found = replica.group.read(|machine| {
        let (page, readable) = machine.log_page(uid, &query)?;
        // A reader that begins behind an open transaction must not be sent back to it.
        let from = query.from.min(machine.queue_info(uid)?.next_sequence);
        Some((page, readable.start, readable.end.max(from)))
    });
    let (page, first_sequence, end) = found.ok_or_else(queue_gone)?;
    let more = page.next.is_some();
    let wanted = page.messages.into_iter().map(|seen| (seen.sequence, seen.payload.clone(), seen)).collect();
    let found = read_messages(&replica.group, uid, wanted, ReadPurpose::Look).await?;
    let wall = replica.clock.wall_clock();
    let message = |(message, seen): (v1::Message, PeekedMessage)| v1::LogMessage {
        sequence: seen.sequence,
        enqueued_ms: wall.wall_ms(seen.enqueued_ms),
        message: Some(message),
    };
    Ok(v1::ReadLogResponse {
        messages: found.into_iter().map(message).collect(),
        next_sequence: page.next.unwrap_or(end),
        first_sequence,
        more,
    })
}

/// The error for a queue that was deleted after its name was looked up.
pub(in crate::api) fn queue_gone() -> Status {
    status::new(status::Reason::QueueGone, "the queue was deleted just now")
}

/// Converts machine times to times of day.
fn peeked_to_proto(
    seen: PeekedMessage,
    message: v1::Message,
    (now_ms, wall): (TimestampMs, WallClock),
) -> v1::PeekedMessage {
    let by_wall_clock = matches!(seen.state, MessageState::DelayedByWallClock { .. });
    let delivered_ms = match seen.state {
        MessageState::Leased { delivered_ms, .. } => wall.wall_ms(delivered_ms),
        _ => 0,
    };
    let (state, until_ms, token, holder) = match seen.state {
        MessageState::Ready => (v1::PeekedState::Ready, 0, 0, None),
        MessageState::Parked => (v1::PeekedState::Parked, 0, 0, None),
        MessageState::Leaving => (v1::PeekedState::Leaving, 0, 0, None),
        MessageState::Delayed { until_ms } => (v1::PeekedState::Delayed, until_ms, 0, None),
        MessageState::DelayedByWallClock { until_ms } => {
            (v1::PeekedState::Delayed, wall.machine_ms(until_ms), 0, None)
        }
        MessageState::Leased { token, holder, deadline_ms, .. } => {
            (v1::PeekedState::Leased, deadline_ms, token, holder.map(holder_to_proto))
        }
    };
    let expires_ms =
        seen.expires_ms.map(|time_ms| if by_wall_clock { wall.machine_ms(time_ms) } else { time_ms });
    // No timer expires a parked message.
    let timer_ms = expires_ms.filter(|_| state != v1::PeekedState::Parked);
    v1::PeekedMessage {
        expires_ms: expires_ms.map_or(0, |expires_ms| wall.wall_ms(expires_ms)),
        sequence: seen.sequence,
        enqueued_ms: wall.wall_ms(seen.enqueued_ms),
        state: state.into(),
        delivered_ms,
        attempts: seen.attempts,
        unproven_attempts: seen.unproven_attempts,
        parked_reason: seen.park_reason as i32,
        returned: seen.return_reason.map_or(0, |reason| reason as i32),
        until_ms: if until_ms == 0 { 0 } else { wall.wall_ms(until_ms) },
        left_ms: until_ms.saturating_sub(now_ms),
        token,
        holder,
        body_bytes: message.body.len() as u64,
        message: Some(message),
        past: seen.past_deliveries.into_iter().map(|past| past_delivery_to_proto(past, wall)).collect(),
        // An expired message that is not removed yet has 1 ms left: 0 means that it never expires.
        ttl_left_ms: timer_ms.map_or(0, |expires_ms| expires_ms.saturating_sub(now_ms).max(1)),
    }
}

fn past_delivery_to_proto(past: PastDelivery, wall: WallClock) -> v1::PastDelivery {
    let returned = past.reason;
    let delivered_ms = wall.wall_ms(past.delivered_ms);
    let ended_ms = wall.wall_ms(past.ended_ms);
    let holder = Some(holder_to_proto(Holder { consumer: past.consumer, name: past.name }));
    v1::PastDelivery { holder, delivered_ms, ended_ms, returned }
}

pub(super) fn holder_to_proto(holder: Holder) -> v1::Holder {
    v1::Holder { consumer_id: convert::id_bytes(holder.consumer), name: holder.name }
}
