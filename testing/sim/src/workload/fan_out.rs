//! The only client of a topic. Some of its subscriptions and bindings exist from the beginning, others come
//! and go.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use phalanx_client::{Conditions, Error, Message, Place, QueueSettings, SubscriptionSettings, TopicSettings};

use super::{Actor, DEDUP_WINDOW, NEVER_PARKED, Phase, RESUME, number_of};
use crate::history::{Attributes, EventKind, FIRST_BINDING, FanOutEvent, Outcome, PublishResult, conditions};

/// Subscriptions 1 to this exist from the beginning, one for each condition.
const FIRST: u64 = 4;
/// Most subscriptions that are added later.
const LATER_MAX: u64 = 4;
/// Bindings that exist from the beginning, each with another condition. The first one leads through another
/// topic.
const FIRST_BINDINGS: u64 = 3;
/// Most bindings that are added later.
const LATER_BINDINGS_MAX: u64 = 3;
/// Most messages in every other queue that a binding feeds.
const BOUND_LENGTH_MAX: u64 = 6;
/// Most messages of one receive.
const RECEIVE_MAX: u32 = 6;
/// Most seeks to the first message.
const REWINDS_MAX: u64 = 3;
/// The topic keeps its messages for longer than any run.
const RETAIN: Duration = Duration::from_secs(3_600);
/// Longest wait of a receive, ms.
const WAIT_MAX_MS: u64 = 60;

struct TopicClient {
    actor: Actor,
    /// Subscriptions that exist.
    subscriptions: Vec<u64>,
    /// Number of the newest subscription.
    newest_subscription: u64,
    rewinds: u64,
    /// Bindings that exist.
    live_bindings: Vec<u64>,
    /// Number of bindings that were ever requested.
    binding_count: u64,
    /// Bindings whose queues exist, also when the binding is deleted.
    fed_queues: Vec<u64>,
}

pub(super) async fn run(actor: Actor) {
    let (there, bound, fed) = (Vec::new(), Vec::new(), Vec::new());
    let mut client = TopicClient {
        actor,
        subscriptions: there,
        newest_subscription: 0,
        rewinds: 0,
        live_bindings: bound,
        binding_count: 0,
        fed_queues: fed,
    };
    client.prepare().await;
    while client.works() {
        client.publish().await;
        match client.actor.random.within(0..100) {
            0..6 if client.newest_subscription < FIRST + LATER_MAX => {
                client.newest_subscription += 1;
                let from_start = client.actor.random.chance(50);
                client.subscribe(client.newest_subscription, from_start).await;
            }
            6..10 => client.unsubscribe().await,
            10..12 if client.rewinds < REWINDS_MAX => {
                client.rewinds += 1;
                let subscription = *client.actor.random.pick(&client.subscriptions);
                client.rewind(subscription).await;
            }
            12..16 if client.binding_count < FIRST_BINDINGS + LATER_BINDINGS_MAX => {
                let from_start = client.actor.random.chance(50);
                client.bind(from_start).await;
            }
            16..18 => client.unbind().await,
            18..50 => {
                let subscription = *client.actor.random.pick(&client.subscriptions);
                client.receive(subscription).await;
            }
            50..75 => {
                let binding = *client.actor.random.pick(&client.fed_queues);
                client.receive_carried(binding).await;
            }
            _ => {}
        }
        client.actor.pause(10..120).await;
    }
    client.actor.shared.sending.fetch_sub(1, Relaxed);
    while client.actor.shared.phase() != Phase::Stopped {
        for subscription in client.subscriptions.clone() {
            client.receive(subscription).await;
        }
        for binding in client.fed_queues.clone() {
            client.receive_carried(binding).await;
        }
        client.actor.pause(20..100).await;
    }
}

impl TopicClient {
    fn works(&self) -> bool {
        self.actor.shared.phase() == Phase::Work
    }

    /// A deletion names the uid that it has looked up, and a restore gives everything a new one.
    fn may_have_deleted_another(&self) -> bool {
        self.actor.shared.is_restored.load(Relaxed)
    }

    fn record(&self, event: FanOutEvent) {
        self.actor.recorder.add(EventKind::FanOut(event));
    }

    fn name(&self) -> String {
        format!("topic-{}", self.actor.queue.number)
    }

    /// Creates the topic, and the first subscriptions and bindings. Tries until it succeeds.
    async fn prepare(&mut self) {
        let settings = TopicSettings {
            dedup_window: Some(DEDUP_WINDOW),
            retain: Some(RETAIN),
            ..TopicSettings::default()
        };
        while self.actor.client.admin().create_topic(&self.name(), settings.clone()).await.is_err() {
            self.actor.pause(50..150).await;
        }
        self.newest_subscription = FIRST;
        for number in 1..=FIRST {
            self.subscribe(number, false).await;
        }
        for _ in 0..FIRST_BINDINGS {
            self.bind(false).await;
        }
    }

    /// Creates a queue, and a binding that feeds it. The first binding of all leads through a topic of its
    /// own.
    async fn bind(&mut self, from_start: bool) {
        let number = FIRST_BINDING + self.binding_count;
        self.binding_count += 1;
        self.record(FanOutEvent::CreateRequested { subscription: number });
        if from_start {
            self.record(FanOutEvent::Rewinding { subscription: number });
        }
        let (queue, topic, name) = (self.fed_by(number), self.name(), format!("b{number}"));
        let length_max = number.is_multiple_of(2).then_some(BOUND_LENGTH_MAX);
        let (lease, max_deliveries) = (Some(self.actor.queue.lease), Some(NEVER_PARKED));
        let settings = QueueSettings { lease, length_max, max_deliveries, ..QueueSettings::default() };
        let admin = self.actor.client.admin();
        while admin.create_queue(&queue, settings.clone()).await.is_err() {
            self.actor.pause(50..150).await;
        }
        let mut target = queue;
        if number == FIRST_BINDING {
            let hub = format!("{topic}-hub");
            while admin.create_topic(&hub, TopicSettings::default()).await.is_err() {
                self.actor.pause(50..150).await;
            }
            while admin.create_binding(&hub, &name, &target, Conditions::default(), None).await.is_err() {
                self.actor.pause(50..150).await;
            }
            target = hub;
        }
        let place = if from_start { Place::Earliest } else { Place::Latest };
        let (pattern, filter) = conditions(number);
        let taken = Conditions { pattern: pattern.to_owned(), filter: filter.to_owned() };
        while let Err(error) =
            admin.create_binding(&topic, &name, &target, taken.clone(), Some(place.clone())).await
        {
            crate::trace::record(&format!("bind {name}: {error}"));
            self.actor.pause(50..150).await;
        }
        self.record(FanOutEvent::Created { subscription: number });
        if from_start {
            self.record(FanOutEvent::Rewound { subscription: number });
        }
        self.live_bindings.push(number);
        self.fed_queues.push(number);
    }

    /// The queue that a binding feeds.
    fn fed_by(&self, binding: u64) -> String {
        format!("{}-fed-{binding}", self.name())
    }

    /// Deletes a binding that was added later, whatever waits for it.
    async fn unbind(&mut self) {
        let Some(at) = self.live_bindings.iter().position(|number| *number >= FIRST_BINDING + FIRST_BINDINGS)
        else {
            return;
        };
        let number = self.live_bindings.remove(at);
        self.record(FanOutEvent::DeleteRequested { subscription: number });
        let (topic, name) = (self.name(), format!("b{number}"));
        let admin = self.actor.client.admin();
        loop {
            match admin.delete_binding(&topic, &name).await {
                Ok(()) if self.may_have_deleted_another() => {}
                Ok(()) | Err(Error::QueueNotFound { .. }) => return,
                Err(error) => crate::trace::record(&format!("unbind {name}: {error}")),
            }
            self.actor.pause(50..150).await;
        }
    }

    /// Creates a subscription that starts with the next message, or with the first one.
    async fn subscribe(&mut self, number: u64, from_start: bool) {
        self.record(FanOutEvent::CreateRequested { subscription: number });
        if from_start {
            self.record(FanOutEvent::Rewinding { subscription: number });
        }
        let place = if from_start { Place::Earliest } else { Place::Latest };
        let (pattern, filter) = conditions(number);
        let settings = SubscriptionSettings {
            pattern: pattern.to_owned(),
            filter: filter.to_owned(),
            lease: Some(self.actor.queue.lease),
            resume: Some(RESUME),
            max_deliveries: Some(NEVER_PARKED),
            ..SubscriptionSettings::default()
        };
        let (topic, name) = (self.name(), format!("s{number}"));
        let admin = self.actor.client.admin();
        while let Err(error) =
            admin.create_subscription_at(&topic, &name, settings.clone(), place.clone()).await
        {
            crate::trace::record(&format!("subscribe {name}: {error}"));
            self.actor.pause(50..150).await;
        }
        self.record(FanOutEvent::Created { subscription: number });
        if from_start {
            self.record(FanOutEvent::Rewound { subscription: number });
        }
        self.subscriptions.push(number);
    }

    /// Seeks a subscription to the first message.
    async fn rewind(&mut self, number: u64) {
        self.record(FanOutEvent::Rewinding { subscription: number });
        let (topic, name) = (self.name(), format!("s{number}"));
        let admin = self.actor.client.admin();
        while let Err(error) = admin.seek_subscription(&topic, &name, Place::Earliest).await {
            crate::trace::record(&format!("rewind {name}: {error}"));
            self.actor.pause(50..150).await;
        }
        self.record(FanOutEvent::Rewound { subscription: number });
    }

    /// Deletes a subscription that was added later, whatever waits for it.
    async fn unsubscribe(&mut self) {
        let Some(at) = self.subscriptions.iter().position(|number| *number > FIRST) else { return };
        let number = self.subscriptions.remove(at);
        self.record(FanOutEvent::DeleteRequested { subscription: number });
        let (topic, name) = (self.name(), format!("s{number}"));
        let admin = self.actor.client.admin();
        loop {
            match admin.delete_subscription(&topic, &name).await {
                Ok(()) if self.may_have_deleted_another() => {}
                Ok(()) | Err(Error::QueueNotFound { .. }) => return,
                Err(error) => crate::trace::record(&format!("unsubscribe {name}: {error}")),
            }
            self.actor.pause(50..150).await;
        }
    }

    async fn publish(&mut self) {
        let message = self.actor.shared.new_message_number();
        let look = Attributes { is_a: self.actor.random.chance(50), n: self.actor.random.within(1..4) };
        let key = if look.is_a { "a" } else { "b" };
        let body = Bytes::copy_from_slice(&message.to_be_bytes());
        let send = Message::new(body).routing_key(key).header("n", look.n.to_string());
        let end = match self.actor.client.send(self.name(), [send]).await {
            Ok(sent) => match sent.first() {
                Some(sent) => {
                    Outcome::Known(PublishResult { sequence: sent.sequence, matched: sent.matched })
                }
                None => Outcome::Unknown("an empty answer".to_owned()),
            },
            Err(error) if error.is_outcome_unknown() => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::Refused(error.to_string()),
        };
        self.record(FanOutEvent::Published { message, attributes: look, end });
    }

    async fn receive(&mut self, subscription: u64) {
        let queue = format!("{}/s{subscription}", self.name());
        self.receive_from(&queue, |message, sequence| FanOutEvent::Delivered {
            subscription,
            message,
            sequence,
        })
        .await;
    }

    /// Receives what a binding has forwarded.
    async fn receive_carried(&mut self, binding: u64) {
        let queue = self.fed_by(binding);
        self.receive_from(&queue, |message, sequence| FanOutEvent::Forwarded { binding, message, sequence })
            .await;
    }

    async fn receive_from(&mut self, queue: &str, event: impl Fn(u64, u64) -> FanOutEvent) {
        let wait = Duration::from_millis(self.actor.random.within(0..WAIT_MAX_MS));
        let receiver = self.actor.client.receiver(queue);
        let Ok(deliveries) = receiver.receive(RECEIVE_MAX, wait).await else { return };
        for delivery in deliveries {
            let (message, sequence) = (number_of(delivery.body()), delivery.sequence());
            self.record(event(message, sequence));
            let gives_back = self.works() && self.actor.random.chance(20);
            let settled = if gives_back { delivery.nack(Duration::ZERO).await } else { delivery.ack().await };
            if let Err(error) = settled {
                crate::trace::record(&format!("settle {sequence} of {queue}: {error}"));
            }
        }
    }
}
