//! Workloads that only ask where each message has got to: see [`Flow`].

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join3;
use phalanx_client::{Client, Conditions, Delivery, Error, Extended, Message, QueueSettings, TopicSettings};
use tokio::time::{sleep, timeout};

use super::{Actor, CALL_DEADLINE, NEVER_PARKED, Phase, RESUME, SharedState, number_of};
use crate::history::{EventKind, Flow, LedgerEvent, Recorder};
use crate::random::Random;

/// All large bodies together, bytes: more than one entry of any log in the simulation takes.
pub const LARGE_BODIES_BYTES: u64 = 2 * 1024 * 1024;
/// How long a message of the retry loop waits for its next round.
const RETRY_AFTER: Duration = Duration::from_millis(60);
/// Percentage of deliveries in the retry loop that are rejected.
const REJECT_PERCENT: u64 = 92;
/// How long a consumer waits for a message before it looks at the phase.
const WAIT: Duration = Duration::from_millis(300);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What sends and consumes the messages of one flow.
#[derive(Clone)]
pub struct Ledger {
    pub flow: Flow,
    pub client: Client,
    pub recorder: Recorder,
    pub shared: SharedState,
}

pub(super) async fn run(actor: Actor, flow: Flow) {
    let Actor { client, recorder, shared, mut random, .. } = actor;
    let ledger = Ledger { flow, client, recorder, shared };
    let [sending, first, second] = [1, 2, 3].map(|purpose| Random::new(random.next(), purpose));
    let (from, to) = (flow.queues()[0], flow.queues()[flow.queues().len() - 1]);
    let consumers = match flow {
        Flow::Selectors => [Some((from, "half = 'even'")), Some((from, "half = 'odd'"))],
        Flow::Transactions => [Some((from, "")), Some((to, ""))],
        Flow::RetryLoop => [Some((from, "")), None],
        _ => [Some((to, "")), None],
    };
    let consuming = (ledger.consume(consumers[0], first), ledger.consume(consumers[1], second));
    join3(ledger.keep_sending(sending), consuming.0, consuming.1).await;
}

impl Ledger {
    /// Creates the queues, and the backlog of large bodies. Tries until it succeeds.
    pub async fn prepare(&self, lease: Duration, random: &mut Random) {
        while let Err(error) = self.create_queues(lease).await {
            crate::trace::record(&format!("create the queues of {:?}: {error}", self.flow));
            sleep(RETRY_PAUSE).await;
        }
        let mut left = if self.flow == Flow::LargeBodies { LARGE_BODIES_BYTES } else { 0 };
        while left > 0 {
            let bytes = random.within(4_000..120_000);
            left = left.saturating_sub(bytes);
            self.send(1, bytes as usize).await;
        }
    }

    async fn create_queues(&self, lease: Duration) -> Result<(), Error> {
        let (admin, queues) = (self.client.admin(), self.flow.queues());
        let plain = QueueSettings {
            lease: Some(lease),
            resume: Some(RESUME),
            max_deliveries: Some(NEVER_PARKED),
            ..QueueSettings::default()
        };
        let mut first = Extended::from(plain.clone());
        let mut second = plain.clone();
        match self.flow {
            Flow::Forwarding => first.extra.forward_to = Some(queues[1].to_owned()),
            Flow::RetryLoop => {
                first.base.dead_letter = Some(queues[1].to_owned());
                second.ttl = Some(RETRY_AFTER);
            }
            _ => {}
        }
        if let Some(name) = queues.get(1) {
            admin.create_queue(name, second.clone()).await?;
        }
        if matches!(self.flow, Flow::Binding | Flow::LogTransactions) {
            let compact = self.flow == Flow::LogTransactions;
            admin.create_topic(queues[0], TopicSettings { compact, ..TopicSettings::default() }).await?;
            return admin
                .create_binding(queues[0], "all", queues[1], Conditions::default(), None)
                .await
                .map(drop);
        }
        admin.extended().create_queue(queues[0], "", first, Default::default()).await?;
        if self.flow == Flow::RetryLoop {
            second.dead_letter = Some(queues[0].to_owned());
            admin.update_queue(queues[1], second, None).await?;
        }
        Ok(())
    }

    pub(super) fn record(&self, message: u64, event: LedgerEvent) {
        self.recorder.add(EventKind::Ledger { flow: self.flow, message, event });
    }

    /// Sends one batch, with bodies that are padded by `padding_bytes`.
    pub async fn send(&self, count: u64, padding_bytes: usize) {
        let numbers: Vec<u64> = (0..count).map(|_| self.shared.new_message_number()).collect();
        numbers.iter().for_each(|number| self.record(*number, LedgerEvent::Sent));
        let message = |number: &u64| {
            let body = [&number.to_be_bytes()[..], &vec![*number as u8; padding_bytes]].concat();
            Message::new(body).header("half", if number.is_multiple_of(2) { "even" } else { "odd" })
        };
        let messages: Vec<Message> = numbers.iter().map(message).collect();
        if self.client.send(self.flow.queues()[0], messages).await.is_ok() {
            numbers.iter().for_each(|number| self.record(*number, LedgerEvent::Confirmed));
        }
    }

    async fn keep_sending(&self, mut random: Random) {
        // The end of a stream must meet messages that are on their way.
        let pause_ms = if self.flow == Flow::AutoAck { 1..12 } else { 40..240 };
        while self.shared.phase() == Phase::Work {
            if self.flow == Flow::LogTransactions {
                self.interleave_transactions(&mut random).await;
            } else {
                self.send(random.within(1..4), random.within(0..200) as usize).await;
            }
            sleep(Duration::from_millis(random.within(pause_ms.clone()))).await;
        }
        self.shared.sending.fetch_sub(1, Relaxed);
    }

    async fn consume(&self, source: Option<(&str, &str)>, mut random: Random) {
        let Some((queue, selector)) = source else { return };
        while self.shared.phase() != Phase::Stopped {
            let keeps_backlog = self.flow == Flow::LargeBodies && self.shared.phase() == Phase::Work;
            if !keeps_backlog && let Err(error) = self.consume_stream(queue, selector, &mut random).await {
                crate::trace::record(&format!("a consumer of {queue}: {error}"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn consume_stream(&self, queue: &str, selector: &str, random: &mut Random) -> Result<(), Error> {
        let builder = self.client.consumer(queue).selector(selector).open_deadline(CALL_DEADLINE);
        let mut consumer =
            if self.flow == Flow::AutoAck { builder.auto_ack() } else { builder }.open().await?;
        while self.shared.phase() != Phase::Stopped {
            if let Ok(next) = timeout(WAIT, consumer.next()).await {
                self.handle(queue, next.ok_or(Error::Closed)??, random).await;
            }
        }
        consumer.close().await
    }

    /// Whatever becomes of a settle, the message comes again unless it has taken effect.
    async fn handle(&self, queue: &str, delivery: Delivery, random: &mut Random) {
        let queues = self.flow.queues();
        if self.flow == Flow::RetryLoop && self.shared.phase() == Phase::Work && random.chance(REJECT_PERCENT)
        {
            drop(delivery.reject());
        } else if self.flow == Flow::Transactions && queue == queues[0] {
            let onward = Message::new(delivery.body().to_vec());
            let _ = self.client.transaction().ack(delivery).send(queues[1], [onward]).commit().await;
        } else {
            self.record(number_of(delivery.body()), LedgerEvent::Arrived { sequence: delivery.sequence() });
            drop(delivery.ack());
        }
    }
}
