//! What a program does on a slow cluster. It has the client's defaults and retries nothing itself, so each
//! call must succeed, and in time.

use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use futures::{TryFutureExt as _, TryStreamExt as _};
use phalanx_client::{Client, Consumer, Delivery, Error, Message, QueueSettings};

use crate::script::Outcome;
use crate::trace;

/// What a call may take on a fast cluster, which allows for an election and for a client that finds the new
/// leader.
const CALL_TIME: Duration = Duration::from_secs(6);
/// The number of commit times that a call may take in addition. An election takes about five, and the
/// longest call has four commits, each of which may wait for the one before it.
const CALL_COMMITS: u32 = 14;
/// A backup or a move may take as long as so many calls.
const OPERATION_CALLS: u32 = 3;
/// Rejected messages go from the first queue to the second. They are created one after the other, so they
/// are on different shards.
const WORK: &str = "work";
const FAILED: &str = "failed";
/// A lease outlasts every run, so that no message is delivered twice.
const LEASE: Duration = Duration::from_secs(3_600);

/// Clones share the count of messages.
#[derive(Clone)]
pub(super) struct Errands {
    call_time_max: Duration,
    confirmed_count: Rc<Cell<u64>>,
}

impl Errands {
    pub(super) fn new(commit_time: Duration) -> Self {
        Self { call_time_max: CALL_TIME + commit_time * CALL_COMMITS, confirmed_count: Rc::default() }
    }

    pub(super) fn confirmed_count(&self) -> u64 {
        self.confirmed_count.get()
    }

    pub(super) async fn prepare(self, client: Client) -> Outcome {
        let plain = QueueSettings { lease: Some(LEASE), ..QueueSettings::default() };
        let with_target = QueueSettings { dead_letter: Some(FAILED.to_owned()), ..plain.clone() };
        self.timed("create a queue", client.admin().create_queue(FAILED, plain)).await?;
        self.timed("create its source", client.admin().create_queue(WORK, with_target)).await?;
        Ok(())
    }

    /// Sends by a call and on a stream, consumes both messages, and lets the second become a dead letter.
    pub(super) async fn pass_messages(self, client: Client) -> Outcome {
        let first = self.send(&client, WORK).await?;
        let producer = self.timed("open a producer", client.producer(WORK).open()).await?;
        let second = self.confirmed_count().to_string();
        self.timed("send on a stream", producer.send(Message::new(second.clone()))).await?;
        self.confirmed_count.update(|count| count + 1);
        let info = self.timed("read the totals", client.admin().queue_info(WORK)).await?;
        trace::record(&format!("the queue is on shard {}", info.queue.shard));

        let mut consumer = self.timed("open a consumer", client.consumer(WORK).open()).await?;
        let acknowledged = self.next(&mut consumer, &first).await?;
        let rejected = self.next(&mut consumer, &second).await?;
        let settled = futures::future::try_join(acknowledged.ack(), rejected.reject());
        self.timed("settle on a stream", settled).await?;
        // A close has a short deadline of its own, which a change of the leader may use up.
        let closed = consumer.close().or_else(async |error| match error {
            Error::OutcomeUnknown { .. } => Ok(()),
            error => Err(error),
        });
        self.timed("close the consumer", closed).await?;
        self.take(&client, FAILED, &second).await
    }

    pub(super) async fn use_new_queue(self, client: Client) -> Outcome {
        const NAME: &str = "temporary";
        let settings = QueueSettings { lease: Some(LEASE), ..QueueSettings::default() };
        self.timed("create a queue", client.admin().create_queue(NAME, settings)).await?;
        let body = self.send(&client, NAME).await?;
        self.take(&client, NAME, &body).await?;
        self.timed("delete the queue", client.admin().delete_queue(NAME)).await?;
        Ok(())
    }

    /// Makes a backup, and moves a queue with a message in it to the other shard.
    pub(super) async fn operate(self, client: Client) -> Outcome {
        let patient = Self { call_time_max: self.call_time_max * OPERATION_CALLS, ..self.clone() };
        let admin = client.admin();
        let body = self.send(&client, FAILED).await?;
        let backup = async { admin.create_backup().await?.try_collect::<Vec<_>>().await };
        patient.timed("make a backup", backup).await?;

        let from = self.timed("read the totals", admin.queue_info(FAILED)).await?.queue.shard;
        let moved = async {
            admin.move_queue(FAILED, 3 - from).await?;
            while admin.queue_info(FAILED).await?.queue.shard == from {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            Outcome::Ok(())
        };
        patient.timed("move a queue", moved).await?;
        self.take(&client, FAILED, &body).await
    }

    /// Returns the body.
    async fn send(&self, client: &Client, queue: &str) -> Outcome<String> {
        let body = self.confirmed_count().to_string();
        self.timed("send", client.send(queue, [body.clone()])).await?;
        self.confirmed_count.update(|count| count + 1);
        Ok(body)
    }

    async fn next(&self, consumer: &mut Consumer, body: &str) -> Outcome<Delivery> {
        let next = async { Outcome::Ok(consumer.next().await.ok_or("the consumer has ended")??) };
        let delivery = self.timed("get a delivery", next).await?;
        expect_body(&delivery, body)?;
        Ok(delivery)
    }

    /// Receives and acknowledges the next message by calls.
    async fn take(&self, client: &Client, queue: &str, body: &str) -> Outcome {
        let receiver = client.receiver(queue);
        let poll = async {
            loop {
                if let Some(delivery) = receiver.receive(1, Duration::from_secs(1)).await?.pop() {
                    return Outcome::Ok(delivery);
                }
            }
        };
        let delivery = self.timed("receive", poll).await?;
        expect_body(&delivery, body)?;
        self.timed("acknowledge", delivery.ack()).await?;
        Ok(())
    }

    async fn timed<T, E: Display>(
        &self,
        what: &str,
        call: impl IntoFuture<Output = Result<T, E>>,
    ) -> Outcome<T> {
        let began = tokio::time::Instant::now();
        let outcome = tokio::time::timeout(self.call_time_max, call).await;
        trace::record(&format!("{what} took {:?}", began.elapsed()));
        match outcome {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(error)) => Err(format!("{what}: {error}").into()),
            Err(_) => Err(format!("{what}: not within {:?}", self.call_time_max).into()),
        }
    }
}

fn expect_body(delivery: &Delivery, body: &str) -> Outcome {
    if delivery.body() == body.as_bytes() {
        return Ok(());
    }
    Err(format!("message {body} was next, but {:?} has arrived", delivery.body()).into())
}
