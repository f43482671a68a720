//! The outbound half of a consumer's stream: reads the bodies of its deliveries, and puts its events into the
//! frame buffer.
//!
//! Bodies in memory are ready immediately. If they are on disk, or the response must wait for memory, the
//! read becomes a future that the event loop polls, so that settles continue meanwhile.

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use phalanx_proto::v1;
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{Delivery, ReturnReason};
use tonic::Status;

use super::AttachedStream;
use crate::api::messages::consume::frame_buffer::delivery_bytes;
use crate::api::messages::consume::session::SessionEnd;
use crate::api::messages::damaged_bodies::Recipient;
use crate::api::messages::deliveries_to_proto;
use crate::net::listener::response_budget::ResponseMemory;
use crate::replica::dispatch::StreamEvent;
use crate::routing::router::LocalQueue;

/// Maximum bytes of bodies that are reserved and read together, unless a single one is larger. A consumer
/// that does not read must not have its whole window in memory.
const READ_BACK_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Events whose bodies have been read, so that they can be written.
pub(super) struct ReadyEvents {
    deliveries: Vec<v1::Delivery>,
    ended: Vec<(Token, ReturnReason)>,
    /// Number of deliveries that were skipped, because their bodies were gone or damaged.
    skipped_count: u64,
    is_drained: bool,
}

impl AttachedStream<'_> {
    /// Reads the bodies of the first pending events, up to [`READ_BACK_BYTES_MAX`]. If that cannot complete
    /// immediately, it continues in `reading_back`, and the later events wait for it.
    pub(super) fn prepare_events(&mut self) {
        let body_bytes = |event: &StreamEvent| match event {
            StreamEvent::Deliver(delivery) => delivery.payload.len(),
            StreamEvent::LeaseEnded { .. } | StreamEvent::Drained => 0,
        };
        let local = self.local;
        let mut bytes = 0;
        let is_too_much = |event: &StreamEvent| {
            let before = bytes;
            bytes += body_bytes(event);
            before > 0 && bytes > READ_BACK_BYTES_MAX
        };
        let fits = self.pending_events.iter().position(is_too_much).unwrap_or(self.pending_events.len());
        let later = self.pending_events.split_off(fits);
        let now = std::mem::replace(&mut self.pending_events, later);
        let bytes = now.iter().map(body_bytes).sum::<u64>() as usize;
        let read = read_bodies(local, self.attach_request.consumer, now);
        let mut run = read_within(self.memory, bytes, read).boxed();
        // Poll once: in the usual case all bodies are in memory, and the events need no trip through the
        // loop.
        match run.as_mut().now_or_never() {
            Some(ready) => self.buffer_events(ready),
            None => self.reading_back = Some(run),
        }
    }

    /// Moves read events to the frame buffer, and updates the grant (the memory that a gateway has reserved
    /// for deliveries), the credit and the in-flight estimate. A failed read ends the stream.
    pub(super) fn buffer_events(&mut self, ready: Result<ReadyEvents, Status>) {
        match ready {
            // An earlier read failed. No later delivery may follow, because the consumer treats its last
            // token as proof that it has all earlier ones.
            Ok(_) if self.has_gap => {}
            Ok(run) => {
                // Replies to pending commands may be about to arrive. The event loop then yields once, so
                // that they can share a frame with these events.
                self.may_get_outcomes = !self.pipeline.is_empty();
                self.grants.iter_mut().for_each(|grants| grants.spend(&run.deliveries));
                self.in_flight.delivered(&run.deliveries);
                self.in_flight.ended(run.ended.len());
                self.frame_buffer.deliver(run.deliveries);
                run.ended.into_iter().for_each(|(token, reason)| self.frame_buffer.ended(token, reason));
                self.record_skipped(run.skipped_count);
                if run.is_drained {
                    self.credit.drained();
                    self.frame_buffer.drained();
                }
            }
            Err(error) => {
                self.has_gap = true;
                self.end = Some(SessionEnd::Failed(error));
            }
        }
    }
}

/// Waits for the events that are being read back; forever if there are none. Cancel safe.
pub(super) async fn wait_read_back(
    run: &mut Option<BoxFuture<'_, Result<ReadyEvents, Status>>>,
) -> Result<ReadyEvents, Status> {
    match run {
        Some(run) => run.await,
        None => std::future::pending().await,
    }
}

/// Reserves `bytes` of response memory, and then runs `read`.
async fn read_within(
    memory: Option<&ResponseMemory>,
    bytes: usize,
    read: impl Future<Output = Result<ReadyEvents, Status>>,
) -> Result<ReadyEvents, Status> {
    OptionFuture::from(memory.map(|memory| memory.reserve(bytes))).await;
    let ready = read.await?;
    // Some bodies were gone or have shrunk, so the frames would never use up the reservation.
    if let Some(memory) = memory
        && ready.deliveries.iter().map(delivery_bytes).sum::<usize>() < bytes
    {
        memory.clear();
    }
    Ok(ready)
}

/// Reads the bodies of events, in order. Ended leases are placed after all deliveries, which is safe because
/// a lease is always delivered before it ends.
pub(super) async fn read_bodies(
    local: &LocalQueue,
    consumer: Id128,
    events: Vec<StreamEvent>,
) -> Result<ReadyEvents, Status> {
    let mut deliveries: Vec<Delivery> = Vec::with_capacity(events.len());
    let mut ended = Vec::new();
    let mut is_drained = false;
    for event in events {
        match event {
            StreamEvent::Deliver(delivery) => deliveries.push(delivery),
            StreamEvent::LeaseEnded { token, reason } => ended.push((token, reason)),
            StreamEvent::Drained => is_drained = true,
        }
    }
    let leased_count = deliveries.len();
    let deliveries = deliveries_to_proto(local, Recipient::Stream(consumer), deliveries).await?;
    let skipped_count = (leased_count - deliveries.len()) as u64;
    Ok(ReadyEvents { deliveries, ended, skipped_count, is_drained })
}
