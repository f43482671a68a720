//! Ordering groups with a state: the number of the last acknowledged message.

use std::time::Duration;

use rand::RngExt as _;

use super::Actor;
use super::consume::PAUSE;
use crate::history::Kind;

/// Percentage of messages that are nacked.
const NACKS: u32 = 5;

/// Takes one message at a time, and keeps its number as the state of its group.
pub async fn keep(mut actor: Actor) {
    let new_receiver = |actor: &Actor| actor.client.receiver(&actor.calls.queue);
    let mut receiver = new_receiver(&actor);
    while !actor.must_stop() {
        let settled = match actor.calls.receive(&receiver, Duration::from_millis(500)).await {
            Ok(Some(delivery)) if actor.random.random_range(0..100) < NACKS => {
                actor.calls.nack(delivery, Duration::ZERO).await
            }
            Ok(Some(delivery)) => actor.calls.ack_and_keep(&actor.client, delivery).await,
            Ok(None) => Kind::Ok,
            Err(_) => {
                actor.rest(PAUSE).await;
                Kind::Info
            }
        };
        // The old consumer may still have a message in flight. The next one of that group would go to the
        // same consumer, and carry the state from before.
        if settled != Kind::Ok {
            receiver = new_receiver(&actor);
        }
    }
}
