//! The only client of a queue whose messages have delays, times to live and priorities, and are parked after
//! three deliveries.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_proto::v1;

use super::receiver::body_of;
use super::single_attempt::{CallError, SingleAttemptClient};
use super::{Actor, Phase, RESUME, number_of};
use crate::history::{
    Action, DELIVERIES_MAX, DeliveryOptions, DeliveryOptionsEvent, EventKind, Outcome, TimedDelivery,
};

/// Short, so that messages that nobody settles come again within a run.
const LEASE: Duration = Duration::from_millis(700);
/// Longest delay and longest time to live, ms.
const DELAY_AND_TTL_MAX_MS: u64 = 600;
/// Most messages of one receive.
const RECEIVE_MAX: u64 = 4;

struct OptionsClient {
    actor: Actor,
    calls: SingleAttemptClient,
    holder: u64,
    /// The producer, and the number of its next batch.
    producer: (u64, u64),
}

pub(super) async fn run(actor: Actor) {
    let once = SingleAttemptClient::new(&actor);
    let (holder, producer) = (actor.shared.new_id(), (actor.shared.new_id(), 1));
    let mut user = OptionsClient { actor, calls: once, holder, producer };
    user.create().await;
    while user.works() {
        user.send().await;
        user.receive().await;
        if user.actor.random.chance(10) {
            user.redrive().await;
        }
        user.actor.pause(5..80).await;
    }
    user.actor.shared.sending.fetch_sub(1, Relaxed);
    while user.actor.shared.phase() != Phase::Stopped {
        user.redrive().await;
        user.receive().await;
        user.actor.pause(20..100).await;
    }
}

impl OptionsClient {
    fn works(&self) -> bool {
        self.actor.shared.phase() == Phase::Work
    }

    fn record(&self, event: DeliveryOptionsEvent) {
        self.actor.recorder.add(EventKind::DeliveryOptions(event));
    }

    /// Creates the queue, unless the work phase is over before that.
    async fn create(&mut self) {
        let millis = |duration: Duration| duration.as_millis() as u64;
        let settings = v1::QueueSettings {
            lease_ms: millis(LEASE),
            resume_ms: millis(RESUME),
            max_deliveries: DELIVERIES_MAX,
            ..Default::default()
        };
        while self.works() && self.calls.create(&mut self.actor, settings.clone()).await.is_err() {
            self.actor.pause(20..100).await;
        }
    }

    fn draw_options(&mut self) -> DeliveryOptions {
        let random = &mut self.actor.random;
        let delay_ms = if random.chance(30) { random.within(1..DELAY_AND_TTL_MAX_MS) } else { 0 };
        let ttl_ms = if random.chance(30) { random.within(1..DELAY_AND_TTL_MAX_MS) } else { 0 };
        DeliveryOptions { delay_ms, ttl_ms, priority: *random.pick(&[0, 0, 1, 31]) }
    }

    async fn send(&mut self) {
        let count = self.actor.random.within(1..4);
        let (mut messages, mut batches) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let (number, options) = (self.actor.shared.new_message_number(), self.draw_options());
            batches.push(v1::Message {
                body: bytes::Bytes::copy_from_slice(&number.to_be_bytes()),
                delay_ms: (options.delay_ms > 0).then_some(options.delay_ms),
                ttl_ms: options.ttl_ms,
                priority: options.priority,
                ..Default::default()
            });
            messages.push((number, options));
        }
        let (producer, first) = self.producer;
        let (stored, end) = self.calls.send(&mut self.actor, producer, first, batches).await;
        self.producer = match end {
            Ok(()) => (producer, first + count),
            Err(_) => (self.actor.shared.new_id(), 1),
        };
        let mut stored = stored.into_iter();
        for (message, options) in messages {
            let end =
                stored.next().map_or_else(|| Outcome::Unknown("not confirmed".to_owned()), Outcome::Known);
            self.record(DeliveryOptionsEvent::Sent { message, options, end });
        }
    }

    async fn redrive(&mut self) {
        self.calls.redrive(&mut self.actor).await;
        self.record(DeliveryOptionsEvent::Redriven);
    }

    async fn receive(&mut self) {
        let count = self.actor.random.within(1..RECEIVE_MAX + 1) as u32;
        let deliveries = self.calls.receive(&mut self.actor, self.holder, count).await.unwrap_or_default();
        for delivery in &deliveries {
            self.record(DeliveryOptionsEvent::Delivered(TimedDelivery {
                token: delivery.token,
                sequence: delivery.sequence,
                message: number_of(&body_of(delivery)),
                attempt: delivery.attempt,
                is_redelivery: delivery.redelivery != v1::ReturnReason::Unspecified as i32,
                enqueued_ms: delivery.enqueued_ms,
            }));
        }
        for delivery in deliveries {
            let dice = if self.works() { self.actor.random.within(0..100) } else { 0 };
            match dice {
                0..50 => self.settle(delivery.token, Action::Ack).await,
                50..85 => self.settle(delivery.token, Action::Nack { delay_ms: 0 }).await,
                85..90 => self.settle(delivery.token, Action::Reject).await,
                90..95 => self.settle(delivery.token, Action::Defer).await,
                _ => {}
            }
        }
    }

    async fn settle(&mut self, token: u64, action: Action) {
        let end = match self.calls.settle(&mut self.actor, self.holder, token, action).await {
            Ok(end) => end,
            Err(CallError::QueueGone | CallError::Refused) => Outcome::Refused("nothing was done".to_owned()),
            Err(CallError::Unknown(why)) => Outcome::Unknown(why),
        };
        self.record(DeliveryOptionsEvent::Settled { token, action, end });
    }
}
