//! Ordered, batched sends: messages that arrive for a queue during one call go into the next call.
//!
//! Invariant: at most one call is in flight for each caller and queue, or part of a queue. All connections of
//! a caller share these calls, and an idle queue costs nothing. Producer streams are not used, because one
//! would have to be opened for each reply queue, and would stay bound to a queue that was deleted and
//! redeclared.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Client, Error, Sent};
use tokio::time::Instant;

use super::batch::{Item, fitting_count, pinned_uid, report, split_by_part};
use super::room::{RoomWatch, exceeds_queue};
use super::{Entry, Halving, Outage, Outcome, Publisher, QueuePin};
use crate::{Lane, is_transient};

/// Retries of a batch whose queue was deleted meanwhile. It may have been created again.
const GONE_RETRIES: u32 = 3;
/// How long a batch waits for a queue whose deduplication table is full. That condition may last for days.
const DEDUP_FULL_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a queue may be overloaded, or unable to make room, before messages that cannot wait are rejected.
const PUSHBACK_WAIT_MAX: Duration = Duration::from_secs(30);

/// Stores the items of one batch.
struct BatchWriter<'a> {
    publisher: &'a Publisher,
    client: &'a Client,
    queue: &'a str,
    /// The items that have no outcome yet, oldest first.
    items: Vec<Item>,
    halving: Halving,
    outage: Outage<'a>,
    room: RoomWatch,
    gone_count: u32,
    dedup_full_at: Option<Instant>,
    /// Start of the period in which the queue has been available but has accepted nothing.
    pushback_since: Option<Instant>,
}

impl Publisher {
    /// Enqueues an entry for `queue`. It is stored after all entries that were pushed earlier for the same
    /// caller and queue.
    pub fn push(&self, queue: Arc<str>, entry: Entry) {
        entry.publication.add_target();
        if let Some(lane) = self.0.lanes.push((Arc::clone(&entry.sender.key), queue), entry) {
            tokio::spawn(self.clone().drain(lane));
        }
    }

    async fn drain(self, mut lane: Lane<(Arc<str>, Arc<str>), Entry>) {
        // Carried over between batches, or each batch of a backlog would restart the timeout.
        let mut pushback_since = None;
        while let Some(entries) = lane.next_batch(fitting_count) {
            let (_, queue) = lane.key();
            let client = (entries[0].sender.client_for)(queue);
            let items = Item::all_of(entries);
            let count = items.len();
            let bytes = items.iter().map(Item::bytes).sum();
            let store = |items| {
                BatchWriter { pushback_since, ..BatchWriter::new(&self, &client, queue, items) }.run()
            };
            pushback_since = match client.known_parts(queue) {
                // If the queue has parts that are not known yet, bisection separates their messages.
                None => store(items).await,
                Some(parts) => {
                    let ends = join_all(split_by_part(items, parts).into_iter().map(store)).await;
                    // A part that takes messages must not inherit the wait of another.
                    ends.into_iter().min().flatten()
                }
            };
            if let Some(wait) = self.0.congestion.wait_after(count, bytes) {
                let _ = tokio::time::timeout(wait, lane.gather(count, |entry| entry.messages.len())).await;
            }
        }
    }
}

impl<'a> BatchWriter<'a> {
    fn new(publisher: &'a Publisher, client: &'a Client, queue: &'a str, items: Vec<Item>) -> Self {
        Self {
            publisher,
            client,
            queue,
            items,
            halving: Halving::default(),
            outage: publisher.outage(),
            room: RoomWatch::default(),
            gone_count: 0,
            dedup_full_at: None,
            pushback_since: None,
        }
    }

    /// Gives every item an outcome. Returns when the queue began to push back, if it still does.
    async fn run(mut self) -> Option<Instant> {
        while !self.items.is_empty() {
            let count = self.halving.count(self.items.len());
            if self.refuse_withdrawn(count) || self.refuse_unpinned(count) {
                continue;
            }
            let items = &self.items[..count];
            let bytes = items.iter().map(Item::call_bytes).sum();
            let copies = || items.iter().flat_map(Item::copies).collect();
            match self.publisher.call(self.client, self.queue, items, bytes, copies).await {
                Ok(sent) if sent.iter().any(|one| one.duplicate) => {
                    Box::pin(self.finish_with_duplicates(count, &sent)).await;
                }
                Ok(_) => self.finish(count, &Outcome::Stored),
                Err(error) if self.halving.narrow(count, &error) => {}
                Err(error) => Box::pin(self.handle_error(count, error)).await,
            }
        }
        self.pushback_since
    }

    /// Records a pushback. If it has lasted too long, rejects the items that cannot wait, and returns whether
    /// there were any.
    fn refuse_overdue(&mut self, outcome: &Outcome) -> bool {
        if self.pushback_since.get_or_insert_with(Instant::now).elapsed() < PUSHBACK_WAIT_MAX {
            return false;
        }
        let overdue: Vec<Item> =
            self.items.extract_if(.., |item| !item.entry.publication.outlasts_pushback()).collect();
        report(&overdue, outcome);
        !overdue.is_empty()
    }

    /// Rejects the withdrawn items among the `count` oldest, and returns whether there were any.
    fn refuse_withdrawn(&mut self, count: usize) -> bool {
        let withdrawn: Vec<Item> =
            self.items.extract_if(..count, |item| item.entry.publication.is_withdrawn()).collect();
        if !withdrawn.is_empty() {
            let message = "the message was given up before its queue took it".to_owned();
            report(&withdrawn, &Outcome::failed(Error::Unavailable { message }));
        }
        !withdrawn.is_empty()
    }

    /// Rejects the items with a broken pin among the `count` oldest, and returns whether there were any.
    fn refuse_unpinned(&mut self, count: usize) -> bool {
        let queue = self.queue;
        let is_broken = |item: &mut Item| item.pin_for(queue).is_some_and(QueuePin::is_broken);
        let refused: Vec<Item> = self.items.extract_if(..count, is_broken).collect();
        if !refused.is_empty() {
            let message = format!("{queue:?} was created again with other rules");
            report(&refused, &Outcome::failed(Error::QueueGone { message }));
        }
        !refused.is_empty()
    }

    /// Refreshes the pins of the `count` oldest items. Returns whether their next call differs from the last.
    async fn refresh_pins(&self, count: usize) -> Result<bool, Error> {
        let items = &self.items[..count];
        let uid_before = pinned_uid(items, self.queue);
        let mut pins: Vec<&QueuePin> = items.iter().filter_map(|item| item.pin_for(self.queue)).collect();
        pins.sort_by_key(|pin| std::ptr::from_ref(*pin));
        pins.dedup_by_key(|pin| std::ptr::from_ref(*pin));
        for pin in &pins {
            pin.refresh().await?;
        }
        Ok(pinned_uid(items, self.queue) != uid_before || pins.iter().any(|pin| pin.is_broken()))
    }

    /// Gives the `count` oldest items an outcome, or waits until they may be retried.
    async fn handle_error(&mut self, count: usize, error: Error) {
        let Self { client, queue, .. } = *self;
        if matches!(error, Error::QueueGone { .. }) {
            match self.refresh_pins(count).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => return self.wait_or_fail(count, error).await,
            }
        }
        let oldest = &self.items[0];
        let bytes = oldest.messages().iter().map(|message| message.size()).max().unwrap_or(0);
        if matches!(error, Error::QueueFull { .. } | Error::Invalid { .. })
            && let Some(policy) = &oldest.entry.sender.overflow
        {
            let wanted_bytes = self.items[..count].iter().map(Item::bytes).sum();
            if policy.enlarge(queue, wanted_bytes).await {
                return;
            }
        }
        match error {
            Error::QueueGone { .. } if self.gone_count < GONE_RETRIES => {
                self.gone_count += 1;
                self.outage.wait().await;
            }
            _ if error.is_queue_missing() => self.finish(self.items.len(), &Outcome::Unroutable),
            Error::QueueFull { .. } if self.room.is_making_room(client, queue, bytes).await => {
                self.wait_for_room(&Outcome::Full(error.into())).await;
            }
            Error::QueueFull { .. } => {
                let count = self.items.iter().take_while(|later| !later.may_fit_after(oldest)).count();
                self.overflow(count, error).await;
            }
            Error::Invalid { .. } if exceeds_queue(client, queue, bytes).await => {
                self.overflow(1, error).await;
            }
            _ => self.wait_or_fail(count, error).await,
        }
    }

    async fn wait_or_fail(&mut self, count: usize, error: Error) {
        if !matches!(error, Error::Overloaded { .. }) {
            self.pushback_since = None;
        } else if self.refuse_overdue(&Outcome::failed(error.clone())) {
            return;
        }
        let is_overdue = matches!(error, Error::DedupFull { .. })
            && self.dedup_full_at.get_or_insert_with(Instant::now).elapsed() > DEDUP_FULL_WAIT_MAX;
        if is_overdue || error.is_outcome_unknown() || !is_transient(&error) {
            self.finish(count, &Outcome::failed(error));
        } else if !self.outage.wait().await {
            self.finish(self.items.len(), &Outcome::failed(error));
        }
    }

    async fn wait_for_room(&mut self, refusal: &Outcome) {
        while self.outage.wait().await {
            if self.refuse_overdue(refusal)
                || self.items[0].entry.publication.is_withdrawn()
                || !self.room.is_stuck(self.client, self.queue).await
            {
                self.halving = Halving::default();
                return;
            }
        }
        let message = "the node is shutting down".to_owned();
        self.finish(self.items.len(), &Outcome::failed(Error::Unavailable { message }));
    }

    /// Rejects or diverts the items that the queue has no room for.
    async fn overflow(&mut self, count: usize, refusal: Error) {
        match self.divert(&self.items[..count], false).await {
            Ok(true) => self.finish(count, &Outcome::Stored),
            Ok(false) => self.finish(count, &Outcome::Full(refusal.into())),
            // A full diversion queue is transient, and no reason for a gateway to close the sender's channel.
            Err(Error::QueueFull { message, retry_after }) => {
                self.wait_or_fail(count, Error::Overloaded { message, retry_after }).await;
            }
            Err(error) => self.wait_or_fail(count, error).await,
        }
    }

    /// Gives the `count` oldest items their outcomes, after a call in which the queue dropped duplicates.
    async fn finish_with_duplicates(&mut self, count: usize, sent: &[Sent]) {
        let mut rest = sent.iter();
        let is_refused = |item: &mut Item| {
            let own_count = item.messages().len();
            let dropped_count = rest.by_ref().take(own_count).filter(|one| one.duplicate).count();
            dropped_count == own_count && item.is_refused_as_duplicate()
        };
        let refused: Vec<Item> = self.items.extract_if(..count, is_refused).collect();
        self.finish(count - refused.len(), &Outcome::Stored);
        if refused.is_empty() {
            return;
        }
        // Duplicates are not resent: if their ids had expired by then, they would be stored after later
        // messages.
        while let Err(error) = self.divert(&refused, true).await {
            let may_pass = is_transient(&error) || matches!(error, Error::QueueFull { .. });
            if error.is_outcome_unknown() || !may_pass || !self.outage.wait().await {
                report(&refused, &Outcome::failed(error));
                return;
            }
        }
        let message = "the queue has a message with this deduplication id".to_owned();
        report(&refused, &Outcome::Full(Error::Duplicate { message }.into()));
    }

    /// Sends the items to the diversion of the overflow policy, if any. Returns whether they count as stored.
    async fn divert(&self, items: &[Item], are_duplicates: bool) -> Result<bool, Error> {
        let Some(policy) = &items[0].entry.sender.overflow else { return Ok(false) };
        let Some(diversion) = policy.diversion(self.queue, are_duplicates).await? else { return Ok(false) };
        let bytes = 2 * items.iter().map(Item::bytes).sum::<usize>();
        let copies = || items.iter().flat_map(Item::messages).map(&diversion.adapter).collect();
        self.publisher.call(&diversion.client, &diversion.queue, items, bytes, copies).await?;
        Ok(diversion.counts_as_stored)
    }

    fn finish(&mut self, count: usize, outcome: &Outcome) {
        report(&self.items[..count], outcome);
        // Dropping the items frees their memory, and notifies the listeners, which may withdraw later items.
        self.items.drain(..count);
        self.halving.widen(count);
        self.pushback_since = None;
        self.outage = self.publisher.outage();
    }
}
