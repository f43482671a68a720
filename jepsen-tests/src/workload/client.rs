//! Clients that record what they do and see.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use phalanx_client::{
    Client, Consumer, Delivery, Error, Id, Message, Metrics, QueueName, Receiver, ReturnReason,
};

use super::body::{number, value_in};
use crate::history::{Facts, Function, Kind, Recorder};

/// Deadlines of calls, with all their repetitions, ms. Some clients give up in the middle of a fault, others
/// wait until it is over.
const CALL_DEADLINES_MS: [u64; 4] = [1_200, 2_000, 3_500, 7_000];

/// A client leaves a node that has owed it an answer for this long.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Given to [`connect`] as `first`, it makes a client with the longest deadline.
pub const LONGEST_DEADLINE: u64 = 3 * 64;

/// Counts the attempts that a client has abandoned. Each of them may still arrive.
#[derive(Clone, Default)]
pub struct AbandonedAttempts(Arc<AtomicU64>);

impl AbandonedAttempts {
    fn count(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Metrics for AbandonedAttempts {
    fn retried(&self, _: Option<QueueName<'_>>, _: &Error) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// Connects to the address at position `first`, counted round, and to the others if that fails. With `stays`,
/// it uses no other one. The deadline of calls follows from `first / 64`.
///
/// # Errors
/// When an address is invalid.
pub fn connect(addresses: &[String], first: u64, stays: bool) -> Result<Client, Error> {
    connect_counting(addresses, first, stays, AbandonedAttempts::default())
}

/// Like [`connect`], with a count of abandoned attempts.
///
/// # Errors
/// When an address is invalid.
pub fn connect_counting(
    addresses: &[String],
    first: u64,
    stays: bool,
    repeats: AbandonedAttempts,
) -> Result<Client, Error> {
    let mut addresses = addresses.to_vec();
    let places = addresses.len().max(1);
    addresses.rotate_left(first as usize % places);
    if stays {
        addresses.truncate(1);
    }
    // This does not depend on which node is the first one.
    let patience = CALL_DEADLINES_MS[(first / 64) as usize % CALL_DEADLINES_MS.len()];
    let builder = Client::builder().addresses(addresses).request_deadline(Duration::from_millis(patience));
    builder.go_to_leader(!stays).stall_timeout(STALL_TIMEOUT).metrics(Arc::new(repeats)).build()
}

/// Whether the outcome of a call is unknown. For all other errors, the checkers hold the client to its word
/// that the call had no effect.
pub(super) fn is_unknown(error: &Error) -> bool {
    use Error as E;
    matches!(
        error,
        E::OutcomeUnknown { .. } | E::ProducerForgotten { .. } | E::Duplicate { .. } | E::Other { .. }
    )
}

/// Makes the calls of one client, and records them.
#[derive(Clone)]
pub struct RecordedCalls {
    /// The history.
    pub recorder: Recorder,
    /// The queue, or the topic.
    pub queue: String,
    /// Number of the consumer that gets the messages.
    pub holder: u64,
    /// Attempts that the client behind the calls has abandoned.
    pub abandoned: AbandonedAttempts,
}

/// The number of a message, from its body. A message that no client has numbered has its sequence.
pub fn value_of(delivery: &Delivery) -> u64 {
    value_in(delivery.body()).unwrap_or_else(|| delivery.sequence())
}

fn reason(reason: Option<ReturnReason>) -> Option<String> {
    let text = match reason? {
        ReturnReason::Nacked => "nacked",
        ReturnReason::Expired => "expired",
        ReturnReason::ConsumerLost => "consumer-lost",
        ReturnReason::GroupReturned => "group-returned",
        ReturnReason::ConsumerClosed => "consumer-closed",
        _ => "other",
    };
    Some(text.to_owned())
}

impl RecordedCalls {
    pub(super) fn facts(&self) -> Facts {
        Facts { queue: Some(self.queue.clone()), ..Facts::default() }
    }

    /// Makes a call. The second result is 1 if an attempt at it was abandoned. This is for clients that make
    /// one call at a time.
    pub(super) async fn attempt<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> (Result<T, Error>, Option<u64>) {
        let before = self.abandoned.count();
        let result = call.await;
        (result, (self.abandoned.count() > before).then_some(1))
    }

    /// Sends a message by one call, under the request id `id` if there is one.
    pub async fn send(
        &self,
        client: &Client,
        message: Message,
        value: u64,
        facts: Facts,
        id: Option<Id>,
    ) -> Kind {
        let facts = facts.over(&self.facts());
        let open = self.recorder.begin(Function::Enqueue, Some(value), facts.clone());
        let id = id.unwrap_or_else(|| client.random_id());
        let (result, late) = self.attempt(client.send_with_id(&self.queue, [message], id)).await;
        self.sent(open, Facts { late, ..facts }, result.map(|sent| sent[0]))
    }

    /// Records how a send has ended.
    fn sent(
        &self,
        open: crate::history::OpenOperation,
        facts: Facts,
        result: Result<phalanx_client::Sent, Error>,
    ) -> Kind {
        match result {
            Ok(sent) => {
                let duplicate = sent.duplicate.then_some(1);
                let facts = Facts { sequence: Some(sent.sequence), duplicate, ..facts };
                self.recorder.end(open, Kind::Ok, None, facts);
                Kind::Ok
            }
            Err(error) => {
                let unknown = is_unknown(&error);
                self.recorder.end_error(open, unknown, error);
                if unknown { Kind::Info } else { Kind::Fail }
            }
        }
    }

    /// Gives a message to a pipelined producer. The returned future ends with the confirmation.
    ///
    /// # Errors
    /// When the producer did not accept it, and sent nothing.
    pub async fn enqueue(
        &self,
        producer: &phalanx_client::Producer,
        message: Message,
        value: u64,
        facts: Facts,
    ) -> Result<impl Future<Output = Kind> + Send + use<>, Error> {
        let facts = facts.over(&self.facts());
        let open = self.recorder.begin(Function::Enqueue, Some(value), facts.clone());
        match producer.enqueue(message).await {
            Ok(confirmation) => {
                let calls = self.clone();
                Ok(async move { calls.sent(open, facts, confirmation.await) })
            }
            Err(error) => {
                let unknown = is_unknown(&error);
                self.recorder.end_error(open, unknown, &error);
                Err(error)
            }
        }
    }

    /// Leases one message by a call; `Ok(None)`: there was none.
    ///
    /// # Errors
    /// When no answer came, or the call was refused.
    pub async fn receive(&self, receiver: &Receiver, wait: Duration) -> Result<Option<Delivery>, Error> {
        self.receive_by(receiver.receive(1, wait), Facts::default()).await
    }

    /// Leases a deferred message by its sequence; `Ok(None)`: it is not deferred any more.
    ///
    /// # Errors
    /// As [`receive`](Self::receive).
    pub async fn receive_deferred(&self, receiver: &Receiver, place: u64) -> Result<Option<Delivery>, Error> {
        let facts = Facts { deferred: Some(1), ..Facts::default() };
        self.receive_by(receiver.receive_parked(&[place]), facts).await
    }

    async fn receive_by(
        &self,
        call: impl Future<Output = Result<Vec<Delivery>, Error>>,
        facts: Facts,
    ) -> Result<Option<Delivery>, Error> {
        let asked = Facts { holder: Some(self.holder), ..facts.over(&self.facts()) };
        let asked_ns = self.recorder.now_ns();
        let open = self.recorder.begin(Function::Dequeue, None, asked.clone());
        match call.await {
            Ok(mut deliveries) => {
                let delivery = deliveries.pop();
                let value = delivery.as_ref().map(value_of);
                let facts = match &delivery {
                    Some(delivery) => Facts { asked_ns: Some(asked_ns), ..self.delivered(delivery) },
                    None => asked,
                };
                self.recorder.end(open, Kind::Ok, value, facts);
                Ok(delivery)
            }
            Err(error) => {
                self.recorder.end_error(open, is_unknown(&error), &error);
                Err(error)
            }
        }
    }

    /// Takes the next delivery of a stream; `None`: the stream has ended.
    pub async fn next(&self, consumer: &mut Consumer) -> Option<Delivery> {
        let delivery = consumer.next().await?.ok()?;
        // It has arrived some time ago, so the operation has no duration, and no time at which it was asked
        // for.
        let asked = Facts { holder: Some(self.holder), ..self.facts() };
        let open = self.recorder.begin(Function::Dequeue, None, asked);
        self.recorder.end(open, Kind::Ok, Some(value_of(&delivery)), self.delivered(&delivery));
        Some(delivery)
    }

    fn delivered(&self, delivery: &Delivery) -> Facts {
        Facts {
            sequence: Some(delivery.sequence()),
            token: Some(delivery.token()),
            attempt: Some(u64::from(delivery.attempt())),
            again: delivery.redelivery().map(|_| 1),
            left_ms: Some(delivery.lease_left().as_millis() as u64),
            group: number(&delivery.message().group),
            state: number(delivery.group_state()),
            holder: Some(self.holder),
            note: reason(delivery.redelivery()),
            ..self.facts()
        }
    }

    /// Acknowledges a delivery.
    pub async fn ack(&self, delivery: Delivery) -> Kind {
        self.settle(Function::Ack, delivery, Facts::default(), Delivery::ack).await
    }

    /// Nacks a delivery.
    pub async fn nack(&self, delivery: Delivery, delay: Duration) -> Kind {
        self.settle(Function::Nack, delivery, Facts::default(), |delivery| delivery.nack(delay)).await
    }

    /// Defers a message until a consumer asks for it.
    pub async fn defer(&self, delivery: Delivery) -> Kind {
        let facts = Facts { deferred: Some(1), ..Facts::default() };
        self.settle(Function::Nack, delivery, facts, Delivery::defer).await
    }

    /// Acknowledges a delivery, and keeps the message's number as the state of its ordering group.
    pub async fn ack_and_keep(&self, client: &Client, delivery: Delivery) -> Kind {
        let state = value_of(&delivery);
        let facts = Facts { state: Some(state), ..Facts::default() };
        let keep = async |delivery| {
            let transaction = client.transaction().ack_and_keep(delivery, state.to_string());
            transaction.commit().await.map(drop)
        };
        self.settle(Function::Ack, delivery, facts, keep).await
    }

    async fn settle<T: Future<Output = Result<(), Error>>>(
        &self,
        f: Function,
        delivery: Delivery,
        facts: Facts,
        settle: impl FnOnce(Delivery) -> T,
    ) -> Kind {
        let token = Some(delivery.token());
        let facts = Facts { token, holder: Some(self.holder), ..facts.over(&self.facts()) };
        let open = self.recorder.begin(f, Some(value_of(&delivery)), facts.clone());
        match settle(delivery).await {
            Ok(()) => {
                self.recorder.end(open, Kind::Ok, None, facts);
                Kind::Ok
            }
            Err(error) => {
                let unknown = is_unknown(&error);
                self.recorder.end_error(open, unknown, error);
                if unknown { Kind::Info } else { Kind::Fail }
            }
        }
    }
}
