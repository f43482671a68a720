//! The only client of a chain of three queues, on whatever shards. It rejects messages, and follows them as
//! dead letters. Some of its acks come late.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use phalanx_client::{Delivery, Error, Id, Message, QueueSettings, RejectDetails, SettleItem, SettleOutcome};

use super::{Actor, NEVER_PARKED, Phase, number_of};
use crate::history::{CHAIN_LENGTH, DeadLetterEvent, EventKind, Outcome};

/// Most messages of the second queue in half of the runs, so that dead letters have to wait for it.
const LENGTH_MAX: u64 = 4;
/// Most messages of one receive.
const RECEIVE_MAX: u32 = 6;
/// Longest wait of a receive, ms.
const WAIT_MAX_MS: u64 = 60;
/// This header has a line for each time that the message became a dead letter.
const HISTORY_HEADER: &str = "phalanx-dead-letter-history";

struct DeadLetterClient {
    actor: Actor,
    /// Names of the queues, in the order of the chain.
    queues: Vec<String>,
}

pub(super) async fn run(actor: Actor) {
    let names = (1..=CHAIN_LENGTH).map(|number| format!("post-{number}")).collect();
    let mut client = DeadLetterClient { actor, queues: names };
    client.prepare().await;
    while client.actor.shared.phase() == Phase::Work {
        client.send().await;
        let queue = client.actor.random.within(1..CHAIN_LENGTH + 1);
        client.receive(queue).await;
        client.actor.pause(10..120).await;
    }
    client.actor.shared.sending.fetch_sub(1, Relaxed);
    while client.actor.shared.phase() != Phase::Stopped {
        for queue in 1..=CHAIN_LENGTH {
            client.receive(queue).await;
        }
        client.actor.pause(20..100).await;
    }
}

impl DeadLetterClient {
    fn record(&self, event: DeadLetterEvent) {
        self.actor.recorder.add(EventKind::DeadLetter(event));
    }

    /// Creates the last queue first, so that each dead-letter target exists.
    async fn prepare(&mut self) {
        let narrow = self.actor.random.chance(50);
        for at in (0..self.queues.len()).rev() {
            let settings = QueueSettings {
                lease: Some(self.actor.queue.lease),
                length_max: (narrow && at == 1).then_some(LENGTH_MAX),
                max_deliveries: Some(NEVER_PARKED),
                dead_letter: self.queues.get(at + 1).cloned(),
                ..QueueSettings::default()
            };
            let admin = self.actor.client.admin();
            while let Err(error) = admin.create_queue(&self.queues[at], settings.clone()).await {
                crate::trace::record(&format!("create {}: {error}", self.queues[at]));
                self.actor.pause(50..150).await;
            }
        }
    }

    async fn send(&mut self) {
        let message = self.actor.shared.new_message_number();
        let group = self.actor.random.within(0..3).to_be_bytes().to_vec();
        let send = Message::new(Bytes::copy_from_slice(&message.to_be_bytes())).group(group);
        let end = outcome(self.actor.client.send(self.queues[0].clone(), [send]).await);
        self.record(DeadLetterEvent::Sent { message, end });
    }

    async fn receive(&mut self, queue: u64) {
        let wait = Duration::from_millis(self.actor.random.within(0..WAIT_MAX_MS));
        let receiver = self.actor.client.receiver(self.queues[queue as usize - 1].clone());
        let Ok(deliveries) = receiver.receive(RECEIVE_MAX, wait).await else { return };
        for delivery in deliveries {
            let message = number_of(delivery.body());
            let history = delivery.message().headers.get(HISTORY_HEADER).cloned().unwrap_or_default();
            let hops = history.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).count() as u64;
            self.record(DeadLetterEvent::Received { queue, message, hops });
            let rejected = queue < CHAIN_LENGTH && self.actor.random.chance(60);
            let settled = if rejected {
                delivery.reject_with(RejectDetails::new(format!("message {message}"))).await
            } else if self.actor.random.chance(25) {
                self.ack_late(queue, receiver.id(), delivery).await
            } else {
                delivery.ack().await
            };
            self.record(DeadLetterEvent::Settled { queue, message, rejected, end: outcome(settled) });
        }
    }

    /// Gives the message back, and acknowledges it afterwards.
    async fn ack_late(&self, queue: u64, consumer: Id, delivery: Delivery) -> Result<(), Error> {
        let token = delivery.token();
        let ack = SettleItem::late_ack(token, delivery.sequence(), delivery.attempt());
        delivery.nack(Duration::ZERO).await?;
        match self.actor.client.settle_as(&self.queues[queue as usize - 1], consumer, &[ack]).await?[..] {
            [SettleOutcome::Acked] => Ok(()),
            _ => Err(Error::LeaseOver { token }),
        }
    }
}

/// Every error counts as unknown: an earlier attempt may have taken effect, and a repetition cannot know.
fn outcome<T>(result: Result<T, Error>) -> Outcome<()> {
    match result {
        Ok(_) => Outcome::Known(()),
        Err(error) => Outcome::Unknown(error.to_string()),
    }
}
