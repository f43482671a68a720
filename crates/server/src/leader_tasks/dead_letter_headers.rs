//! The dead-letter headers, which record the queues that a message has left, and why. The leader of the queue
//! that it leaves adds them. This file also computes a transferred message's delay and expiry.
//!
//! A payload is an encoded `phalanx.v1.Message`. All other fields are copied byte for byte, so that fields of
//! a newer version are not lost.
//!
//! A separate field (`HopCount`) prevents endless loops. It counts the queues that the message has left
//! automatically, without a decision of an operator or a consumer. The headers cannot hold that count,
//! because they are informational and senders may write them. The API drops the field from clients' messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_state_machine::command::TransferTimes;
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::limits::{FORWARD_HOPS_MAX, HOPS_MAX, MessageLimits, OUTBOX_PREFIX};
use phalanx_state_machine::machine::{OutboxMessage, TransferInfo};
use phalanx_state_machine::parts::Part;
use phalanx_state_machine::reply::LeaveReason;
use phalanx_state_machine::wall_clock::WallClock;
use prost::Message as _;

use crate::replica::payload_headers;

/// Name of the queue that the message left last as a dead letter.
pub const QUEUE: &str = "phalanx-dead-letter-queue";
/// Why the message became a dead letter, such as rejected, max-deliveries, expired or overflow.
pub const REASON: &str = "phalanx-dead-letter-reason";
/// When the message became a dead letter, ms since the Unix epoch.
pub const TIME_MS: &str = "phalanx-dead-letter-time-ms";
/// Number of deliveries that the message had in that queue.
pub const ATTEMPTS: &str = "phalanx-dead-letter-attempts";
/// The last [`HOPS_MAX`] times that the message left a queue, the oldest first. Each line has the time,
/// reason, attempts and queue.
pub const HISTORY: &str = "phalanx-dead-letter-history";
/// Where the message was originally sent: the uid of its queue, its sequence there, and the time in ms since
/// the Unix epoch.
pub const ORIGIN: &str = "phalanx-dead-letter-origin";
/// The cause that the consumer gave when it rejected the message.
pub const CAUSE: &str = "phalanx-dead-letter-cause";
/// Name of the consumer that rejected the message, or had its last delivery.
pub const CONSUMER: &str = "phalanx-dead-letter-consumer";
/// When the message was first delivered since it was sent or moved, ms since the Unix epoch.
pub const FIRST_DELIVERY_MS: &str = "phalanx-dead-letter-first-delivery-ms";
/// All headers that are written here.
const HEADERS: [&str; 9] =
    [QUEUE, REASON, TIME_MS, ATTEMPTS, HISTORY, ORIGIN, CAUSE, CONSUMER, FIRST_DELIVERY_MS];

/// Tag of [`HopCount`], reserved in `phalanx.v1.Message`.
const HOP_COUNT_TAG: u32 = 1000;

/// A field of a payload that only servers write and read. It is part of the stored format.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct HopCount {
    /// Number of queues that the message has left automatically since the last decision about it: see
    /// [`is_decision`]. If it is absent, the dead-letter headers may have been written by a sender.
    #[prost(uint32, optional, tag = "1000")]
    count: Option<u32>,
}

/// The position of a message in the queue that it leaves.
#[derive(Clone, Copy, Debug)]
pub struct SourcePosition<'a> {
    /// Name of the queue.
    pub queue: &'a str,
    /// Uid of the queue.
    pub uid: QueueUid,
    /// Sequence of the message.
    pub sequence: Sequence,
}

impl<'a> SourcePosition<'a> {
    /// Builds the position. For a part it names the whole partitioned queue instead. A part is recognised by
    /// its name and by its sequences, which are higher than those of any ordinary queue.
    #[must_use]
    pub fn new(queue: &'a str, uid: QueueUid, sequence: Sequence) -> Self {
        match Part::parse(queue).filter(|part| sequence >= part.first_sequence()) {
            Some(part) => Self { queue: part.whole, uid: uid.saturating_sub(part.number.into()), sequence },
            None => Self { queue, uid, sequence },
        }
    }
}

/// The payload of a message that has left a queue, with its headers updated. Moved messages get headers only
/// if they were dead letters before, and messages that were only sent through the queue get none.
///
/// Returns `None` if the message has exceeded the hop limit: it has left [`HOPS_MAX`] queues automatically
/// since it was last rejected, moved or redriven.
#[must_use]
pub fn add_history(
    payload: Bytes,
    source: SourcePosition<'_>,
    info: &TransferInfo,
    limits: MessageLimits,
) -> Option<Bytes> {
    let payload = with_changed_headers(payload, info, limits);
    if info.reason == LeaveReason::Sent {
        return Some(payload);
    }
    if info.reason == LeaveReason::Forwarded {
        return count_forwarding(&payload, info);
    }
    let v1::Message { headers, body, .. } = v1::Message::decode(payload.clone()).unwrap_or_default();
    let previous_history =
        headers.get(HISTORY).and_then(|history| str::from_utf8(history).ok()).unwrap_or_default();
    let moved = info.reason == LeaveReason::Moved;
    if moved && previous_history.is_empty() {
        return Some(payload);
    }
    let counted = HopCount::decode(payload.clone()).ok().and_then(|hops| hops.count);
    let hops_before = counted.filter(|_| !info.redriven).unwrap_or(0);
    let hops = if is_decision(info.reason) { 0 } else { hops_before + 1 };
    if hops as usize > HOPS_MAX {
        return None;
    }
    let reason = info.reason.text();
    let attempts = info.attempts;
    let line = format!("{} {reason} {attempts} {}", info.left_ms, source.queue);
    let lines: Vec<&str> = previous_history.lines().chain([line.as_str()]).collect();
    let mut own = vec![(HISTORY, Bytes::from(lines[lines.len().saturating_sub(HOPS_MAX)..].join("\n")))];
    let details = v1::RejectDetails::decode(info.reject_details.clone()).unwrap_or_default();
    let origin = headers.get(ORIGIN).filter(|_| counted.is_some()).cloned();
    if moved {
        // A moved message keeps the reason of its last dead-lettering.
        let kept = [QUEUE, REASON, TIME_MS, ATTEMPTS, CAUSE, CONSUMER];
        own.extend(kept.into_iter().filter_map(|name| Some((name, headers.get(name)?.clone()))));
        own.extend(origin.map(|origin| (ORIGIN, origin)));
    } else {
        let here = || format!("{} {} {}", source.uid, source.sequence, info.enqueued_ms).into();
        own.extend([
            (QUEUE, Bytes::from(source.queue.to_owned())),
            (REASON, Bytes::from(reason)),
            (TIME_MS, Bytes::from(info.left_ms.to_string())),
            (ATTEMPTS, Bytes::from(attempts.to_string())),
            (ORIGIN, origin.unwrap_or_else(here)),
        ]);
        let earlier = headers.get(FIRST_DELIVERY_MS).filter(|_| counted.is_some()).cloned();
        let first_delivery = earlier.or_else(|| Some(info.first_delivered_ms?.to_string().into()));
        own.extend(first_delivery.map(|time| (FIRST_DELIVERY_MS, time)));
        own.extend((!details.cause.is_empty()).then(|| (CAUSE, Bytes::from(details.cause))));
        own.extend((!info.last_holder.is_empty()).then(|| (CONSUMER, Bytes::from(info.last_holder.clone()))));
    }
    // A retry loop that adds other headers each time must not grow the message beyond what a queue takes.
    let has_room = (payload.len() - body.len()) as u64 <= limits.overhead_bytes;
    let of_reject = if has_room { details.headers } else { BTreeMap::new() };
    let mut payload_with_history = without_own_fields(&payload, &of_reject);
    let headers = own.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(of_reject).collect();
    v1::Message { headers, ..v1::Message::default() }.encode_raw(&mut payload_with_history);
    HopCount { count: Some(hops) }.encode_raw(&mut payload_with_history);
    Some(Bytes::from(payload_with_history))
}

/// The payload of a message that a transaction sends in place of a move.
#[must_use]
pub fn mark_moved(payload: &Bytes) -> Bytes {
    let mut marked = payload.to_vec();
    HopCount { count: Some(0) }.encode_raw(&mut marked);
    marked.into()
}

/// Whether a payload was marked by [`mark_moved`]. All other messages in an outbox are as clients sent them,
/// and so have no hop count.
#[must_use]
pub fn is_marked_moved(queue: &str, payload: &Bytes) -> bool {
    queue.starts_with(OUTBOX_PREFIX)
        && HopCount::decode(payload.clone()).is_ok_and(|hops| hops.count.is_some())
}

/// Increments the hop count of a forwarded message, which gets no headers. Returns `None` if it has exceeded
/// [`FORWARD_HOPS_MAX`].
fn count_forwarding(payload: &Bytes, info: &TransferInfo) -> Option<Bytes> {
    let counted = HopCount::decode(payload.clone()).ok().and_then(|hops| hops.count);
    let hops = counted.filter(|_| !info.redriven).unwrap_or(0) + 1;
    if hops as usize > FORWARD_HOPS_MAX {
        return None;
    }
    // These two headers are trusted once a message has a hop count, so remove any that a sender wrote.
    let is_untrusted = |name: &str| counted.is_none() && [ORIGIN, FIRST_DELIVERY_MS].contains(&name);
    let mut forwarded = without_count(payload, &is_untrusted);
    HopCount { count: Some(hops) }.encode_raw(&mut forwarded);
    Some(forwarded.into())
}

/// Whether a consumer or an administrator made the message leave. Such a step cannot be part of an automatic
/// loop.
fn is_decision(reason: LeaveReason) -> bool {
    match reason {
        LeaveReason::Moved | LeaveReason::Rejected => true,
        LeaveReason::MaxDeliveries
        | LeaveReason::Expired
        | LeaveReason::Overflow
        | LeaveReason::Sent
        | LeaveReason::Forwarded
        | LeaveReason::NotForwarded
        | LeaveReason::FilterFailed
        | LeaveReason::NoGroup
        | LeaveReason::NoTarget
        | LeaveReason::Unspecified => false,
    }
}

/// The payload without the fields that were added here before or are `replaced`, so that it does not grow.
fn without_own_fields(payload: &Bytes, replaced: &BTreeMap<String, Bytes>) -> Vec<u8> {
    without_count(payload, &|name| HEADERS.contains(&name) || replaced.contains_key(name))
}

/// The payload without its [`HopCount`] and some of its headers.
fn without_count(payload: &Bytes, drops_header: &dyn Fn(&str) -> bool) -> Vec<u8> {
    payload_headers::without(payload, Some(HOP_COUNT_TAG), drops_header, OWN_FIELDS_BYTES)
}

/// The payload with the headers that consumers have changed. A retry loop that adds other headers each time
/// must not grow the message beyond what a queue takes, so changes that would are left out.
fn with_changed_headers(payload: Bytes, info: &TransferInfo, limits: MessageLimits) -> Bytes {
    let Some(changes) = &info.header_changes else { return payload };
    let changed = payload_headers::changed(&payload, changes);
    let body_bytes = v1::Message::decode(changed.clone()).map_or(0, |message| message.body.len());
    if (changed.len() - body_bytes) as u64 <= limits.overhead_bytes { changed } else { payload }
}

/// Usual size of the added fields, bytes.
const OWN_FIELDS_BYTES: usize = 512;

/// When a message is delivered and when it expires at its target, ms; 0: as the target's settings say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryTimes {
    /// The earliest time of delivery.
    pub deliver_at_ms: u64,
    /// The time of expiry.
    pub expires_ms: u64,
    /// The clock of both times.
    pub clock: TransferTimes,
}

impl DeliveryTimes {
    /// The times of a message that a binding carries. Times for another shard are given as times of day,
    /// since each shard has its own machine time.
    #[must_use]
    pub fn of_binding(message: &OutboxMessage, wall: WallClock) -> Self {
        let OutboxMessage { deliver_at_ms, expires_ms, by_wall_clock, .. } = *message;
        if by_wall_clock || !wall.is_known() {
            let clock = if by_wall_clock { TransferTimes::TimeOfDay } else { TransferTimes::Machine };
            return Self { deliver_at_ms, expires_ms, clock };
        }
        let to_time_of_day = |time_ms| if time_ms == 0 { 0 } else { wall.wall_ms(time_ms) };
        let deliver_at_ms = to_time_of_day(deliver_at_ms);
        let expires_ms = to_time_of_day(expires_ms);
        Self { deliver_at_ms, expires_ms, clock: TransferTimes::Spans }
    }

    /// The times of a forwarded message. Its delay is over, and its own time to live keeps running, unless it
    /// is a dead letter.
    #[must_use]
    pub fn of_forwarded(payload: &Bytes, info: &TransferInfo, wall: WallClock) -> Self {
        let v1::Message { ttl_ms, headers, .. } = v1::Message::decode(payload.clone()).unwrap_or_default();
        let clock = if wall.is_known() { TransferTimes::Spans } else { TransferTimes::Machine };
        if ttl_ms == 0 || headers.contains_key(REASON) {
            return Self { deliver_at_ms: 0, expires_ms: 0, clock };
        }
        let (_, expires_ms, _) = times(payload, wall.wall_ms(info.enqueued_ms), 0);
        // Only the first queue of a chain has waited for the delay.
        let expires_ms = expires_ms.min(wall.wall_ms(info.left_ms).saturating_add(ttl_ms));
        Self { deliver_at_ms: 0, expires_ms, clock }
    }

    /// The times of a message that was sent through an outbox at `left_ms`, machine time. They are those that
    /// it would have if it had been sent to the target directly. `target_delay_ms` is the target's delay for
    /// messages without one of their own.
    #[must_use]
    pub fn of_sent(payload: &Bytes, left_ms: u64, target_delay_ms: u64, wall: WallClock) -> Self {
        let (deliver_at_ms, expires_ms, names_date) = times(payload, wall.wall_ms(left_ms), target_delay_ms);
        let clock = match (wall.is_known(), names_date) {
            (false, _) => TransferTimes::Machine,
            (true, false) => TransferTimes::Spans,
            (true, true) => TransferTimes::TimeOfDay,
        };
        Self { deliver_at_ms, expires_ms, clock }
    }
}

/// Time of delivery, time of expiry, and whether the first is a time of day that the sender gave.
fn times(payload: &Bytes, left_ms: u64, target_delay_ms: u64) -> (u64, u64, bool) {
    let v1::Message { delay_ms, deliver_at_ms, ttl_ms, .. } =
        v1::Message::decode(payload.clone()).unwrap_or_default();
    let has_delivery_time = delay_ms.is_some() || deliver_at_ms != 0;
    let waits_ms = delay_ms.unwrap_or(if has_delivery_time { 0 } else { target_delay_ms });
    let delayed_ms = left_ms.saturating_add(waits_ms);
    let offered_ms = delayed_ms.max(deliver_at_ms);
    let expires_ms = if ttl_ms == 0 { 0 } else { offered_ms.saturating_add(ttl_ms) };
    (if has_delivery_time { offered_ms } else { 0 }, expires_ms, deliver_at_ms > delayed_ms)
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::limits::DEAD_LETTER_HEADERS_BYTES_MAX;

    use super::*;

    const LIMITS: MessageLimits = MessageLimits::at(0);

    fn mark(reason: LeaveReason, left_ms: u64) -> TransferInfo {
        TransferInfo {
            reason,
            left_ms,
            attempts: 3,
            redriven: false,
            enqueued_ms: 2,
            reject_details: Bytes::new(),
            last_holder: String::new(),
            first_delivered_ms: None,
            header_changes: None,
        }
    }

    /// The uid of a queue is the length of its name here.
    fn add_history(payload: Bytes, queue: &str, info: TransferInfo) -> Option<Bytes> {
        super::add_history(
            payload,
            SourcePosition { queue, uid: queue.len() as u64, sequence: 9 },
            &info,
            LIMITS,
        )
    }

    fn header(payload: &Bytes, name: &str) -> String {
        let message = v1::Message::decode(payload.clone()).unwrap();
        String::from_utf8(message.headers.get(name).cloned().unwrap_or_default().into()).unwrap()
    }

    fn message() -> Bytes {
        let headers = [("kind".to_owned(), Bytes::from_static(b"order"))].into();
        let message = v1::Message { body: Bytes::from_static(b"body"), headers, ..v1::Message::default() };
        message.encode_to_vec().into()
    }

    #[test]
    fn a_dead_letter_says_where_it_died_and_keeps_its_history_and_all_else() {
        let once = add_history(message(), "orders", mark(LeaveReason::Rejected, 5)).unwrap();
        let twice = add_history(once, "failed orders", mark(LeaveReason::Expired, 7)).unwrap();
        let found = [QUEUE, REASON, TIME_MS, ATTEMPTS, "kind"].map(|name| header(&twice, name));
        assert_eq!(found, ["failed orders", "expired", "7", "3", "order"]);
        assert_eq!(header(&twice, HISTORY), "5 rejected 3 orders\n7 expired 3 failed orders");
        assert_eq!(v1::Message::decode(twice).unwrap().body, "body");
    }

    #[test]
    fn the_origin_is_the_queue_that_the_message_was_last_sent_to() {
        let reject = |payload, queue| add_history(payload, queue, mark(LeaveReason::Rejected, 5)).unwrap();
        let twice = reject(reject(message(), "a"), "bb");
        assert_eq!(header(&twice, ORIGIN), "1 9 2");
        let sent_again = v1::Message::decode(twice.clone()).unwrap().encode_to_vec();
        assert_eq!(header(&reject(sent_again.into(), "ccc"), ORIGIN), "3 9 2");
        let moved = add_history(twice, "ccc", mark(LeaveReason::Moved, 6)).unwrap();
        assert_eq!(header(&reject(moved, "dddd"), ORIGIN), "1 9 2");
    }

    #[test]
    fn the_headers_of_rejects_replace_earlier_ones_and_cannot_grow_a_message_for_ever() {
        let reject = |payload, name: String| {
            let details =
                v1::RejectDetails { cause: name.clone(), headers: [(name, vec![b'x'; 4_000].into())].into() };
            let info = TransferInfo {
                reject_details: details.encode_to_vec().into(),
                ..mark(LeaveReason::Rejected, 5)
            };
            add_history(payload, "work", info).unwrap()
        };
        let same = (0..3).fold(message(), |payload, _| reject(payload, "kind".into()));
        assert_eq!((header(&same, "kind").len(), same.len() / 4_000), (4_000, 1));
        let different = (0..100).fold(message(), |payload, round| reject(payload, round.to_string()));
        assert!((different.len() as u64) < LIMITS.overhead_bytes + DEAD_LETTER_HEADERS_BYTES_MAX);
        assert_eq!(header(&different, CAUSE), "99");
        let expired = add_history(same, "wait", mark(LeaveReason::Expired, 7)).unwrap();
        assert_eq!(header(&expired, CAUSE), "", "the cause belongs to the last reason");
    }

    /// A message that has left `steps` queues by itself.
    fn moved_by_itself(steps: usize) -> Bytes {
        let long = "q".repeat(255);
        (0..steps as u64).fold(message(), |payload, hop| {
            add_history(payload, &long, mark(LeaveReason::Expired, 1_766_000_000_000 + hop)).unwrap()
        })
    }

    #[test]
    fn what_goes_round_by_itself_comes_to_rest_unless_somebody_decides_about_it() {
        let payload = moved_by_itself(HOPS_MAX);
        for reason in [LeaveReason::Expired, LeaveReason::Overflow, LeaveReason::MaxDeliveries] {
            assert_eq!(add_history(payload.clone(), "a", mark(reason, 99)), None);
        }
        let redriven = TransferInfo { redriven: true, ..mark(LeaveReason::Expired, 99) };
        for decision in [mark(LeaveReason::Moved, 99), mark(LeaveReason::Rejected, 99), redriven.clone()] {
            let mut again = add_history(payload.clone(), "a", decision.clone()).unwrap();
            for _ in 1..HOPS_MAX {
                again = add_history(again, "a", mark(LeaveReason::Expired, 100)).unwrap();
            }
            let steps = usize::from(decision != redriven);
            assert_eq!(add_history(again, "a", mark(LeaveReason::Expired, 100)).is_some(), steps == 1);
        }
        let moved = add_history(payload, "a", mark(LeaveReason::Moved, 99)).unwrap();
        assert_eq!(header(&moved, QUEUE), "q".repeat(255), "it still says where it died");
    }

    #[test]
    fn a_retry_loop_has_no_end_and_its_message_does_not_grow() {
        let mut payload = message();
        let mut longest = 0;
        for round in 0..1_000 {
            payload = add_history(payload, "work", mark(LeaveReason::Rejected, round)).unwrap();
            payload = add_history(payload, "wait", mark(LeaveReason::Expired, round)).unwrap();
            longest = longest.max(payload.len() - message().len());
        }
        assert!(longest < 1_000, "{longest} bytes");
        assert!(((moved_by_itself(HOPS_MAX).len() - message().len()) as u64) < DEAD_LETTER_HEADERS_BYTES_MAX);
        assert_eq!(v1::Message::decode(payload).unwrap().body, "body");
    }

    #[test]
    fn what_a_sender_writes_into_these_headers_is_text_and_neither_sets_nor_lifts_the_limit() {
        let written = ["1 expired 1 a\n"; HOPS_MAX].concat();
        let forged = |history: &str| {
            let headers = [(HISTORY.to_owned(), Bytes::from(history.to_owned()))].into();
            Bytes::from(v1::Message { headers, ..v1::Message::default() }.encode_to_vec())
        };
        let payload = add_history(forged(&written), "work", mark(LeaveReason::Expired, 7)).unwrap();
        assert!(header(&payload, HISTORY).ends_with("1 expired 1 a\n7 expired 3 work"));
        let mut payload = forged("1 moved 0 a");
        for _ in 0..HOPS_MAX {
            payload = add_history(payload, "work", mark(LeaveReason::Expired, 7)).unwrap();
        }
        assert_eq!(add_history(payload, "work", mark(LeaveReason::Expired, 7)), None);
    }

    #[test]
    fn a_field_of_a_newer_version_goes_on_with_the_message() {
        // Field 999, a varint.
        let more = [0xb8, 0x3e, 5];
        let newer = Bytes::from([&message()[..], &more].concat());
        let payload = add_history(newer, "work", mark(LeaveReason::Expired, 7)).unwrap();
        let twice = add_history(payload, "work", mark(LeaveReason::Expired, 7)).unwrap();
        assert!(twice.windows(3).any(|bytes| bytes == more));
    }

    #[test]
    fn what_is_sent_on_keeps_its_own_times_and_says_nothing_of_its_way() {
        assert_eq!(add_history(message(), "outbox", mark(LeaveReason::Sent, 5)), Some(message()));
        let of = |delay_ms, deliver_at_ms, ttl_ms| {
            let message = v1::Message { delay_ms, deliver_at_ms, ttl_ms, ..v1::Message::default() };
            times(&message.encode_to_vec().into(), 100, 50)
        };
        assert_eq!(
            [of(None, 0, 0), of(Some(0), 0, 0)],
            [(0, 0, false), (100, 0, false)],
            "0: at once, whatever the target says"
        );
        assert_eq!(
            [of(Some(7), 0, 3), of(Some(7), 200, 3), of(None, 0, 3)],
            [(107, 110, false), (200, 203, true), (0, 153, false)]
        );
    }

    #[test]
    fn a_message_that_was_never_a_dead_letter_is_moved_as_it_is() {
        assert_eq!(add_history(message(), "orders", mark(LeaveReason::Moved, 5)), Some(message()));
    }
}
