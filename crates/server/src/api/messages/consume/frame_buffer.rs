//! The output buffer of a consumer's stream: collects deliveries, settle outcomes and ended leases, and packs
//! them into response frames.
//!
//! The buffer is bounded by its user, which stops adding while `takes_events` or `takes_outcomes` is false.
//! So a client that reads slowly causes back-pressure instead of growing memory.

use std::collections::VecDeque;

use phalanx_proto::v1;
use phalanx_state_machine::ids::{TimestampMs, Token};
use phalanx_state_machine::reply::ReturnReason;
use phalanx_state_machine::wall_clock::WallClock;

use crate::api::messages::limits::{FRAME_BYTES_MAX, FRAME_DELIVERIES_MAX};

/// Number of buffered settle outcomes at which the stream stops reading further settles.
const OUTCOMES_MAX: usize = 16_384;

/// Deliveries, settle outcomes and ended leases that are not written yet.
#[derive(Default)]
pub(super) struct FrameBuffer {
    /// The confirmation of the attach, which goes into the first frame.
    attached: Option<v1::ConsumerAttached>,
    deliveries: VecDeque<v1::Delivery>,
    delivery_bytes: usize,
    settled: Vec<v1::SettleOutcome>,
    ended: Vec<v1::LeaseEnded>,
    /// Whether the end of a drain has yet to be reported.
    is_drained: bool,
}

impl FrameBuffer {
    pub(super) fn is_empty(&self) -> bool {
        self.attached.is_none()
            && self.deliveries.is_empty()
            && self.settled.is_empty()
            && self.ended.is_empty()
            && !self.is_drained
    }

    /// Whether more events may be added.
    pub(super) fn takes_events(&self) -> bool {
        self.deliveries.len() + self.ended.len() < FRAME_DELIVERIES_MAX
            && self.delivery_bytes < FRAME_BYTES_MAX
    }

    /// Whether more settle outcomes may be added.
    pub(super) fn takes_outcomes(&self) -> bool {
        self.settled.len() < OUTCOMES_MAX
    }

    pub(super) fn attached(&mut self, attached: v1::ConsumerAttached) {
        self.attached = Some(attached);
    }

    pub(super) fn deliver(&mut self, deliveries: Vec<v1::Delivery>) {
        self.delivery_bytes += deliveries.iter().map(delivery_bytes).sum::<usize>();
        self.deliveries.extend(deliveries);
    }

    pub(super) fn ended(&mut self, token: Token, reason: ReturnReason) {
        self.ended.push(v1::LeaseEnded { token, reason: reason as i32 });
    }

    pub(super) fn drained(&mut self) {
        self.is_drained = true;
    }

    pub(super) fn settled(&mut self, outcomes: Vec<v1::SettleOutcome>) {
        self.settled.extend(outcomes);
    }

    /// Builds the next frame. Ended leases and the end of a drain are held back until all buffered deliveries
    /// are sent, so that they never overtake a delivery.
    pub(super) fn next_frame(&mut self, (now_ms, wall): (TimestampMs, WallClock)) -> v1::ConsumeResponse {
        let mut deliveries = Vec::with_capacity(self.deliveries.len().min(FRAME_DELIVERIES_MAX));
        let mut bytes = 0;
        while let Some(front) = self.deliveries.front()
            && deliveries.len() < FRAME_DELIVERIES_MAX
        {
            let message_bytes = delivery_bytes(front);
            if !deliveries.is_empty() && bytes + message_bytes > FRAME_BYTES_MAX {
                break;
            }
            bytes += message_bytes;
            let mut delivery = self.deliveries.pop_front().expect("the front was just looked at");
            // Convert the deadline only now, so that the time spent in this buffer is taken off the remaining
            // lease.
            delivery.lease_left_ms = delivery.deadline_ms.saturating_sub(now_ms);
            delivery.deadline_ms = wall.wall_ms(delivery.deadline_ms);
            deliveries.push(delivery);
        }
        self.delivery_bytes -= bytes;
        let ended = if self.deliveries.is_empty() { std::mem::take(&mut self.ended) } else { Vec::new() };
        v1::ConsumeResponse {
            attached: self.attached.take(),
            deliveries,
            settled: std::mem::take(&mut self.settled),
            ended,
            drained: self.deliveries.is_empty() && std::mem::take(&mut self.is_drained),
            ..v1::ConsumeResponse::default()
        }
    }
}

/// The bytes that a delivery counts for in a frame.
pub(super) fn delivery_bytes(delivery: &v1::Delivery) -> usize {
    delivery.message.as_ref().map_or(0, bytes::Bytes::len) + delivery.group_state.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(token: u64, bytes: usize) -> v1::Delivery {
        v1::Delivery {
            token,
            deadline_ms: 100,
            message: Some(vec![0; bytes].into()),
            ..v1::Delivery::default()
        }
    }

    fn at(now_ms: u64) -> (u64, WallClock) {
        (now_ms, WallClock::default())
    }

    #[test]
    fn frames_are_bounded_and_keep_the_order() {
        let mut buffer = FrameBuffer::default();
        buffer.deliver(vec![delivery(1, FRAME_BYTES_MAX + 1), delivery(2, 10), delivery(3, FRAME_BYTES_MAX)]);
        buffer.ended(1, ReturnReason::Expired);
        let tokens =
            |frame: &v1::ConsumeResponse| frame.deliveries.iter().map(|one| one.token).collect::<Vec<_>>();
        assert!(!buffer.takes_events(), "no further body is read while a frame is full");
        let first = buffer.next_frame(at(40));
        assert_eq!(tokens(&first), [1], "one delivery is always allowed");
        assert_eq!(first.deliveries[0].lease_left_ms, 60);
        assert!(first.ended.is_empty());
        assert_eq!(tokens(&buffer.next_frame(at(200))), [2]);
        let last = buffer.next_frame(at(200));
        assert_eq!((tokens(&last), last.ended.len()), (vec![3], 1));
        assert_eq!(last.deliveries[0].lease_left_ms, 0);
        assert!(buffer.is_empty() && buffer.takes_events());
    }

    #[test]
    fn attached_goes_before_any_delivery() {
        let mut buffer = FrameBuffer::default();
        buffer.attached(v1::ConsumerAttached {
            lost: vec![7],
            lease_ms: 30,
            strict: true,
            ..Default::default()
        });
        buffer.deliver(vec![delivery(1, 1)]);
        let frame = buffer.next_frame(at(0));
        let attached = frame.attached.unwrap();
        assert_eq!((attached.lost, attached.lease_ms, attached.strict), (vec![7], 30, true));
        assert!(buffer.is_empty());
    }
}
