//! Queues that are deleted and created again under load. For each name one client decides whether there is a
//! queue. Others use the name as if it were always the same queue, with tokens and deduplication ids of
//! earlier incarnations.

use std::time::Duration;

use phalanx_client::{Client, Delivery, Error, Message, QueueSettings};
use rand::RngExt as _;
use tokio::task::JoinSet;

use super::client::{RecordedCalls, is_unknown};
use super::consume::settle;
use super::{Actor, lease};
use crate::history::{Facts, Function, Kind};

/// Number of deduplication ids: few enough for every incarnation to use those of the one before.
const DEDUP_IDS: u64 = 3;
/// Most deliveries that a client keeps for later.
const HELD_MAX: usize = 12;
/// Pause after a call that failed.
const PAUSE: Duration = Duration::from_millis(100);
/// After the faults, the queue must be created within this time.
const LAST_LIFE_DEADLINE: Duration = Duration::from_secs(60);

impl RecordedCalls {
    /// Creates the queue, or finds the one that exists.
    async fn create(&self, client: &Client, settings: QueueSettings) -> Kind {
        let open = self.recorder.begin(Function::Create, None, self.facts());
        let (result, late) = self.attempt(client.admin().create_queue(&self.queue, settings)).await;
        match result {
            Ok(made) => {
                self.recorder.end(
                    open,
                    Kind::Ok,
                    None,
                    Facts { uid: Some(made.uid), late, ..Facts::default() },
                );
                Kind::Ok
            }
            Err(error) => self.failed(open, late, &error),
        }
    }

    /// Deletes the queue. This also succeeds when there is none.
    async fn delete(&self, client: &Client) -> Kind {
        let open = self.recorder.begin(Function::Delete, None, self.facts());
        let (result, late) = self.attempt(client.admin().delete_queue(&self.queue)).await;
        match result {
            Ok(()) | Err(Error::QueueNotFound { .. }) => {
                self.recorder.end(open, Kind::Ok, None, Facts { late, ..Facts::default() });
                Kind::Ok
            }
            Err(error) => self.failed(open, late, &error),
        }
    }

    /// Records a failure. If an attempt was abandoned the outcome is unknown, whatever the last attempt has
    /// returned.
    fn failed(&self, open: crate::history::OpenOperation, late: Option<u64>, error: &Error) -> Kind {
        let kind = if late.is_some() || is_unknown(error) { Kind::Info } else { Kind::Fail };
        self.recorder.end_error(open, kind == Kind::Info, error);
        kind
    }
}

/// Creates the queue and deletes it, again and again. In the end there is one.
pub async fn recreate(mut actor: Actor) {
    while !actor.must_stop() {
        if actor.calls.create(&actor.client, lease(8)).await != Kind::Ok {
            actor.rest(PAUSE).await;
            continue;
        }
        let life = Duration::from_millis(actor.random.random_range(300..2_500));
        actor.rest(life).await;
        while !actor.must_stop() && actor.calls.delete(&actor.client).await != Kind::Ok {
            actor.rest(PAUSE).await;
        }
        let none = Duration::from_millis(actor.random.random_range(0..150));
        actor.rest(none).await;
    }
    let last = async {
        while actor.calls.create(&actor.client, lease(8)).await != Kind::Ok {
            tokio::time::sleep(PAUSE).await;
        }
    };
    // If this fails, the queue cannot be emptied, and the history says so.
    let _ = tokio::time::timeout(LAST_LIFE_DEADLINE, last).await;
}

/// Sends, whether the queue exists or not.
pub async fn send(mut actor: Actor) {
    while !actor.must_stop() {
        let value = actor.shared.recorder.fresh_value();
        let mut message = Message::new(value.to_string());
        let dedup = actor.random.random_bool(0.3).then(|| actor.random.random_range(0..DEDUP_IDS));
        if let Some(id) = dedup {
            message = message.deduplication_id(id.to_string());
        }
        let facts = Facts { dedup, ..Facts::default() };
        let sent = actor.calls.send(&actor.client, message, value, facts, None).await;
        let pause = if sent == Kind::Ok { actor.shared.send_interval } else { PAUSE };
        actor.rest(pause).await;
    }
}

/// Receives, and settles at once, or much later.
pub async fn receive(mut actor: Actor) {
    let mut receiver = actor.client.receiver(&actor.calls.queue);
    let mut held: Vec<Delivery> = Vec::new();
    let mut settles = JoinSet::new();
    while !actor.must_stop() {
        match actor.calls.receive(&receiver, Duration::from_millis(200)).await {
            Ok(Some(delivery)) => match actor.random.random_range(0..100) {
                chance @ 0..60 => {
                    settles.spawn(settle(actor.calls.clone(), delivery, chance >= 50));
                }
                _ => held.push(delivery),
            },
            Ok(None) => {}
            Err(error) => {
                if matches!(error, Error::QueueNotFound { .. } | Error::QueueGone { .. }) {
                    // Deliveries that it still has belong to the old queue.
                    receiver = actor.client.receiver(&actor.calls.queue);
                }
                actor.rest(PAUSE).await;
            }
        }
        if held.len() > HELD_MAX || (!held.is_empty() && actor.random.random_bool(0.15)) {
            let old = held.swap_remove(actor.random.random_range(0..held.len()));
            settles.spawn(settle(actor.calls.clone(), old, actor.random.random_bool(0.3)));
        }
        while settles.try_join_next().is_some() {}
    }
    for old in held {
        settles.spawn(settle(actor.calls.clone(), old, false));
    }
    while settles.join_next().await.is_some() {}
}
