//! The state that a feed shares with its task.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::limits::CONSUMER_WINDOW_MESSAGES_MAX;
use phalanx_client::{EncodedDelivery, Error, SettleItem};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::demand::Demand;
use super::prefetch::Prefetch;
use super::{FeedMemory, Stall};

pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes the task.
    pub(super) changed: Notify,
    pub(super) memory: Arc<FeedMemory>,
}

#[derive(Default)]
pub(super) struct State {
    /// Leased deliveries that the gateway has not taken yet, each with its arrival time.
    pub(super) buffer: VecDeque<(Instant, EncodedDelivery)>,
    pub(super) limit: Limit,
    /// While paused, the feed leases nothing and releases any deliveries that still arrive.
    pub(super) is_paused: bool,
    pub(super) was_interrupted: bool,
    pub(super) was_cut_off: bool,
    pub(super) error: Option<Error>,
    /// Deliveries since the last check for a stall.
    pub(super) received_count: u64,
    /// Whether the client has completed a drain since the last delivery. A polling client has no credit
    /// between its polls.
    pub(super) has_polled: bool,
    pub(super) stall: Option<Stall>,
    pub(super) unreported_stall: Option<Stall>,
    pub(super) gateway: Option<Waker>,
    /// The stream must stop and release these tokens. This field and the next ones are requests to the task.
    pub(super) stop: Option<Vec<u64>>,
    pub(super) settles: Vec<SettleItem>,
    pub(super) lease: Option<Duration>,
    /// Senders that are dropped when the cluster has applied all requests, which wakes the flushing callers.
    pub(super) flushes: Vec<oneshot::Sender<()>>,
    pub(super) must_retire: bool,
    pub(super) must_detach: bool,
}

/// The state of a [`Flow`](super::Flow).
#[derive(Default)]
pub(super) enum Limit {
    #[default]
    Window,
    Prefetch(Prefetch),
    Credit(Demand),
}

impl State {
    /// Releases the buffered deliveries, and those still in transit from the cluster.
    pub(super) fn release_buffer(&mut self) {
        let tokens = std::mem::take(&mut self.buffer).into_iter().map(|(_, delivery)| delivery.token());
        self.stop.get_or_insert_default().extend(tokens);
        if let Limit::Credit(demand) = &mut self.limit {
            demand.restart_drain();
        }
    }

    /// Returns the number of deliveries since the last call, and whether the client would take another one.
    pub(super) fn take_activity(&mut self) -> (u64, bool) {
        let has_room = match &self.limit {
            Limit::Window => true,
            Limit::Prefetch(prefetch) => {
                prefetch.held_count < prefetch.count_max || prefetch.count_max >= CONSUMER_WINDOW_MESSAGES_MAX
            }
            Limit::Credit(demand) => demand.credit > 0 || self.has_polled,
        };
        (std::mem::take(&mut self.received_count), has_room && !self.is_paused && self.buffer.is_empty())
    }

    pub(super) fn wake_gateway(&mut self) {
        if let Some(waker) = self.gateway.take() {
            waker.wake();
        }
    }
}
