//! The client of an exclusive queue that it creates again and again. Most of these queues end with their only
//! consumer, the others because nobody uses them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_client::{Consumer, Error, Id, Message, QueueSettings};

use super::{Actor, NEVER_PARKED, Phase};
use crate::history::{CallResult, EventKind, ExclusiveEvent};

/// How long a lost consumer keeps its queue: longer than any run, and than any jump of a clock.
const RESUME: Duration = Duration::from_secs(3_600);
/// Time without use after which a queue is deleted.
const EXPIRES: Duration = Duration::from_secs(1);
/// Deadline of `open`.
const OPEN_DEADLINE: Duration = Duration::from_secs(3);

struct ExclusiveClient {
    actor: Actor,
    /// The same in all incarnations. If nobody knows whether the consumer is attached, it can attach again.
    id: Id,
}

pub(super) async fn run(actor: Actor) {
    let id = Id::from_u128(u128::from(actor.shared.new_id()));
    let mut owner = ExclusiveClient { actor, id };
    while owner.works() {
        owner.run_incarnation().await;
    }
    owner.actor.shared.sending.fetch_sub(1, Relaxed);
    // A late creation may have made another queue, whose messages must be consumed.
    while owner.actor.shared.phase() != Phase::Stopped {
        let receiver = owner.actor.client.receiver(owner.actor.queue.name());
        for delivery in receiver.receive(8, Duration::ZERO).await.unwrap_or_default() {
            // If this fails, the message comes again.
            let _ = delivery.ack().await;
        }
        owner.actor.pause(100..200).await;
    }
}

impl ExclusiveClient {
    fn works(&self) -> bool {
        self.actor.shared.phase() == Phase::Work
    }

    fn record(&self, event: ExclusiveEvent) {
        self.actor.recorder.add(EventKind::Exclusive(event));
    }

    async fn run_incarnation(&mut self) {
        let is_owned = self.actor.random.chance(75);
        let settings = QueueSettings {
            resume: Some(RESUME),
            max_deliveries: Some(NEVER_PARKED),
            exclusive: is_owned,
            auto_delete: is_owned,
            expires: (!is_owned).then_some(EXPIRES),
            ..QueueSettings::default()
        };
        let (name, admin) = (self.actor.queue.name(), self.actor.client.admin());
        while admin.create_queue(&name, settings.clone()).await.is_err() {
            if !self.works() {
                return;
            }
            self.actor.pause(50..150).await;
        }
        if !is_owned {
            let _ = self.send().await;
        } else if let Some(consumer) = self.open().await {
            self.record(ExclusiveEvent::Attached);
            for _ in 0..self.actor.random.within(1..5) {
                let sent = self.send().await;
                self.record(ExclusiveEvent::Sent(sent));
                let intruded = self.receive_as_other().await;
                self.record(ExclusiveEvent::OtherReceived(intruded));
                self.actor.pause(20..200).await;
            }
            self.record(ExclusiveEvent::Closing);
            self.leave(consumer).await;
        }
        self.end(is_owned).await;
    }

    async fn open(&mut self) -> Option<Consumer> {
        let builder = self.actor.client.consumer(self.actor.queue.name()).consumer_id(self.id);
        builder.open_deadline(OPEN_DEADLINE).open().await.ok()
    }

    async fn leave(&mut self, consumer: Consumer) {
        if consumer.close().await.is_ok() {
            self.record(ExclusiveEvent::Closed);
            let sent = self.send().await;
            self.record(ExclusiveEvent::Sent(sent));
        }
    }

    async fn send(&mut self) -> CallResult {
        let message = Message::new(self.actor.shared.new_message_number().to_be_bytes().to_vec());
        served(self.actor.client.send(self.actor.queue.name(), [message]).await)
    }

    /// Asks for messages as another consumer.
    async fn receive_as_other(&mut self) -> CallResult {
        let receiver = self.actor.client.receiver(self.actor.queue.name());
        served(receiver.receive(1, Duration::ZERO).await)
    }

    /// Waits until the queue is deleted.
    async fn end(&mut self, is_owned: bool) {
        let (name, admin) = (self.actor.queue.name(), self.actor.client.admin());
        while self.actor.shared.phase() != Phase::Stopped {
            if matches!(served(admin.queue_info(&name).await), CallResult::Gone) {
                return;
            }
            // The queue may never have seen its consumer, or its end.
            if is_owned && let Some(consumer) = self.open().await {
                self.leave(consumer).await;
            }
            self.actor.pause(50..150).await;
        }
    }
}

fn served<T>(result: Result<T, Error>) -> CallResult {
    match result {
        Ok(_) => CallResult::Done,
        Err(Error::QueueNotFound { .. } | Error::QueueGone { .. }) => CallResult::Gone,
        Err(error) => CallResult::Other(error.to_string()),
    }
}
