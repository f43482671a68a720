//! Takes dead letters from a transit queue to the queues that their exchange leads to.
//!
//! Invariant: a dead letter is acknowledged only when each of its targets has it. As a rule, one transaction
//! does both for many letters. Otherwise the copies are sent first, with an id against repeats.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use futures::{StreamExt as _, stream};
use phalanx_client::headers::amqp091::TRAIL;
use phalanx_client::headers::dead_letter::HISTORY;
use phalanx_client::{AccessAction, Consumer, Delivery, Message};
use phalanx_gateway::{Election, LogLimit, Resource};

use super::history::Death;
use super::served::ServedTargets;
use crate::error::ReplyError;
use crate::message::{AmqpMessage, NEWER_HEADERS_LEVEL, amqp10};
use crate::topology::PARALLEL_CALLS;
use crate::topology::errors::{Result, access_refused, precondition_failed};
use crate::topology::host::VirtualHost;
use crate::topology::records::DeadLetterRoute;
use crate::topology::rights::publisher_to;

/// Attempts before a dead letter is parked. The pauses grow by a second, and together they are shorter than
/// the five minutes for which queues remember ids.
pub(super) const ATTEMPTS_MAX: u32 = 20;
/// Dead letters in one transaction.
const BATCH_LETTERS_MAX: usize = 512;
/// Targets of one transaction: it may name 64 queues.
const BATCH_QUEUES_MAX: usize = 63;
/// All copies in one transaction, bytes.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Longest pause before a dead letter without a target is routed again, seconds.
const REROUTE_PAUSE_SECS_MAX: u64 = 180;

/// From this feature level on, all gateways put the time into the deduplication id of a dead letter.
const TIMED_IDS_LEVEL: u32 = 10;

/// A dead letter for each of its targets.
type Copies = Vec<(Arc<str>, Message)>;

enum Routing {
    /// Without copies, the letter is dropped.
    To(Copies),
    /// The copies for the allowed targets, and why another target is refused.
    Refused(Copies, ReplyError),
    /// It waits until it has a target.
    Later,
}

/// Forwards dead letters for as long as one consumer of their transit queue lasts.
pub(super) struct Forwarder<'a> {
    host: &'a VirtualHost,
    transit_queue: &'a str,
    batch: Batch,
    /// Letters of this turn that wait for a target, however long that takes.
    waiting: Vec<Delivery>,
    served: ServedTargets,
    /// Letters before this sequence were in a transaction that failed. They go one by one, so that one with a
    /// full target does not hold up the others. It outlasts the consumer.
    failed_before: &'a AtomicU64,
}

#[derive(Default)]
struct Batch {
    letters: Vec<(Delivery, Copies)>,
    queues: HashSet<Arc<str>>,
    bytes: usize,
}

impl Batch {
    fn has_room(&self, copies: &Copies) -> bool {
        let new_queues = copies.iter().filter(|(queue, _)| !self.queues.contains(queue)).count();
        self.queues.len() + new_queues <= BATCH_QUEUES_MAX
            && self.bytes + size_of_copies(copies) <= BATCH_BYTES_MAX
    }

    fn push(&mut self, delivery: Delivery, copies: Copies) {
        self.queues.extend(copies.iter().map(|(queue, _)| Arc::clone(queue)));
        self.bytes += size_of_copies(&copies);
        self.letters.push((delivery, copies));
    }
}

impl Forwarder<'_> {
    /// Forwards whenever this gateway is the one that the transit queue delivers to. Never returns.
    pub(super) async fn run(host: Arc<VirtualHost>, transit_queue: String) {
        let failed_before = AtomicU64::new(0);
        let job = |consumer| {
            let forwarder = Forwarder {
                host: &host,
                transit_queue: &transit_queue,
                batch: Batch::default(),
                waiting: Vec::new(),
                served: ServedTargets::default(),
                failed_before: &failed_before,
            };
            forwarder.consume(consumer)
        };
        Election::new(host.client.clone(), &transit_queue).work(2 * BATCH_LETTERS_MAX as u32, job).await;
    }

    async fn consume(mut self, consumer: Consumer) -> Result<()> {
        let mut chunks = consumer.ready_chunks(BATCH_LETTERS_MAX);
        while let Some(deliveries) = chunks.next().await {
            self.host.records.sync().await?;
            let mut missing = HashSet::new();
            for delivery in deliveries {
                let delivery = delivery?;
                match self.route(delivery.message(), &mut missing).await {
                    Ok(Routing::To(copies)) => self.forward(delivery, copies).await,
                    Ok(Routing::Refused(copies, error)) => {
                        self.send_each(delivery, copies, Some(error)).await
                    }
                    Ok(Routing::Later) => self.waiting.push(delivery),
                    Err(error) => self.keep(delivery, &error, true).await,
                }
            }
            self.commit().await;
            self.postpone().await?;
        }
        Ok(())
    }

    /// `missing` has the queues that were not found since the message arrived.
    async fn route(&self, stored: &Message, missing: &mut HashSet<Arc<str>>) -> Result<Routing> {
        let death = Death::of(stored).ok_or_else(|| precondition_failed("the message is no dead letter"))?;
        let rule = self
            .host
            .records
            .read()
            .dead_letter_route(&death.queue)
            .map(|newest| death.route(newest).clone());
        let rule = rule.ok_or_else(|| {
            precondition_failed(format!("queue '{}' has no dead-letter exchange", death.queue))
        })?;
        let mut letter = AmqpMessage::from_message(stored.clone(), &death.queue);
        let mut copy_keys = letter.take_copy_keys().unwrap_or_default();
        let open_count = copy_keys.len().saturating_sub(letter.blind_keys.len());
        death.record(&mut letter, &copy_keys[..open_count]);
        letter.exchange.clone_from(&rule.exchange);
        if let Some(key) = &rule.routing_key {
            letter.routing_key.clone_from(key);
            copy_keys.clear();
            letter.blind_keys.clear();
            letter.properties.headers.get_or_insert_default().remove("CC");
        }
        let route = self
            .host
            .router
            .route(&rule.exchange, &letter.routing_key, &copy_keys, &letter.properties)
            .await?;
        route.mark_delayed(&mut letter.properties);
        let message = if amqp10::is_from_amqp10(stored) {
            amqp10::dead_letter(stored, letter)?
        } else {
            letter.into_stored(&self.host.level).await?
        };
        let mut message = message.header(TRAIL, death.trail.clone()).group(stored.group.clone());
        if self.host.level.is_at_least(NEWER_HEADERS_LEVEL).await {
            message = message.header(HISTORY, death.step.clone());
        }
        let mut copies = Vec::new();
        let mut refusal = None;
        for (position, name) in route.queues.iter().enumerate() {
            if death.is_cycle(name) || missing.contains(name) {
                continue;
            }
            let Some(queue) = self.host.queues.cached(name).await? else {
                missing.insert(Arc::clone(name));
                continue;
            };
            if let Err(error) = self.authorize(&rule, name) {
                refusal = Some(error);
                continue;
            }
            let priority = queue.priority(u8::try_from(message.priority).unwrap_or(u8::MAX)).into();
            copies.push((
                Arc::clone(name),
                Message { priority, delay: route.delay(position), ..message.clone() },
            ));
        }
        if let Some(error) = refusal {
            return Ok(Routing::Refused(copies, error));
        }
        if copies.is_empty() && self.is_at_least_once(&death.queue, missing).await? {
            return Ok(Routing::Later);
        }
        Ok(Routing::To(copies))
    }

    /// Dead letters without a target are kept while the queue of this name asks for that.
    async fn is_at_least_once(&self, source: &str, missing: &mut HashSet<Arc<str>>) -> Result<bool> {
        if missing.contains(source) {
            return Ok(false);
        }
        let queue = self.host.queues.cached(source).await?;
        if queue.is_none() {
            missing.insert(source.into());
        }
        Ok(queue.is_some_and(|queue| queue.is_at_least_once()))
    }

    /// A dead letter goes only where the caller who declared its queue could send it.
    fn authorize(&self, rule: &DeadLetterRoute, target: &str) -> Result<()> {
        let Some(name) = &rule.declared_by else { return Ok(()) };
        let resource = Resource::Name { namespace: self.host.client.namespace(), name: target };
        if self.host.callers.allows(
            &publisher_to(self.host, name, &rule.exchange),
            AccessAction::Send,
            resource,
            Some("amqp/dead-letter"),
        ) {
            return Ok(());
        }
        Err(access_refused(format!(
            "{name}, who declared queue '{}', may not send to '{target}'",
            rule.queue
        )))
    }

    async fn forward(&mut self, delivery: Delivery, copies: Copies) {
        let has_failed = delivery.attempt() > 1
            || delivery.sequence() < self.failed_before.load(Ordering::Relaxed)
            || self.served.of(delivery.sequence()).next().is_some();
        if has_failed || !self.batch.has_room(&copies) {
            self.commit().await;
        }
        if !has_failed && self.batch.has_room(&copies) {
            return self.batch.push(delivery, copies);
        }
        self.send_each(delivery, copies, None).await;
    }

    /// A promotion gives sequences again that a target still remembers, so the id also has the letter's time.
    async fn deduplication_id(&self, letter: &Delivery) -> String {
        let id = format!("{}/{}", self.transit_queue, letter.sequence());
        if !self.host.level.is_at_least(TIMED_IDS_LEVEL).await {
            return id;
        }
        format!("{id}@{}", letter.enqueued().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
    }

    /// Sends to every target that takes its copy. With a `refusal`, the dead letter is kept in any case.
    async fn send_each(&mut self, delivery: Delivery, mut copies: Copies, mut refusal: Option<ReplyError>) {
        let client = &self.host.client;
        let level = &self.host.level;
        let transit_queue = self.transit_queue;
        let id = &self.deduplication_id(&delivery).await;
        let had_targets = !copies.is_empty();
        let mut served = self.served.take(delivery.sequence());
        copies.retain(|(queue, _)| !served.contains(queue));
        let send = |(queue, message): (Arc<str>, Message)| async move {
            client.send(&queue, [message.deduplication_id(id)]).await?;
            level.record_relay(client, transit_queue, client.namespace(), &queue).await.map(|()| queue)
        };
        let outcomes: Vec<_> =
            stream::iter(copies).map(send).buffer_unordered(PARALLEL_CALLS).collect().await;
        for outcome in outcomes {
            match outcome {
                Ok(queue) => drop(served.insert(queue)),
                Err(error) if error.is_queue_missing() => {}
                Err(error) => refusal = Some(error.into()),
            }
        }
        // If the settlement is lost, the dead letter is delivered again.
        match refusal {
            Some(error) => {
                let is_last = delivery.attempt() >= ATTEMPTS_MAX;
                // Targets that are not remembered would get the letter again for as long as it waits.
                let may_wait = self.served.add(delivery.sequence(), served, is_last);
                self.keep(delivery, &error, may_wait).await;
            }
            // All targets have just gone. The next routing decides whether the letter is kept without one.
            None if had_targets && served.is_empty() => drop(delivery.nack(Duration::from_secs(1))),
            None => drop(delivery.ack()),
        }
    }

    /// Lets letters wait, each time twice as long. A redrive renews their attempts before they run out.
    async fn postpone(&mut self) -> Result<()> {
        let mut sequences = Vec::new();
        let mut parked = Vec::new();
        for letter in std::mem::take(&mut self.waiting) {
            if letter.attempt() < ATTEMPTS_MAX / 2 {
                let pause_secs = REROUTE_PAUSE_SECS_MAX.min(1 << letter.attempt());
                drop(letter.nack(Duration::from_secs(pause_secs)));
            } else {
                sequences.push(letter.sequence());
                parked.push(letter.defer());
            }
        }
        // A redrive without sequences would be one of all parked letters.
        if !sequences.is_empty() {
            // A letter that could not be parked is delivered again.
            futures::future::join_all(parked).await;
            self.host.client.admin().redrive(self.transit_queue, &sequences).await?;
        }
        Ok(())
    }

    async fn commit(&mut self) {
        let letters = std::mem::take(&mut self.batch).letters;
        let end = letters.iter().map(|(delivery, _)| delivery.sequence() + 1).max().unwrap_or(0);
        let mut transaction = self.host.client.transaction();
        for (delivery, copies) in letters {
            transaction = copies
                .into_iter()
                .fold(transaction.ack(delivery), |all, (queue, message)| all.send(queue, [message]));
        }
        if let Err(error) = transaction.commit().await {
            tracing::debug!(%error, "dead letters are routed again, one by one");
            self.failed_before.fetch_max(end, Ordering::Relaxed);
        }
    }

    /// Tries again later. In the end the letter is parked, unless it `may_wait` and is at-least-once.
    async fn keep(&mut self, delivery: Delivery, error: &ReplyError, may_wait: bool) {
        let attempt = delivery.attempt();
        static LOG_LIMIT: LogLimit = LogLimit::new();
        if attempt == ATTEMPTS_MAX || (attempt == 1 && LOG_LIMIT.admit().is_some()) {
            let vhost = &self.host.name;
            let queue = self.transit_queue;
            tracing::warn!(%error, vhost, queue, attempt, "a dead letter cannot be routed, and is kept");
        }
        if may_wait
            && attempt >= ATTEMPTS_MAX / 2
            && let Some(death) = Death::of(delivery.message())
            && self.is_at_least_once(&death.queue, &mut HashSet::new()).await.unwrap_or(true)
        {
            return self.waiting.push(delivery);
        }
        drop(delivery.nack(Duration::from_secs(attempt.into())));
    }
}

fn size_of_copies(copies: &Copies) -> usize {
    copies.iter().map(|(_, message)| message.size()).sum()
}
