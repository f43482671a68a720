//! Routes each message of a producer to a part of a partitioned queue.
//!
//! An `index` counts parts from 0, and a `number` from 1.

use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard};

use super::window::Window;
use super::{BatchConfirmation, Confirmation, NotEnqueued};
use crate::error::Error;
use crate::limits;
use crate::message::Message;
use crate::parts::only_part;

/// How many consecutive messages without a key go to the same part. Sticking to one part keeps batches as
/// large as they are with an ordinary queue.
const RUN_MESSAGES_MAX: usize = limits::BATCH_MESSAGES_MAX;

pub(super) struct Partitioner {
    run: parking_lot::Mutex<Run>,
    /// With `stop_on_refusal`, the index of the only part that may have unconfirmed messages.
    active: Mutex<usize>,
}

/// The part that currently gets the messages without a key, and how many it has had.
struct Run {
    index: usize,
    messages: usize,
}

impl Partitioner {
    pub(super) fn starting_at(number: u32) -> Self {
        Self { run: Run { index: number as usize - 1, messages: 0 }.into(), active: Mutex::new(0) }
    }

    pub(super) async fn enqueue(
        &self,
        windows: &[Arc<Window>],
        message: Message,
    ) -> Result<Confirmation, Error> {
        let index = self.choose(windows, message.part(windows.len() as u32), 1);
        let _active = self.activate(windows, index).await?;
        windows[index].enqueue(message).await
    }

    pub(super) async fn enqueue_batch(
        &self,
        windows: &[Arc<Window>],
        messages: Vec<Message>,
    ) -> Result<BatchConfirmation, Error> {
        let count = windows.len() as u32;
        let number =
            only_part(messages.iter().filter_map(|one| one.part(count)), "the messages of the batch");
        if number.is_err() && windows[0].limits.stop_on_refusal {
            windows[*self.active.lock().await].close();
        }
        let index = self.choose(windows, number?, messages.len());
        let _active = self.activate(windows, index).await?;
        windows[index].enqueue_batch(messages).await
    }

    pub(super) fn try_enqueue(
        &self,
        windows: &[Arc<Window>],
        message: Message,
    ) -> Result<Confirmation, Box<NotEnqueued>> {
        let index = self.choose(windows, message.part(windows.len() as u32), 1);
        if !windows[0].limits.stop_on_refusal {
            return windows[index].try_enqueue(message);
        }
        let has_turn = |active: &MutexGuard<'_, usize>| **active == index || windows[**active].used() == 0;
        let Some(mut active) = self.active.try_lock().ok().filter(has_turn) else {
            return Err(Box::new(NotEnqueued { message, error: None }));
        };
        if windows[*active].has_stopped() {
            return Err(Box::new(NotEnqueued { message, error: Some(Error::Closed) }));
        }
        *active = index;
        windows[index].try_enqueue(message)
    }

    /// Returns the index of the part for `messages` messages. `number` is the part that their key maps to, if
    /// they have one.
    fn choose(&self, windows: &[Arc<Window>], number: Option<u32>, messages: usize) -> usize {
        if let Some(number) = number {
            return number as usize - 1;
        }
        let mut run = self.run.lock();
        let used = windows[run.index].used();
        if used == 0 || used >= windows[0].limits.messages || run.messages >= RUN_MESSAGES_MAX {
            // Choose the least loaded part, round-robin among equals. This skips a part that is slow or has
            // no leader.
            let in_turn = (1..=windows.len()).map(|step| (run.index + step) % windows.len());
            let index = in_turn.min_by_key(|index| windows[*index].used()).unwrap_or(0);
            *run = Run { index, messages: 0 };
        }
        run.messages += messages;
        run.index
    }

    /// With `stop_on_refusal`, waits until no other part has an earlier message that could still be rejected.
    async fn activate(
        &self,
        windows: &[Arc<Window>],
        index: usize,
    ) -> Result<Option<MutexGuard<'_, usize>>, Error> {
        if !windows[0].limits.stop_on_refusal {
            return Ok(None);
        }
        let mut active = tokio::task::coop::unconstrained(self.active.lock()).await;
        if *active != index {
            windows[*active].wait_for_results().await;
            if windows[*active].has_stopped() {
                return Err(Error::Closed);
            }
            *active = index;
        }
        Ok(Some(active))
    }
}
