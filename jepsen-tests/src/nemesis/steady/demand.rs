//! What a slow cluster must do: each shard sends, delivers and acknowledges, by calls and by streams, and
//! answers a read. The catalog takes a change.

use std::time::{Duration, Instant};

use phalanx_client::{Client, Policy, QueueSettings};

use super::Slowness;
use crate::check::slowness::deadline;
use crate::history::{Facts, Function, Kind, Recorder};
use crate::workload::client::{AbandonedAttempts, RecordedCalls};

/// Pause before a call that has failed is made again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Wait of a receive.
const RECEIVE_WAIT: Duration = Duration::from_millis(500);
/// The number of the consumer, which no client of a workload has.
const HOLDER: u64 = 2_000_000;
/// The policy that is changed. It matches no queue.
const POLICY: &str = "slow-majority";

/// Makes demands of a slow cluster, and notes how long each one took.
pub(super) struct Demands {
    /// It has the default settings, since those must suit a slow cluster, too.
    pub client: Client,
    pub recorder: Recorder,
    /// A queue on each shard.
    pub queues: Vec<String>,
    pub slowness: Slowness,
}

impl Demands {
    /// Makes each demand once. `when` names the situation. Returns whether all were served.
    pub(super) async fn make_all(&self, when: &str) -> bool {
        let of_shards =
            futures::future::join_all(self.queues.iter().map(|queue| self.use_queue(queue, when)));
        let change = self.demand(format!("a change of the catalog {when}"), async || self.change().await);
        let (of_shards, is_changed) = tokio::join!(of_shards, change);
        is_changed && of_shards.into_iter().all(|is_served| is_served)
    }

    async fn use_queue(&self, queue: &str, when: &str) -> bool {
        let calls = RecordedCalls {
            recorder: self.recorder.clone(),
            queue: queue.to_owned(),
            holder: HOLDER,
            abandoned: AbandonedAttempts::default(),
        };
        let read = async || self.client.admin().queue_info(queue).await.map(drop).map_err(|e| e.to_string());
        self.demand(format!("a send to {queue} {when}"), async || self.send(&calls).await).await
            && self.demand(format!("a read of {queue} {when}"), read).await
            && self.demand(format!("a delivery of {queue} {when}"), async || self.consume(&calls).await).await
            && self.demand(format!("a producer of {queue} {when}"), async || self.produce(&calls).await).await
            && self.use_consumer(&calls, when).await
    }

    async fn send(&self, calls: &RecordedCalls) -> Result<(), String> {
        let value = self.recorder.fresh_value();
        let kind = calls.send(&self.client, value.to_string().into(), value, Facts::default(), None).await;
        confirmed(kind, "send")
    }

    async fn consume(&self, calls: &RecordedCalls) -> Result<(), String> {
        let received = calls.receive(&self.client.receiver(&calls.queue), RECEIVE_WAIT).await;
        let Some(delivery) = received.map_err(|error| error.to_string())? else {
            return self.refill(calls).await;
        };
        confirmed(calls.ack(delivery).await, "ack")
    }

    async fn produce(&self, calls: &RecordedCalls) -> Result<(), String> {
        let producer = self.client.producer(&calls.queue).open().await.map_err(|error| error.to_string())?;
        let value = self.recorder.fresh_value();
        let enqueued = calls.enqueue(&producer, value.to_string().into(), value, Facts::default()).await;
        confirmed(enqueued.map_err(|error| error.to_string())?.await, "send")
    }

    async fn use_consumer(&self, calls: &RecordedCalls, when: &str) -> bool {
        let queue = &calls.queue;
        let mut consumer = None;
        let open = async || {
            let opened = self.client.consumer(queue).window(1).open().await;
            consumer = Some(opened.map_err(|error| error.to_string())?);
            Ok(())
        };
        self.demand(format!("a consumer of {queue} {when}"), open).await;
        let Some(mut consumer) = consumer else { return false };
        let take = async || match tokio::time::timeout(RECEIVE_WAIT, calls.next(&mut consumer)).await {
            Ok(delivery) => confirmed(calls.ack(delivery.ok_or("the consumer has ended")?).await, "ack"),
            Err(_) => self.refill(calls).await,
        };
        let is_served = self.demand(format!("a stream's delivery of {queue} {when}"), take).await;
        // The close returns the next delivery, whose lease would otherwise delay the end of the run. It is
        // not demanded, because it gives up after a few seconds by design.
        let _ = consumer.close().await;
        is_served
    }

    /// Ends an attempt that got no message. An earlier one that the client gave up may hold the only one.
    async fn refill(&self, calls: &RecordedCalls) -> Result<(), String> {
        self.send(calls).await?;
        Err("no message".to_owned())
    }

    async fn change(&self) -> Result<(), String> {
        // A policy that differs from the last one cannot be answered without a commit.
        let pattern = format!("{POLICY}-{}", self.recorder.fresh_value());
        let settings = QueueSettings { max_deliveries: Some(1), ..QueueSettings::default() };
        let policy = Policy { name: POLICY.to_owned(), pattern, precedence: 0, settings };
        self.client.admin().put_policy(policy).await.map_err(|error| error.to_string())
    }

    /// Retries `attempt` until it succeeds or the deadline has passed. Returns whether it succeeded.
    async fn demand(&self, what: String, mut attempt: impl AsyncFnMut() -> Result<(), String>) -> bool {
        let sync_ms = self.slowness.durable_ms();
        let round_trip_ms = self.slowness.round_trip_ms;
        let begin = Instant::now();
        let mut last_error = "no response".to_owned();
        let attempts = async {
            while let Err(error) = attempt().await {
                last_error = error;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        let is_served = tokio::time::timeout(deadline(sync_ms, round_trip_ms), attempts).await.is_ok();
        let facts = Facts {
            sync_ms: Some(sync_ms),
            round_trip_ms: Some(round_trip_ms),
            took_ms: Some(begin.elapsed().as_millis() as u64),
            note: Some(what),
            error: (!is_served).then_some(last_error),
            ..Facts::default()
        };
        self.recorder.note(Function::Demand, if is_served { Kind::Ok } else { Kind::Fail }, facts);
        is_served
    }
}

fn confirmed(kind: Kind, what: &str) -> Result<(), String> {
    if kind == Kind::Ok { Ok(()) } else { Err(format!("the {what} was not confirmed")) }
}
