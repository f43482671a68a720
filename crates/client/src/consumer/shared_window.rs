//! One window that a consumer's streams to all parts of a partitioned queue share.
//!
//! The streams have no standing credit. A stream whose part has messages queues for room in the window, and
//! then pulls that many messages at once. So no part starves, and a busy consumer does not prefetch messages
//! that another consumer could process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::v1;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::worker::ConsumerWorker;
use crate::parts::Pace;

/// How long an unresponsive part may keep its reserved room from the other parts.
pub(super) const PULL_WAIT: Duration = Duration::from_millis(500);
/// How long a stream waits for a larger share of the window before it settles for less. Small pulls are
/// expensive, because each is a log entry.
const GATHER_WAIT: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct SharedWindow {
    usage: Mutex<Usage>,
    /// A fair lock, which serves the streams in the order in which they asked for room.
    reserve_lock: tokio::sync::Mutex<()>,
    changed: Notify,
}

#[derive(Default)]
struct Usage {
    window: v1::Window,
    messages: u32,
    bytes: u64,
}

/// A share of the window, for one delivery or for one pull. Dropping it frees the share.
pub(super) struct Room {
    window: Arc<SharedWindow>,
    messages: u32,
    bytes: u64,
    is_freed: AtomicBool,
}

/// The numbers of deliveries and completed drains on one stream.
#[derive(Clone, Copy, Default)]
pub(super) struct StreamProgress {
    deliveries: u64,
    drains: u64,
}

impl StreamProgress {
    pub(super) fn after(self, frame: &v1::ConsumeResponse) -> Self {
        Self {
            deliveries: self.deliveries + frame.deliveries.len() as u64,
            drains: self.drains + u64::from(frame.drained),
        }
    }
}

impl SharedWindow {
    pub(super) fn set(&self, window: v1::Window) {
        self.usage.lock().window = window;
        self.changed.notify_one();
    }

    pub(super) fn occupy(self: &Arc<Self>, messages: u32, bytes: u64) -> Room {
        let mut usage = self.usage.lock();
        usage.messages += messages;
        usage.bytes += bytes;
        Room { window: Arc::clone(self), messages, bytes, is_freed: AtomicBool::new(false) }
    }

    /// Waits until it can reserve room for 1 to `wanted` messages.
    ///
    /// A stream takes at most half of the window, so that the application has work while the next pull is in
    /// progress. But a stream has only one pull at a time, so if it `is_bottleneck`, that limit would halve
    /// the throughput, and it may take the whole window.
    async fn reserve(self: &Arc<Self>, wanted: u32, is_bottleneck: bool) -> Room {
        let _guard = self.reserve_lock.lock().await;
        let mut gather_until = None;
        loop {
            let (size, free) = self.size_and_free();
            if free == 0 {
                self.changed.notified().await;
                continue;
            }
            let until = *gather_until.get_or_insert_with(|| Instant::now() + GATHER_WAIT);
            let enough = if is_bottleneck { size } else { size / 4 };
            let most = if is_bottleneck { size } else { size.div_ceil(2) };
            if free >= wanted.min(enough) || Instant::now() >= until {
                return self.occupy(free.min(wanted).min(most), 0);
            }
            let _ = timeout_at(until, self.changed.notified()).await;
        }
    }

    /// Whether one stream is the bottleneck: the application was idle when its `got` deliveries arrived, and
    /// no other stream wants room.
    fn waited_only_for(&self, got: u32) -> bool {
        self.usage.lock().messages <= got && self.reserve_lock.try_lock().is_ok()
    }

    fn size_and_free(&self) -> (u32, u32) {
        let Usage { window, messages, bytes } = *self.usage.lock();
        (window.messages, if bytes < window.bytes { window.messages.saturating_sub(messages) } else { 0 })
    }

    /// Pulls the deliveries of one stream in a loop. Returns only if its node stops responding.
    pub(super) async fn pull(
        self: &Arc<Self>,
        worker: &ConsumerWorker,
        frames: mpsc::Sender<v1::ConsumeRequest>,
        mut progress: watch::Receiver<StreamProgress>,
    ) {
        let mut pace = Pace::default();
        let mut has_more = false;
        let mut is_bottleneck = false;
        loop {
            if !has_more {
                pace = Arc::clone(&worker.shared)
                    .wait_for_messages(worker.queue.clone(), worker.consumer_id, pace)
                    .await;
            }
            let room = self.reserve(pace.wanted, is_bottleneck).await;
            let before = *progress.borrow();
            let credit =
                Some(v1::Credit { until: before.deliveries + u64::from(room.messages), drain: true });
            {
                let mut drained = std::pin::pin!(async {
                    // Both steps fail if the call has ended. The response stream then carries the error.
                    let _ = frames.send(v1::ConsumeRequest { credit, ..v1::ConsumeRequest::default() }).await;
                    let _ = progress.wait_for(|now| now.drains > before.drains).await;
                });
                let is_late = timeout(PULL_WAIT, &mut drained).await.is_err();
                room.free();
                if is_late && timeout(worker.shared.stall_timeout(), drained).await.is_err() {
                    return;
                }
            }
            let got = (progress.borrow().deliveries - before.deliveries) as u32;
            has_more = pace.record_pull(room.messages, got);
            is_bottleneck = has_more && self.waited_only_for(got);
        }
    }
}

impl Room {
    pub(super) fn free(&self) {
        if !self.is_freed.swap(true, Ordering::Relaxed) {
            let mut usage = self.window.usage.lock();
            usage.messages -= self.messages;
            usage.bytes -= self.bytes;
            drop(usage);
            self.window.changed.notify_one();
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.free();
    }
}
