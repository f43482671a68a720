//! The consumer of a relay, and the scheduling of its posts.
//!
//! Invariant: a message with an ordering key is posted only when its predecessor is settled. If the outcome
//! of a settlement is unknown, the session ends, and the engine redelivers the remaining messages in order.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use phalanx_client::{Consumer, Delivery, Error};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::PostOptions;
use super::attempt::{Outcome, STALL_MAX};
use super::slots::{Slot, Slots};
use super::window::Window;
use crate::relay::Interruption;
use crate::relay::memory::Account;

/// Longest wait for open requests at a shutdown, or while all shared requests are taken.
const HANDOVER_WAIT: Duration = Duration::from_secs(3);

/// An ordering key. It is a copy, so that it does not keep the memory of its message.
type Key = Vec<u8>;
type Attempt<'a> = BoxFuture<'a, Result<Outcome, Interruption>>;
type EndedAttempt = (Option<Key>, Result<Outcome, Interruption>);

pub(super) struct Session<'a> {
    consumer: Consumer,
    account: &'a Account,
    options: PostOptions,
    window: Window,
    /// The messages and bytes that the consumer has last asked for.
    requested: (u32, u64),
    /// Deliveries that wait for their turn, in order of arrival. Normally empty, but below feature level 10
    /// the engine delivers several messages of a key at once.
    waiting: VecDeque<Delivery>,
    running: FuturesUnordered<BoxFuture<'a, EndedAttempt>>,
    busy_keys: HashSet<Key>,
    slots: &'a Slots,
    /// One for each running attempt.
    held_slots: Vec<Slot<'a>>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        consumer: Consumer,
        account: &'a Account,
        slots: &'a Slots,
        options: PostOptions,
    ) -> Self {
        Self {
            consumer,
            account,
            options,
            window: Window::new(options),
            requested: (0, 0),
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            busy_keys: HashSet::new(),
            slots,
            held_slots: Vec::new(),
        }
    }

    /// Returns only with an error. `start` is told whether the message has an ordering key that counts.
    pub(super) async fn serve(
        &mut self,
        start: impl Fn(Delivery, bool) -> Attempt<'a>,
    ) -> Result<(), Interruption> {
        loop {
            let paused_until = self.window.paused_until;
            tokio::select! {
                biased;
                Some((key, outcome)) = self.running.next() => {
                    self.held_slots.pop();
                    self.note_end(key, outcome?);
                }
                () = sleep_until(paused_until.unwrap_or_else(Instant::now)), if paused_until.is_some() => {
                    self.window.paused_until = None;
                }
                next = self.consumer.next() => self.waiting.push_back(next.ok_or(Error::Closed)??),
                // Meanwhile, other relays may have freed slots, or may need memory.
                () = sleep(STALL_MAX), if !self.running.is_empty() => {
                    if self.account.is_memory_claimed() {
                        self.release_waiting();
                    }
                }
            }
            self.start_attempts(&start);
            self.request_messages();
        }
    }

    /// Lets open requests finish, so that their messages are not delivered twice. All others return at once.
    pub(super) async fn close(mut self, shutdown: &CancellationToken) {
        self.consumer.set_window(0, self.account.window_bytes());
        self.release_waiting();
        // The guaranteed request belongs to the next relay. Otherwise each change of an endpoint that hangs
        // would add an open request that nothing limits.
        let slot = self.slots.take_shared();
        let mut out_of_time = std::pin::pin!(async {
            if slot.is_some() {
                shutdown.cancelled().await;
            }
            sleep(HANDOVER_WAIT).await;
        });
        while !self.running.is_empty() {
            tokio::select! {
                _ = self.running.next() => drop(self.held_slots.pop()),
                Some(Ok(late)) = self.consumer.next() => drop(late.release()),
                () = &mut out_of_time => self.running.clear(),
            }
        }
        // Otherwise the leases run out.
        let _ = self.consumer.close().await;
    }

    fn start_attempts(&mut self, start: &impl Fn(Delivery, bool) -> Attempt<'a>) {
        while let Some(position) =
            self.waiting.iter().position(|one| !self.busy_keys.contains(&*one.message().group))
            && let Some(slot) = self.slots.take(self.running.len())
        {
            let delivery = self.waiting.remove(position).expect("it was just found");
            let group = &delivery.message().group;
            let key = (self.options.is_ordered && !group.is_empty()).then(|| group.to_vec());
            self.busy_keys.extend(key.clone());
            self.held_slots.push(slot);
            let attempt = start(delivery, key.is_some());
            self.running.push(Box::pin(async move { (key, attempt.await) }));
        }
    }

    /// Asks for no more messages than can be posted, so that other nodes get the rest.
    fn request_messages(&mut self) {
        let messages = self.window.size().min(self.slots.limit(self.running.len()) as u32);
        let bytes = self.account.window_bytes();
        if std::mem::replace(&mut self.requested, (messages, bytes)) != (messages, bytes) {
            self.consumer.set_window(messages, bytes);
        }
    }

    fn note_end(&mut self, key: Option<Key>, outcome: Outcome) {
        if let Some(key) = key {
            self.busy_keys.remove(&key);
        }
        match outcome {
            Outcome::Accepted { is_slow } => self.window.note_success(self.running.len() as u32 + 1, is_slow),
            Outcome::Throttled => self.window = Window::new(self.options),
            Outcome::Failed { attempt } => self.window.note_failure(attempt),
            Outcome::Skipped => {}
        }
    }

    fn release_waiting(&mut self) {
        self.waiting.drain(..).for_each(|delivery| drop(delivery.release()));
    }
}
