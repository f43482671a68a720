//! Producers.

use std::time::Duration;

use phalanx_client::{Client, Message};
use rand::RngExt as _;
use tokio::task::JoinSet;

use super::Actor;
use super::body::body_of;
use super::client::connect;
use super::queues::TENANT;
use crate::check::delays::delay_of;
use crate::check::expiry::ttl_of;
use crate::check::fairness::tenant_of;
use crate::check::fifo::priority_of;
use crate::check::selectors::colour_of;
use crate::history::{Facts, Kind as End};

/// Number of ordering groups.
const GROUPS: u64 = 8;
/// Deadline of a send.
const SEND_DEADLINE: Duration = Duration::from_secs(8);
/// Most confirmations that a producer waits for at once.
const OPEN_MAX: usize = 64;

/// The kind of messages that a producer sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// Without options.
    Plain,
    /// With an ordering key.
    Grouped,
    /// With a priority, which follows from its number.
    Ranked,
    /// With a tenant, who follows from its number.
    WithTenant,
    /// With a colour for selectors, which follows from its number.
    Coloured,
    /// With a delay, which follows from its number.
    Delayed,
    /// With a time to live, which follows from its number.
    Expiring,
    /// To a topic, with a routing key and a header for patterns and filters.
    Published,
}

fn message(actor: &mut Actor, kind: MessageKind) -> (Message, u64, Facts) {
    let value = actor.shared.recorder.fresh_value();
    let message = Message::new(body_of(value));
    match kind {
        MessageKind::Plain => (message, value, Facts::default()),
        MessageKind::Grouped => {
            let group = actor.random.random_range(0..GROUPS);
            let facts = Facts { group: Some(group), ..Facts::default() };
            (message.group(group.to_string()), value, facts)
        }
        MessageKind::Ranked => (message.priority(priority_of(value)), value, Facts::default()),
        MessageKind::WithTenant => {
            (message.header(TENANT, tenant_of(value).to_string()), value, Facts::default())
        }
        MessageKind::Coloured => (message.header("colour", colour_of(value)), value, Facts::default()),
        MessageKind::Delayed => {
            (message.delay(Duration::from_millis(delay_of(value))), value, Facts::default())
        }
        MessageKind::Expiring => {
            let message = match ttl_of(value) {
                Some(ttl_ms) => message.ttl(Duration::from_millis(ttl_ms)),
                None => message,
            };
            (message, value, Facts::default())
        }
        MessageKind::Published => {
            let parity = if value.is_multiple_of(2) { "even" } else { "odd" };
            let message = message.routing_key(format!("numbers.{parity}")).header("parity", parity);
            (message, value, Facts::default())
        }
    }
}

/// Sends one message after the other, each by a call.
pub async fn by_calls(mut actor: Actor, kind: MessageKind) {
    while !actor.must_stop() {
        let (message, value, facts) = message(&mut actor, kind);
        actor.calls.send(&actor.client, message, value, facts, None).await;
        let pace = actor.shared.send_interval;
        actor.rest(pace).await;
    }
}

/// Sends with a pipelined producer.
pub async fn by_stream(mut actor: Actor, kind: MessageKind) {
    let mut producers = 0;
    while !actor.must_stop() {
        let builder = actor.client.producer(&actor.calls.queue).window(OPEN_MAX);
        let Ok(producer) = builder.send_deadline(SEND_DEADLINE).open().await else {
            actor.rest(Duration::from_millis(200)).await;
            continue;
        };
        producers += 1;
        // Every producer has a number of its own, and counts its sends.
        let name = actor.calls.holder * 1_000_000 + producers;
        let mut confirmations = JoinSet::new();
        let mut place = 0;
        while !actor.must_stop() {
            let (message, value, facts) = message(&mut actor, kind);
            let facts = Facts { producer: Some(name), place: Some(place), ..facts };
            place += 1;
            match actor.calls.enqueue(&producer, message, value, facts).await {
                Ok(confirmation) => drop(confirmations.spawn(confirmation)),
                Err(_) => break,
            }
            while confirmations.len() >= OPEN_MAX {
                confirmations.join_next().await;
            }
            while confirmations.try_join_next().is_some() {}
            let pace = actor.shared.send_interval;
            actor.rest(pace).await;
        }
        while confirmations.join_next().await.is_some() {}
    }
}

/// Sends everything twice: the same request through another node, or another message with the same
/// deduplication id.
pub async fn send_twice(mut actor: Actor) {
    let addresses = actor.shared.addresses.clone();
    let others: Result<Vec<Client>, _> = (0..addresses.len() as u64)
        .map(|node| {
            connect(&addresses, node + (node + actor.calls.holder) % 4 * 64 * addresses.len() as u64, true)
        })
        .collect();
    let Ok(others) = others else { return };
    let mut rounds = 0;
    while !actor.must_stop() {
        rounds += 1;
        let name = actor.calls.holder * 1_000_000 + rounds;
        let mut pick = || others[actor.random.random_range(0..others.len())].clone();
        let (first, second) = (pick(), pick());
        if rounds.is_multiple_of(2) {
            let id = actor.client.random_id();
            let value = actor.shared.recorder.fresh_value();
            let facts = Facts { request: Some(name), ..Facts::default() };
            // At the same time, or one after the other.
            let calls = &actor.calls;
            let send = |client: Client| {
                let facts = facts.clone();
                async move { calls.send(&client, value.to_string().into(), value, facts, Some(id)).await }
            };
            if rounds.is_multiple_of(4) {
                futures::join!(send(first), send(second));
            } else if send(first).await != End::Fail {
                send(second).await;
            }
        } else {
            // A new id, or one that was used before: it is remembered for minutes.
            let earlier = actor.random.random_range(0..rounds.min(200)) & !1;
            let name = if actor.random.random_bool(0.5) { name } else { name - earlier };
            let facts = Facts { dedup: Some(name), ..Facts::default() };
            let calls = &actor.calls;
            let send = |client: Client| {
                let (facts, value) = (facts.clone(), actor.shared.recorder.fresh_value());
                let message = Message::new(value.to_string()).deduplication_id(name.to_string());
                async move { calls.send(&client, message, value, facts, None).await }
            };
            futures::join!(send(first), send(second));
        }
        let pace = actor.shared.send_interval;
        actor.rest(pace).await;
    }
}
