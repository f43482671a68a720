//! Consumers that defer messages, and ask for them later by their sequences.

use std::collections::VecDeque;
use std::time::Duration;

use rand::RngExt as _;

use super::Actor;
use super::consume::{PAUSE, settle};

/// A consumer asks for the first of its deferred messages when it has this many.
const DEFERRED_MAX: usize = 8;
/// Percentage of messages that are deferred.
const DEFERS: u32 = 30;
/// Percentage of messages that are nacked, deferred ones included.
const NACKS: u32 = 5;

/// Defers some messages, and asks for them later.
pub async fn defer_and_fetch(mut actor: Actor) {
    let receiver = actor.client.receiver(&actor.calls.queue);
    let mut deferred: VecDeque<u64> = VecDeque::new();
    while !actor.must_stop() {
        let place = if deferred.len() < DEFERRED_MAX { None } else { deferred.pop_front() };
        let received = match place {
            Some(place) => actor.calls.receive_deferred(&receiver, place).await,
            None => actor.calls.receive(&receiver, Duration::from_millis(500)).await,
        };
        let chance = actor.random.random_range(0..100);
        match received {
            Ok(Some(delivery)) if place.is_none() && chance < DEFERS => {
                deferred.push_back(delivery.sequence());
                actor.calls.defer(delivery).await;
            }
            Ok(Some(delivery)) => settle(actor.calls.clone(), delivery, chance >= 100 - NACKS).await,
            Ok(None) => {}
            Err(_) => {
                // The answer may have been lost, and the message with it, or nothing was done.
                deferred.extend(place);
                actor.rest(PAUSE).await;
            }
        }
    }
}
