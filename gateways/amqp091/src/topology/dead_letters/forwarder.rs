//! Forwards dead letters from a transit queue to the queues that their exchange routes to. Due messages in
//! the delay queue take the same path.
//!
//! Invariant: a dead letter is acknowledged only when each of its targets has stored it. Normally one
//! transaction does both for many messages. Otherwise the copies are sent first, with a deduplication id.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use phalanx_client::headers::amqp091::{EXCHANGE, SERVED, TRAIL};
use phalanx_client::headers::dead_letter::{HISTORY, QUEUE};
use phalanx_client::headers::deduplication::{KEEP_RECENT, SOURCE, WHILE_QUEUED};
use phalanx_client::{AccessAction, Delivery, EndReason, Error, HeaderChanges, Id, Message, SettleItem};
use phalanx_gateway::relay::{
    Interruption, Method, Move, Mover, Outgoing, Progress, Relay, RelayMemory, SendReport, Source,
};
use phalanx_gateway::{LogLimit, Resource};
use phalanx_levels::Feature;
use tokio_util::sync::CancellationToken;

use super::due_duplicates::{may_become_letter, send_all};
use super::history::Death;
use super::served::{LetterId, NotedTargets, ServedTargets, letter_id};
use crate::error::ReplyError;
use crate::message::AmqpMessage;
use crate::topology::delays::{DELAY_QUEUE, Delay, copies_of_due, wait_for_queue};
use crate::topology::errors::{Result, access_refused, precondition_failed};
use crate::topology::host::VirtualHost;
use crate::topology::records::DeadLetterRoute;
use crate::topology::rights::publisher_to;

/// Attempts before a dead letter is parked. The pauses grow by a second, and together they are shorter than
/// the five minutes for which queues remember ids.
pub(super) const ATTEMPTS_MAX: u32 = 20;
/// Copies that are made before they are forwarded. One letter may have thousands of targets.
const ROUTED_COPIES_MAX: usize = 2_048;
/// Longest pause before a dead letter without a target is routed again, seconds.
const REROUTE_PAUSE_SECS_MAX: u64 = 180;

/// A dead letter for each of its targets.
type Copies = Vec<Outgoing>;

enum Routing {
    /// Forward these copies. If there are none, the dead letter is dropped.
    To(Copies),
    /// The letter is dropped, because it could only go back to a queue that it has died in.
    Cycle,
    /// The copies for the allowed targets, and why another target is refused.
    Refused(Copies, ReplyError),
    /// The dead letter waits until it has a target. The text says what is missing.
    Later(&'static str),
}

/// Forwards whenever this gateway is the one that the transit queue delivers to.
pub(super) struct TransitRelay {
    pub(super) host: Arc<VirtualHost>,
    pub(super) queue: String,
    pub(super) memory: RelayMemory,
    /// Outlives a run, which the unknown outcome of any letter ends.
    pub(super) served: ServedTargets,
}

/// Forwards dead letters for as long as one consumer of their transit queue lasts.
struct Forwarder<'a> {
    host: &'a Arc<VirtualHost>,
    transit: Source<'a>,
    consumer: Id,
    /// Letters of this turn that wait for a target, however long that takes.
    waiting: Vec<Delivery>,
    /// The objects of which this turn has messages, and no failure so far.
    unfailed: HashSet<String>,
    served: &'a mut ServedTargets,
}

impl Relay for TransitRelay {
    fn name(&self) -> String {
        format!("{}/{}", self.host.client.namespace(), self.queue)
    }

    async fn run(&mut self, stop: &CancellationToken) -> std::result::Result<(), Interruption> {
        let host = &self.host;
        if self.queue == DELAY_QUEUE {
            stop.run_until_cancelled(wait_for_queue(host)).await.transpose()?;
        }
        let transit = Source { client: &host.client, queue: &self.queue, consumer_name: "dead letters" };
        let open = Mover::open(transit, &host.features, &self.memory);
        let Some(mut mover) = stop.run_until_cancelled(open).await.transpose()? else { return Ok(()) };
        self.served.forget_stale();
        let forwarder = Forwarder {
            host,
            transit,
            consumer: mover.consumer_id(),
            waiting: Vec::new(),
            unfailed: HashSet::new(),
            served: &mut self.served,
        };
        let outcome = stop.run_until_cancelled(forwarder.consume(&mut mover, stop)).await;
        mover.close().await;
        Ok(outcome.unwrap_or(Ok(()))?)
    }
}

impl Forwarder<'_> {
    async fn consume(mut self, mover: &mut Mover<'_>, stop: &CancellationToken) -> Result<()> {
        while let Some(deliveries) = mover.receive(Duration::ZERO, stop).await? {
            self.host.records.sync().await?;
            let mut missing = HashSet::new();
            let mut moves = VecDeque::new();
            let mut copy_count = 0;
            self.unfailed = deliveries.iter().map(|delivery| self.object_of(delivery)).collect();
            for delivery in deliveries {
                match self.route(delivery.message(), &mut missing).await {
                    Ok(Routing::To(copies)) => {
                        copy_count += copies.len();
                        let reason = if copies.is_empty() { EndReason::NoRoute } else { EndReason::Moved };
                        let mut next = self.to_move(delivery, copies, reason);
                        if next.copies.iter().any(|copy| may_become_letter(self.host, self.transit, copy)) {
                            self.forward(mover, &mut moves).await?;
                            self.forward_alone(next, None).await;
                            continue;
                        }
                        // A transaction would leave it in an outbox, where it cannot be routed again.
                        if let Some(death) = Death::of(next.delivery.message())
                            && self.is_at_least_once(&death.queue, &mut missing).await.unwrap_or(true)
                        {
                            next.method = Method::Send;
                        }
                        moves.push_back(next);
                    }
                    Ok(Routing::Refused(copies, error)) => {
                        let next = self.to_move(delivery, copies, EndReason::Moved);
                        self.forward(mover, &mut moves).await?;
                        self.forward_alone(next, Some(error)).await;
                    }
                    Ok(Routing::Cycle) => {
                        let next = self.to_move(delivery, Vec::new(), EndReason::Cycle);
                        moves.push_back(next);
                    }
                    Ok(Routing::Later(why)) => {
                        self.note_failure(&delivery, why);
                        self.waiting.push(delivery);
                    }
                    Err(error) => self.keep(delivery, &error, true, None).await,
                }
                if copy_count >= ROUTED_COPIES_MAX {
                    self.forward(mover, &mut moves).await?;
                    copy_count = 0;
                }
            }
            self.forward(mover, &mut moves).await?;
            self.postpone().await?;
            for object in &self.unfailed {
                self.host.failures.note_delivery(object);
            }
        }
        Ok(())
    }

    /// The object that tells operators when this message is stuck.
    fn object_of(&self, delivery: &Delivery) -> String {
        let (kind, header) =
            if self.transit.queue == DELAY_QUEUE { ("exchange", EXCHANGE) } else { ("queue", QUEUE) };
        let name = delivery.message().headers.get(header).and_then(|name| str::from_utf8(name).ok());
        format!("{kind}/{}", name.unwrap_or_default())
    }

    fn note_failure(&mut self, delivery: &Delivery, reason: &str) {
        let object = self.object_of(delivery);
        self.unfailed.remove(&object);
        self.host.failures.note_failure(&object, &reason);
    }

    /// `missing` has the queues that were not found since the message arrived.
    async fn route(&self, stored: &Message, missing: &mut HashSet<Arc<str>>) -> Result<Routing> {
        if self.transit.queue != DELAY_QUEUE {
            return self.route_letter(stored, missing).await;
        }
        Ok(match copies_of_due(self.host, stored, missing).await? {
            (copies, None) => Routing::To(copies),
            (copies, Some(refusal)) => Routing::Refused(copies, refusal),
        })
    }

    async fn route_letter(&self, stored: &Message, missing: &mut HashSet<Arc<str>>) -> Result<Routing> {
        let death = Death::of(stored).ok_or_else(|| precondition_failed("the message is no dead letter"))?;
        let records = &self.host.records;
        let rule = records.read().dead_letter_route(&death.queue).map(|newest| death.route(newest).clone());
        // The copy of a native queue gets its route with the next declaration, which may be days away.
        if rule.is_none() && self.host.queues.cached(&death.queue).await?.is_some() {
            return Ok(Routing::Later("no client has declared the dead-letter exchange yet"));
        }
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
        let mut route = self
            .host
            .router
            .route(&rule.exchange, &letter.routing_key, &copy_keys, &letter.properties)
            .await?;
        route.mark_delayed(&mut letter.properties);
        let routing_key = letter.routing_key.clone();
        let mut message =
            letter.into_dead_letter(stored, &self.host.features)?.header(TRAIL, death.trail.clone());
        if self.host.features.has(Feature::RabbitHeaders) {
            message = message.header(HISTORY, death.step.clone());
        }
        if self.needs_lasting_id(&death.queue, missing).await {
            message = message.header(KEEP_RECENT, self.transit.queue.to_owned());
        }
        let mut copies = Vec::new();
        let is_checked = route.delay.is_some() && route.queues.iter().all(|name| rule.allows(name));
        let author = rule.declared_by.as_deref();
        if let Some(delay) = Delay::take_from(self.host, &mut route, author, is_checked).await? {
            let message = delay.waiting(message.clone());
            copies.push(Outgoing { namespace: None, queue: DELAY_QUEUE.into(), message });
        }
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
            let wanted = u8::try_from(message.priority).unwrap_or(u8::MAX);
            let priority = queue.priority(wanted, &self.host.features).into();
            let message = Message { priority, delay: route.delay(position), ..message.clone() };
            copies.push(Outgoing { namespace: None, queue: Arc::clone(name), message });
        }
        if let Some(error) = refusal {
            return Ok(Routing::Refused(copies, error));
        }
        if !copies.is_empty() {
            return Ok(Routing::To(copies));
        }
        let is_cycle = route.queues.iter().any(|name| death.is_cycle(name));
        self.without_target(&death.queue, (&rule.exchange, &routing_key), is_cycle, missing).await
    }

    /// Decides about a dead letter of the queue `source` that this exchange and key lead nowhere.
    async fn without_target(
        &self,
        source: &str,
        (exchange, routing_key): (&str, &str),
        is_cycle: bool,
        missing: &mut HashSet<Arc<str>>,
    ) -> Result<Routing> {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        if self.is_at_least_once(source, missing).await? {
            return Ok(Routing::Later("the dead-letter exchange leads to no queue"));
        }
        if is_cycle {
            return Ok(Routing::Cycle);
        }
        if let Some(silent) = LOG_LIMIT.admit() {
            tracing::warn!(
                vhost = self.host.name,
                queue = source,
                exchange,
                routing_key,
                silent,
                "a dead letter is dropped, because its exchange routes it to no queue"
            );
        }
        Ok(Routing::To(Vec::new()))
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

    /// Whether a copy needs a long-lived deduplication id. By default, RabbitMQ's quorum queues dead-letter
    /// at most once, so a target must recognise its copy however late the next gateway resends it.
    async fn needs_lasting_id(&self, source: &str, missing: &mut HashSet<Arc<str>>) -> bool {
        self.host.features.has(Feature::DedupOptions)
            && !self.is_at_least_once(source, missing).await.unwrap_or(false)
    }

    /// A dead letter goes only where the caller who declared its queue can send, or once could.
    fn authorize(&self, rule: &DeadLetterRoute, target: &str) -> Result<()> {
        let Some(name) = rule.declared_by.as_ref().filter(|_| !rule.allows(target)) else { return Ok(()) };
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

    fn to_move(&self, delivery: Delivery, mut copies: Copies, reason: EndReason) -> Move<LetterId> {
        let letter = letter_id(&delivery);
        let served: HashSet<_> = self.served.of(letter).collect();
        let noted = NotedTargets::of(&delivery);
        copies.retain(|copy| !served.contains(&copy.queue) && !noted.contains(&copy.queue));
        let id = self.deduplication_id(&delivery);
        // A transaction would leave out the id that a publisher has given the message.
        let has_own_id = copies.iter().any(|copy| !copy.message.deduplication_id.is_empty());
        for Outgoing { message, .. } in &mut copies {
            message.headers.remove(SERVED);
            if message.deduplication_id.is_empty() {
                message.deduplication_id.clone_from(&id);
            } else {
                // That id is free again when the copy is consumed, so it cannot recognise a retry.
                message.headers.insert(WHILE_QUEUED.to_owned(), "".into());
                message.headers.insert(SOURCE.to_owned(), id.clone().into());
            }
        }
        // Some targets may have got it before, and a transaction would give them a second copy.
        let is_repeated = delivery.attempt() > 1 || delivery.redelivery().is_some() || !served.is_empty();
        let method = if is_repeated || has_own_id { Method::Send } else { Method::TransactionOrSend };
        // An earlier attempt has reached a queue, whatever the routes are now.
        let has_arrived = !served.is_empty() || delivery.message().headers.contains_key(SERVED);
        let reason = if has_arrived { EndReason::Moved } else { reason };
        Move { delivery, copies, method, reason, context: letter }
    }

    async fn forward(&mut self, mover: &mut Mover<'_>, moves: &mut VecDeque<Move<LetterId>>) -> Result<()> {
        while let Some(progress) = mover.advance(moves).await? {
            match progress {
                Progress::Moved(letters) => letters.into_iter().for_each(|one| drop(self.served.take(one))),
                Progress::Rejected(letter, report) => self.settle(letter.delivery, report, None).await,
            }
        }
        Ok(())
    }

    async fn forward_alone(&mut self, one: Move<LetterId>, refusal: Option<ReplyError>) {
        let report = send_all(self.host, self.transit, &one.delivery, one.copies).await;
        if refusal.is_some() || !report.errors.is_empty() {
            return self.settle(one.delivery, report, refusal).await;
        }
        let mut served = self.served.take(one.context);
        if one.delivery.discard(one.reason).await.is_err() {
            // It comes again, and by then its id may be free where it has become a dead letter.
            served.extend(report.served);
            self.served.add(one.context, served, false);
        }
    }

    /// A promotion gives sequences again that a target still remembers, so the id also has the letter's time.
    fn deduplication_id(&self, letter: &Delivery) -> String {
        let id = format!("{}/{}", self.transit.queue, letter.sequence());
        if !self.host.features.has(Feature::TimedDeadLetterIds) {
            return id;
        }
        format!("{id}@{}", letter.enqueued().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
    }

    /// Settles a letter that not all targets have. With a `refusal`, it is kept in any case.
    async fn settle(&mut self, delivery: Delivery, report: SendReport, refusal: Option<ReplyError>) {
        let mut served = self.served.take(letter_id(&delivery));
        served.extend(report.served);
        if report.errors.iter().any(|error| matches!(error, Error::LeaseOver { .. })) {
            self.served.add(letter_id(&delivery), served, false);
            return drop(delivery.release());
        }
        // A target that has just gone may have kept the letter from an alternate exchange. So it is routed
        // again, with a note of the targets that have it.
        let failure = report.errors.into_iter().min_by_key(Error::is_queue_missing);
        let failure = failure.filter(|error| !error.is_queue_missing() || !served.is_empty());
        // If the settlement is lost, the dead letter is delivered again.
        match failure.map(ReplyError::from).or(refusal) {
            Some(error) => {
                let is_last = delivery.attempt() >= ATTEMPTS_MAX;
                let note = NotedTargets::of(&delivery).adding(&served);
                // Targets that are not remembered would get the letter again for as long as it waits.
                let may_wait = self.served.add(letter_id(&delivery), served, is_last);
                self.keep(delivery, &error, may_wait, note).await;
            }
            // All targets have just gone. The next routing decides whether the letter is kept without one.
            None => drop(delivery.nack(Duration::from_secs(1))),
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
            self.host.client.admin().redrive(self.transit.queue, &sequences).await?;
        }
        Ok(())
    }

    /// Tries again later. In the end the letter is parked, unless it `may_wait` and is at-least-once or
    /// was delayed.
    async fn keep(
        &mut self,
        delivery: Delivery,
        error: &ReplyError,
        may_wait: bool,
        note: Option<HeaderChanges>,
    ) {
        self.note_failure(&delivery, &error.to_string());
        let attempt = delivery.attempt();
        static LOG_LIMIT: LogLimit = LogLimit::new();
        if attempt == ATTEMPTS_MAX || (attempt == 1 && LOG_LIMIT.admit().is_some()) {
            let vhost = &self.host.name;
            let queue = self.transit.queue;
            tracing::warn!(%error, vhost, queue, attempt, "a message cannot be routed, and is kept");
        }
        // The delay queue has no limit of attempts that would park it.
        if !may_wait && attempt >= ATTEMPTS_MAX && self.transit.queue == DELAY_QUEUE {
            self.store_note(SettleItem::defer(delivery.token()), note).await;
            return drop(delivery.defer());
        }
        // A letter with a note takes one more nack, which stores that.
        if may_wait
            && attempt >= ATTEMPTS_MAX / 2
            && (note.is_none() || attempt >= ATTEMPTS_MAX)
            && let Some(death) = Death::of(delivery.message())
            && self.is_at_least_once(&death.queue, &mut HashSet::new()).await.unwrap_or(true)
        {
            return self.waiting.push(delivery);
        }
        let pause = Duration::from_secs(REROUTE_PAUSE_SECS_MAX.min(attempt.into()));
        self.store_note(SettleItem::nack(delivery.token(), Some(pause)), note).await;
        drop(delivery.nack(pause));
    }

    /// Settles a letter with the header of its served targets. The caller must settle its delivery in the
    /// same way, which tells the consumer.
    async fn store_note(&self, item: SettleItem, note: Option<HeaderChanges>) {
        if let Some(note) = note
            && self.host.features.has(Feature::DedupOptions)
        {
            // After a failure, the next attempt writes it from memory.
            let _ = self.host.client.settle_with_headers(self.transit.queue, self.consumer, item, note).await;
        }
    }
}
