//! Consumers.

use std::time::Duration;

use phalanx_client::{Delivery, Error};
use rand::RngExt as _;
use tokio::task::JoinSet;

use super::Actor;
use super::client::RecordedCalls;

/// Pause after a call that failed.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Most settles that a consumer waits for at once.
const OPEN_MAX: usize = 128;
/// The lease of the queue `mutex`, and of `pauses` at most.
const LEASE_MS: u64 = 3_000;
/// Consumers that rest work for this long and rest for this long, all at the same time, so that messages
/// wait.
const REST_MS: u64 = 1_000;

/// How a consumer works. The first four are percentages of deliveries.
#[derive(Clone, Copy)]
pub struct ConsumerBehaviour {
    /// Nacks.
    pub nacks: u32,
    /// Drops the delivery without settling it.
    pub drops: u32,
    /// Closes its stream after a delivery, and comes back.
    pub leaves: u32,
    /// Settles when the lease is over.
    pub settles_late: u32,
    /// Waits for a message this long, ms.
    pub wait_ms: u64,
    /// Most settles that it waits for at once.
    pub open_max: usize,
    /// The window of its stream.
    pub window: u32,
    /// Rests half of the time.
    pub rests: bool,
    /// Lets the server acknowledge what it delivers.
    pub auto_ack: bool,
    /// Goes on under a new consumer id whenever it may hold a suspect. The receives of a consumer on trial
    /// find nothing, whatever waits in the queue.
    pub avoids_trials: bool,
    /// Gets only the messages that match this. If it is empty, all do.
    pub selector: &'static str,
}

impl Default for ConsumerBehaviour {
    fn default() -> Self {
        Self {
            nacks: 0,
            drops: 0,
            leaves: 0,
            settles_late: 0,
            wait_ms: 500,
            open_max: OPEN_MAX,
            window: 64,
            rests: false,
            auto_ack: false,
            avoids_trials: false,
            selector: "",
        }
    }
}

/// How long the consumer still rests. `None`: it works.
fn rest_left(actor: &Actor, habits: ConsumerBehaviour) -> Option<Duration> {
    let now_ms = actor.shared.recorder.now_ns() / 1_000_000;
    let rests = habits.rests && now_ms / REST_MS % 2 == 1;
    rests.then(|| Duration::from_millis(REST_MS - now_ms % REST_MS))
}

/// Consumes one message after the other, each by a call.
pub async fn by_calls(mut actor: Actor, habits: ConsumerBehaviour) {
    let new_receiver = |actor: &Actor| {
        let receiver = actor.client.receiver(&actor.calls.queue).selector(habits.selector);
        if habits.auto_ack { receiver.auto_ack() } else { receiver }
    };
    let mut receiver = new_receiver(&actor);
    let wait = Duration::from_millis(habits.wait_ms);
    let mut acks = JoinSet::new();
    while !actor.must_stop() {
        if let Some(time) = rest_left(&actor, habits) {
            actor.rest(time).await;
            continue;
        }
        let received = actor.calls.receive(&receiver, wait).await;
        if habits.avoids_trials && may_be_suspect(&received) {
            receiver = new_receiver(&actor);
        }
        match received {
            Ok(Some(_)) if actor.random.random_range(0..100) < habits.drops => {}
            Ok(Some(delivery)) => {
                let chance = actor.random.random_range(0..100);
                if chance < habits.settles_late {
                    let too_long =
                        delivery.lease_left() + Duration::from_millis(actor.random.random_range(0..1_500));
                    actor.rest(too_long).await;
                }
                let nacks = chance >= habits.settles_late && chance < habits.settles_late + habits.nacks;
                acks.spawn(settle(actor.calls.clone(), delivery, nacks));
            }
            Ok(None) => actor.rest(Duration::from_millis(50)).await,
            Err(_) => actor.rest(PAUSE).await,
        }
        while acks.len() >= habits.open_max {
            acks.join_next().await;
        }
        while acks.try_join_next().is_some() {}
    }
    while acks.join_next().await.is_some() {}
}

/// Only a redelivery can be a suspect, and a call that failed may have leased one.
fn may_be_suspect(received: &Result<Option<Delivery>, Error>) -> bool {
    match received {
        Ok(delivery) => delivery.as_ref().is_some_and(|delivery| delivery.redelivery().is_some()),
        Err(_) => true,
    }
}

pub(super) async fn settle(calls: RecordedCalls, delivery: Delivery, nacks: bool) {
    if nacks {
        calls.nack(delivery, Duration::ZERO).await;
    } else {
        calls.ack(delivery).await;
    }
}

/// Consumes by a stream. Settles are sent in the order of deliveries.
pub async fn by_stream(mut actor: Actor, habits: ConsumerBehaviour) {
    while !actor.must_stop() {
        if let Some(time) = rest_left(&actor, habits) {
            actor.rest(time).await;
            continue;
        }
        let builder = actor
            .client
            .consumer(&actor.calls.queue)
            .window(habits.window)
            .selector(habits.selector)
            .settle_deadline(Duration::from_secs(10));
        let builder = if habits.auto_ack { builder.auto_ack() } else { builder };
        let Ok(mut consumer) = builder.open().await else {
            actor.rest(PAUSE).await;
            continue;
        };
        let mut acks = JoinSet::new();
        let mut stop = actor.shared.stop.clone();
        loop {
            let next = tokio::select! {
                next = actor.calls.next(&mut consumer) => next,
                _ = stop.wait_for(|stop| *stop) => None,
            };
            let Some(delivery) = next else { break };
            let chance = actor.random.random_range(0..100);
            if chance < habits.drops {
                drop(delivery);
            } else {
                acks.spawn(settle(actor.calls.clone(), delivery, chance < habits.drops + habits.nacks));
            }
            while acks.len() >= OPEN_MAX {
                acks.join_next().await;
            }
            while acks.try_join_next().is_some() {}
            if actor.random.random_range(0..100) < habits.leaves || rest_left(&actor, habits).is_some() {
                break;
            }
        }
        // Messages that were not settled return to the queue at once.
        let _ = consumer.close().await;
        while acks.join_next().await.is_some() {}
    }
}

/// Takes the lock, holds it for a while (sometimes beyond its lease), and gives it back.
pub async fn lock(mut actor: Actor) {
    let receiver = actor.client.receiver(&actor.calls.queue);
    while !actor.must_stop() {
        match actor.calls.receive(&receiver, Duration::from_secs(1)).await {
            Ok(Some(delivery)) => {
                let is_long = actor.random.random_range(0..100) < 20;
                let hold_ms = if is_long { LEASE_MS + 1_000 } else { actor.random.random_range(0..300) };
                actor.rest(Duration::from_millis(hold_ms)).await;
                actor.calls.nack(delivery, Duration::ZERO).await;
            }
            Ok(None) => {}
            Err(_) => actor.rest(PAUSE).await,
        }
    }
}
