//! The loop of an open stream.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use phalanx_client::{EncodedDelivery, Error, SettleItem};
use phalanx_gateway::deliver::{Feed, Settler, Stall, Urgency};
use tokio::time::{Instant, Interval, MissedTickBehavior, timeout};
use tonic::{Code, Status};

use super::request::{Opening, Update};
use crate::acks::{self, ConsumerId, Holder, NAMED_IDS_MIN, Pacer, Settlement};
use crate::api::streaming_pull_response::SubscriptionProperties;
use crate::grpc::{Requests, Responses};
use crate::subscriber::{Subscriber, is_transient};
use crate::{Call, api};

const RESPONSE_MESSAGES_MAX: usize = 1000;
/// How often a stream looks whether its subscription has changed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long it waits for that, before it goes on with what it knows.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// Size limit of one response, unless a single message is larger. Clients may have gRPC's limit of 4 MiB.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// A lease that lacks less than this counts as whole.
const LEASE_MARGIN: Duration = Duration::from_secs(1);

pub(super) struct Session<'a> {
    call: &'a Call,
    subscriber: Arc<Subscriber>,
    feed: Feed,
    pacer: Pacer,
    settler: Settler<'static, Settlement, Settled>,
    consumer: ConsumerId,
    /// The ack deadline that the client has asked for last.
    lease: Duration,
    has_changed_lease: bool,
    confirmations: Option<api::StreamingPullResponse>,
    takes_empty_responses: bool,
    /// A response is due even without messages, if the client takes such responses.
    owes_response: bool,
    is_half_closed: bool,
    /// The tokens of the response that is being written.
    unwritten: Vec<u64>,
}

/// The result of a settlement. With exactly-once delivery, it holds the confirmations for the client.
type Settled = Result<Option<api::StreamingPullResponse>, Status>;

/// Writes one response, and gives the stream back.
type Write<'r> = BoxFuture<'r, Result<&'r mut Responses, Status>>;

impl<'a> Session<'a> {
    pub(super) fn new(
        call: &'a Call,
        subscriber: Arc<Subscriber>,
        consumer: ConsumerId,
        feed: Feed,
        opening: &Opening,
    ) -> Self {
        Self {
            call,
            subscriber,
            consumer,
            lease: opening.lease,
            has_changed_lease: false,
            pacer: call.state.receipts.pacer(consumer, feed.memory()),
            feed,
            settler: Settler::default(),
            confirmations: None,
            takes_empty_responses: opening.takes_empty_responses,
            owes_response: false,
            is_half_closed: false,
            unwritten: Vec::new(),
        }
    }

    pub(super) async fn run(
        mut self: Box<Self>,
        first: Update,
        requests: &mut Requests,
        responses: &mut Responses,
    ) -> Result<(), Status> {
        self.apply(first);
        let result = self.serve(requests, responses).await;
        let Self { call, subscriber, feed, mut settler, unwritten, .. } = *self;
        feed.pause();
        feed.give_back(unwritten);
        let has_got_all = result.is_ok() && subscriber.is_ordered();
        // In the background, so that the client can reconnect while a new leader is elected.
        call.state.tasks.spawn(async move {
            // A client may leave right behind its last acks.
            while settler.has_work() && settler.work(|all| settle(&subscriber, all)).await.is_ok() {}
            feed.flush().await;
            if has_got_all {
                // If this fails, the messages that have no receipt come again before their deadlines.
                let receipt_for_all = [SettleItem::extend(u64::MAX, None)];
                let _ = subscriber
                    .client
                    .settle_as(&subscriber.subscription.queue, feed.consumer(), &receipt_for_all)
                    .await;
            }
        });
        result
    }

    async fn serve(&mut self, requests: &mut Requests, responses: &mut Responses) -> Result<(), Status> {
        let mut free = Some(responses);
        let mut write: Option<Write<'_>> = None;
        let mut refreshes = ticks(REFRESH_INTERVAL);
        loop {
            if self.feed.was_cut_off() {
                // This node may be cut off, and the client's next stream may reach another.
                return Err(Status::unavailable(
                    "The subscription's leader cannot be reached. Connect again.",
                ));
            }
            if free.is_some() {
                self.feed.resume();
            }
            if let Some(responses) = free.take_if(|_| self.has_response()) {
                write = Some(self.begin_write(responses));
            }
            if self.is_half_closed && write.is_none() && !self.settler.has_work() {
                return Ok(());
            }
            let may_settle = self.settler.has_work() && self.confirmations.is_none();
            let may_read = self.settler.has_room() && !self.is_half_closed;
            let count_min = self.count_min().filter(|_| free.is_some());
            let has_news = |feed: &Feed| {
                feed.was_cut_off()
                    || count_min
                        .is_some_and(|count| feed.is_paused() || feed.has_run(count, RESPONSE_BYTES_MAX))
            };
            tokio::select! {
                biased;
                // Before the write: a client that has gone, or whose login has ended, gets nothing more.
                request = requests.next(), if may_read => match request? {
                    Some(request) => self.apply(Update::read(request)?),
                    None => self.is_half_closed = true,
                },
                Some(written) = OptionFuture::from(write.as_mut()) => {
                    free = Some(written?);
                    write = None;
                    self.unwritten = Vec::new();
                }
                settled = self.settler.work(|all| settle(&self.subscriber, all)), if may_settle => {
                    self.confirmations = settled?;
                }
                () = self.pacer.wait(), if self.pacer.is_waiting() => {}
                _ = refreshes.tick() => Box::pin(self.refresh()).await?,
                news = self.feed.until(has_news) => news.map_err(|error| self.end_of(error))?,
            }
        }
    }

    fn apply(&mut self, update: Update) {
        if let Some(lease) = update.lease.filter(|lease| *lease != self.lease) {
            self.lease = lease;
            self.feed.set_lease(lease);
            if self.subscriber.is_ordered() {
                // Extending those on their way would count as the client's receipt, so they are leased anew.
                self.feed.give_back([]);
            } else {
                self.has_changed_lease = true;
            }
        }
        self.owes_response |= update.is_ping;
        self.settler.add(update.settlements, update.bytes, Urgency::Awaited);
    }

    /// How many messages are worth a response; `None` if the client takes no more.
    fn count_min(&self) -> Option<usize> {
        (!self.is_half_closed).then(|| if self.pacer.is_waiting() { NAMED_IDS_MIN } else { 1 })
    }

    fn has_response(&self) -> bool {
        (self.owes_response && self.takes_empty_responses)
            || self.confirmations.is_some()
            || self.count_min().is_some_and(|count| self.feed.has_run(count, RESPONSE_BYTES_MAX))
    }

    fn begin_write<'r>(&mut self, responses: &'r mut Responses) -> Write<'r> {
        let subscriber = Arc::clone(&self.subscriber);
        let count_max = if self.is_half_closed || self.confirmations.is_some() {
            0
        } else if subscriber.is_exactly_once() {
            // Clients send one receipt for a response, and drop the messages that its error names.
            NAMED_IDS_MIN
        } else {
            RESPONSE_MESSAGES_MAX
        };
        let batch = self.feed.take(count_max, RESPONSE_BYTES_MAX);
        if let Some(last) = batch.last().filter(|_| subscriber.is_exactly_once()) {
            self.pacer.expect_receipt(last.token());
        }
        let consumer = self.consumer;
        let holder = Holder::stream(consumer, self.lease);
        let response = api::StreamingPullResponse {
            received_messages: batch.iter().map(|one| subscriber.present(holder, &one.decode())).collect(),
            // In every response: Java and Go switch both off when one comes without them.
            subscription_properties: Some(SubscriptionProperties {
                exactly_once_delivery_enabled: subscriber.is_exactly_once(),
                message_ordering_enabled: subscriber.is_ordered(),
            }),
            ..self.confirmations.take().unwrap_or_default()
        };
        // Those that were on their way at a change have the former lease.
        let current = self.lease - LEASE_MARGIN..=self.lease;
        let outdated =
            batch.iter().filter(|one| self.has_changed_lease && !current.contains(&one.lease_left()));
        let extensions: Vec<_> =
            outdated.map(|one| SettleItem::extend(one.token(), Some(self.lease))).collect();
        self.owes_response = false;
        self.unwritten = batch.iter().map(EncodedDelivery::token).collect();
        let pool = self.call.state.memory.clone();
        Box::pin(async move {
            if !extensions.is_empty() {
                let queue = &subscriber.subscription.queue;
                let extended =
                    Box::pin(subscriber.client.settle_as(queue, consumer.into(), &extensions)).await;
                extended.map_err(|error| subscriber.status_of(error))?;
            }
            responses.send(response, batch, &pool).await?;
            Ok(responses)
        })
    }

    async fn refresh(&mut self) -> Result<(), Status> {
        let name = &self.subscriber.subscription.name;
        let current = match timeout(REFRESH_TIMEOUT, Subscriber::pulling(self.call, name)).await {
            Ok(Ok(current)) => current,
            Ok(Err(status)) if !is_transient(&status) => return Err(status),
            _ => return Ok(()),
        };
        if current.subscription.uid != self.subscriber.subscription.uid {
            return Err(name.not_found());
        }
        if current.returns_last() != self.subscriber.returns_last() {
            return Err(Status::unavailable("The subscription's policies have changed. Connect again."));
        }
        self.owes_response |= current.is_exactly_once() != self.subscriber.is_exactly_once();
        self.subscriber = Arc::new(current);
        Ok(())
    }

    /// Clients reconnect after `UNAVAILABLE`, and give up after most other codes.
    fn end_of(&self, error: Error) -> Status {
        let status = self.subscriber.status_of(error);
        // A new stream gets further messages only if the limit was that of this one.
        if self.feed.stall() == Some(Stall::Queue) {
            let subscription = &self.subscriber.subscription.name;
            tracing::warn!(%subscription, why = status.message(), "a subscriber gets no more until it acks");
        }
        match status.code() {
            Code::NotFound | Code::PermissionDenied => status,
            _ => Status::unavailable(status.message()),
        }
    }
}

fn settle(subscriber: &Arc<Subscriber>, settlements: Vec<Settlement>) -> BoxFuture<'static, Settled> {
    let subscriber = Arc::clone(subscriber);
    Box::pin(async move {
        let verdicts = acks::settle(&subscriber, &settlements).await?;
        Ok(verdicts.map(|verdicts| acks::confirmations(settlements, verdicts)))
    })
}

fn ticks(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
