//! Keeps the transfers of a session in order across its links, which have separate tasks.
//!
//! Transfers on one [`Path`] keep the order in which they enter it. A transfer on another path could overtake
//! them, so it waits until they have their outcomes.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A way into the queues.
#[derive(Clone, PartialEq, Eq)]
pub enum Path {
    /// The gateway's lanes for the sender with this key.
    Lanes(Arc<str>),
    /// The publish path of the AMQP 0-9-1 gateway.
    RabbitMq,
    Transaction,
}

#[derive(Clone, Default)]
pub(super) struct SessionOrder(Arc<Mutex<State>>);

/// The place of a transfer in its session. Dropping it lets the next one go.
pub struct Turn {
    order: SessionOrder,
    pub(crate) number: u64,
}

/// Counts a transfer as unanswered on its path.
pub(crate) struct OnPath(SessionOrder);

#[derive(Default)]
struct State {
    /// The turns that are not dropped, by rising number. The memory of their transfers bounds them.
    turns: VecDeque<(u64, Option<Waker>)>,
    next_number: u64,
    path: Option<Path>,
    unanswered_count: usize,
}

impl SessionOrder {
    pub(super) fn next_turn(&self) -> Turn {
        let mut state = self.0.lock();
        let number = state.next_number;
        state.next_number += 1;
        state.turns.push_back((number, None));
        Turn { order: self.clone(), number }
    }
}

impl State {
    fn position(&self, turn: &Turn) -> usize {
        self.turns.partition_point(|(number, _)| *number < turn.number)
    }

    fn wake_first(&mut self) {
        if let Some(waker) = self.turns.front_mut().and_then(|(_, waker)| waker.take()) {
            waker.wake();
        }
    }
}

impl Turn {
    /// Waits until no earlier transfer can be overtaken on `path`.
    pub(crate) async fn enter(&self, path: &Path) -> OnPath {
        poll_fn(|context| {
            let mut state = self.order.0.lock();
            let position = state.position(self);
            let is_same_path = state.path.as_ref() == Some(path);
            if position > 0 || !is_same_path && state.unanswered_count > 0 {
                state.turns[position].1 = Some(context.waker().clone());
                return Poll::Pending;
            }
            if !is_same_path {
                state.path = Some(path.clone());
            }
            state.unanswered_count += 1;
            Poll::Ready(OnPath(self.order.clone()))
        })
        .await
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.order.0.lock();
        let position = state.position(self);
        state.turns.remove(position);
        if state.turns.is_empty() {
            state.turns.shrink_to_fit();
        }
        state.wake_first();
    }
}

impl Drop for OnPath {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.unanswered_count -= 1;
        if state.unanswered_count == 0 {
            state.wake_first();
        }
    }
}
