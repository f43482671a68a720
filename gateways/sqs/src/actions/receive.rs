//! `ReceiveMessage`.
//!
//! A consumer id holds the leases. In a standard queue a fixed number of ids serves all receives. In a FIFO
//! queue each receive has an id of its own, because Phalanx gives further messages of a group to whoever
//! holds it, and SQS gives them to nobody. The ids are derived from the request, so that a retry has the same
//! id, even at another node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use phalanx_client::limits::QUEUE_IN_FLIGHT_MAX;
use phalanx_client::{Id, Message, ReceiveOptions, ReceivedMessage, SettleItem};
use phalanx_gateway::Reservation;
use phalanx_gateway::message_ids::Origin;
use phalanx_gateway::metrics::GaugeGuard;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use crate::auth;
use crate::auth::sender::{self, SenderKey};
use crate::call::{Answer, Call, QueueAddress, hashed_id};
use crate::message::{Attributes, ReceiptHandle, attributes, body, md5, system_attributes};
use crate::queue::{StoredQueue, name};
use crate::sns;
use crate::wire::Input;
use crate::wire::errors::{ApiError, OVER_LIMIT, REQUEST_THROTTLED};

/// Consumer ids of a standard queue. Without `count_all_deliveries`, Phalanx gives a consumer messages that
/// timed out together one at a time. So there must be more ids than a queue usually has workers, but not so
/// many that a list of them is long.
const CONSUMERS: u128 = 1_024;
/// A visibility timeout of 0: the shortest lease.
const LEASE_MIN: Duration = Duration::from_millis(1);
/// A receive leases for at least this long, and then shortens the lease. If the leader changes during the
/// call, its repetition must still find the messages, or a receive would count that no client has seen.
const LEASE_UNTIL_RESPONSE_MIN: Duration = Duration::from_secs(5);
/// How long SQS recognises a `ReceiveRequestAttemptId`.
const ATTEMPT_ID_WINDOW: Duration = Duration::from_secs(300);
/// A smaller queue does not reach the limit of messages in flight while its counts are cached.
const LARGE_QUEUE_MESSAGES_MIN: u64 = QUEUE_IN_FLIGHT_MAX / 10;

type LongPollPermit = (OwnedSemaphorePermit, Reservation);

/// What a caller wants to see of each message.
struct Wanted {
    attributes: Vec<String>,
    system_attributes: BTreeSet<String>,
    /// `None` also if the caller does not ask for `SenderId`.
    sender_key: Option<Arc<SenderKey>>,
}

impl Wanted {
    async fn read(call: &Call, input: &mut Input) -> Result<Self, ApiError> {
        let mut system_attributes = BTreeSet::from_iter(input.texts("AttributeNames")?);
        system_attributes.extend(input.texts("MessageSystemAttributeNames")?);
        let wants_sender = system_attributes.contains("All") || system_attributes.contains("SenderId");
        let sender_key = if wants_sender { sender::key(&call.state).await? } else { None };
        Ok(Self { attributes: input.texts("MessageAttributeNames")?, system_attributes, sender_key })
    }
}

pub(super) async fn receive(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let queue = call.find_queue(&address).await?;
    let ids = call.state.message_ids.ids(queue.info.queue.uid).await?;
    let messages = input.integer("MaxNumberOfMessages", 1..=10)?.unwrap_or(1);
    let wait = input.integer("WaitTimeSeconds", 0..=20)?;
    let wait = wait.map_or_else(|| queue.receive_wait(), |seconds| Duration::from_secs(seconds as u64));
    let lease = input.integer("VisibilityTimeout", 0..=43_200)?.map(lease_of_timeout);
    let wanted = Wanted::read(call, &mut input).await?;
    let attempt_id = input.text("ReceiveRequestAttemptId")?.filter(|_| queue.is_fifo());
    // Unknown members would stay in memory during the wait.
    drop(input);
    let request_id = match &attempt_id {
        Some(attempt) => hashed_id(&["attempt", attempt, &address.account, &address.name]),
        None => call.request_id("ReceiveMessage", &address),
    };
    let mut options = ReceiveOptions::default();
    options.request_id = Some(request_id);
    options.is_first_attempt = attempt_id.is_none() && !call.may_be_retry();
    options.rejects_used_id = true;
    options.messages = messages as u32;
    options.wait = wait;
    // A delete still counts after the last visibility timeout, and a retry gets a whole one.
    options.dead_letter_at_receive = true;
    options.renew_on_repeat = true;
    // Where nothing else removes or delays it, a message that always fails would keep all others waiting.
    let settings = &queue.info.queue.settings;
    options.returns_last = !queue.is_fifo() && settings.dead_letter.is_none() && settings.backoff.is_none();
    options.remember_for = attempt_id.is_some().then_some(ATTEMPT_ID_WINDOW);
    let is_short = lease.or(settings.lease).is_some_and(|lease| lease < LEASE_UNTIL_RESPONSE_MIN);
    options.lease = if is_short { Some(LEASE_UNTIL_RESPONSE_MIN) } else { lease };
    let mut receive = PendingReceive {
        consumer: consumer(&queue, request_id),
        address,
        options,
        is_id_derived: call.invocation.is_some() && attempt_id.is_none(),
        // A client that repeats its call gets the messages then.
        returns_messages: call.invocation.is_none() && attempt_id.is_none(),
        permit: long_poll_permit(call, wait)?,
    };
    let _counted = receive.permit.as_ref().map(|_| GaugeGuard::new(&call.state.metrics.long_polls));
    let received = tokio::select! {
        biased;
        () = call.revoked.cancelled() => return Err(auth::unknown_key()),
        received = receive.run_with_own_id(&queue) => received,
        () = call.state.shutdown.cancelled() => {
            // The repetition gets what was leased meanwhile. After an empty answer, nobody would ask for it.
            receive.options.wait = Duration::ZERO;
            receive.options.is_first_attempt = false;
            receive.run().await
        }
    };
    receive.returns_messages &= match &received {
        Ok(received) => !received.is_empty(),
        // Messages may have been leased, and this client cannot repeat the call under the same id.
        Err(error) => error.is_outcome_unknown(),
    };
    let mut received = received?;
    if queue.is_fifo() {
        group_together(&mut received);
    } else if received.is_empty() && wait.is_zero() {
        let read = async { Ok(call.current_queue(&receive.address).await?.info.leased) };
        Box::pin(check_in_flight(queue.info.ready + queue.info.leased, read)).await?;
    }
    let Some(first) = received.first() else { return Ok(Answer::from(json!({}))) };
    let uid = call.current_uid(&receive.address, &queue, first.queue_uid, first.sequence).await;
    if is_short && let Err(error) = Box::pin(receive.shorten_leases(call, &received, lease)).await {
        tracing::debug!(%error, "messages stay hidden for longer than their visibility timeout");
    }
    let mut shown = Vec::new();
    for message in received {
        let id = ids.of_received(uid, message.sequence, &message.message);
        shown.push(show(call, &queue, uid, id, &receive, message, &wanted).await?);
    }
    Ok(Answer { value: json!({ "Messages": shown }), if_unsent: Some(receive.into_undo()) })
}

fn lease_of_timeout(seconds: i64) -> Duration {
    Duration::from_secs(seconds as u64).max(LEASE_MIN)
}

/// Checks the in-flight limit, at which SQS rejects the short polls of a standard queue, and only those. Most
/// empty polls are of small queues, which the cached `message_count` spares the read.
async fn check_in_flight(
    message_count: u64,
    in_flight_count: impl Future<Output = Result<u64, phalanx_client::Error>>,
) -> Result<(), ApiError> {
    if message_count >= LARGE_QUEUE_MESSAGES_MIN && in_flight_count.await? >= QUEUE_IN_FLIGHT_MAX {
        return Err(OVER_LIMIT.with(format!("The queue has {QUEUE_IN_FLIGHT_MAX} messages in flight.")));
    }
    Ok(())
}

/// Puts the messages of a group next to each other, in their order, as SQS gives them.
fn group_together(received: &mut [ReceivedMessage]) {
    let mut groups = Vec::new();
    received.sort_by_cached_key(|received| {
        let group = &received.message.group;
        groups.iter().position(|known| known == group).unwrap_or_else(|| {
            groups.push(group.clone());
            groups.len() - 1
        })
    });
}

/// A receive that waits is one of a limited number. SDKs retry a call that is refused here.
fn long_poll_permit(call: &Call, wait: Duration) -> Result<Option<LongPollPermit>, ApiError> {
    if wait.is_zero() {
        return Ok(None);
    }
    let permit = Arc::clone(&call.state.long_polls).try_acquire_owned().ok();
    let permit = permit.zip(call.state.settings.memory.admit_stream());
    permit
        .map(Some)
        .ok_or_else(|| REQUEST_THROTTLED.with("Too many receives wait for messages at this node."))
}

fn consumer(queue: &StoredQueue, request_id: Id) -> Id {
    let uid = queue.info.queue.uid.to_string();
    let number = if queue.is_fifo() { request_id.to_u128() } else { request_id.to_u128() % CONSUMERS };
    hashed_id(&["consumer", &uid, &number.to_string()])
}

/// A receive whose caller may go away before it has the response. Its messages then return to the queue at
/// once. In SQS they are hidden until their visibility timeout ends.
struct PendingReceive {
    address: QueueAddress,
    consumer: Id,
    options: ReceiveOptions,
    /// Whether the request id follows from an SDK's invocation id, which other calls may have too.
    is_id_derived: bool,
    /// Whether dropping this returns what was leased.
    returns_messages: bool,
    permit: Option<LongPollPermit>,
}

impl PendingReceive {
    async fn run(&self) -> Result<Vec<ReceivedMessage>, phalanx_client::Error> {
        self.address.client.receive_as(&self.address.name, self.consumer, self.options.clone()).await
    }

    /// Takes a random id if another call has used that of this one. No retry can find its messages then.
    async fn run_with_own_id(
        &mut self,
        queue: &StoredQueue,
    ) -> Result<Vec<ReceivedMessage>, phalanx_client::Error> {
        loop {
            match self.run().await {
                Err(phalanx_client::Error::AlreadyExists { .. }) if self.options.rejects_used_id => {}
                // A retry has found the messages of a call that asked for more.
                Ok(received) if self.is_id_derived && received.len() > self.options.messages as usize => {}
                received => return received,
            }
            let request_id = self.address.client.random_id();
            self.options.request_id = Some(request_id);
            self.options.rejects_used_id = false;
            self.is_id_derived = false;
            self.consumer = consumer(queue, request_id);
            self.returns_messages = true;
        }
    }

    /// Gives the messages their visibility timeout: `asked`, or else the queue's, which may have changed
    /// during a long poll.
    async fn shorten_leases(
        &self,
        call: &Call,
        received: &[ReceivedMessage],
        asked: Option<Duration>,
    ) -> Result<(), phalanx_client::Error> {
        let lease = match asked {
            None => call.current_queue(&self.address).await?.info.queue.settings.lease,
            asked => asked,
        };
        // A repeated receive can find a lease that its client has extended.
        let unextended = received.iter().filter(|message| message.lease_left <= LEASE_UNTIL_RESPONSE_MIN);
        let items: Vec<_> = unextended.map(|message| SettleItem::extend(message.token, lease)).collect();
        self.address.client.settle_as(&self.address.name, self.consumer, &items).await.map(drop)
    }

    /// What is to be done if the response cannot be sent.
    fn into_undo(mut self) -> Box<dyn FnOnce() + Send> {
        let returns_messages = std::mem::take(&mut self.returns_messages);
        Box::new(move || {
            self.returns_messages = returns_messages;
            drop(self);
        })
    }
}

impl Drop for PendingReceive {
    fn drop(&mut self) {
        if !std::mem::take(&mut self.returns_messages) {
            return;
        }
        let address = self.address.clone();
        let consumer = self.consumer;
        let mut options = self.options.clone();
        let permit = self.permit.take();
        // A repetition learns what was leased.
        options.is_first_attempt = false;
        options.wait = Duration::ZERO;
        tokio::spawn(async move {
            let received = address.client.receive_as(&address.name, consumer, options).await;
            let items: Vec<SettleItem> = received
                .unwrap_or_default()
                .iter()
                .map(|message| SettleItem::release(message.token))
                .collect();
            if !items.is_empty()
                && let Err(error) = address.client.settle_as(&address.name, consumer, &items).await
            {
                tracing::debug!(%error, "messages that nobody got stay hidden until their leases end");
            }
            drop(permit);
        });
    }
}

/// A message as the caller wants to see it.
async fn show(
    call: &Call,
    queue: &StoredQueue,
    uid: u64,
    id: String,
    receive: &PendingReceive,
    received: ReceivedMessage,
    wanted: &Wanted,
) -> Result<Value, ApiError> {
    let origin = Origin::of(&received, uid);
    let handle = ReceiptHandle {
        queue_uid: uid,
        consumer: receive.consumer,
        token: received.token,
        sequence: received.sequence,
        attempt: received.attempt,
    };
    let address = &receive.address;
    let message = &received.message;
    let (text, all_attributes) = text_and_attributes(call, address, message, origin.sent_ms, &id).await?;
    let attributes = attributes::make_valid(attributes::select(all_attributes, &wanted.attributes));
    let context = system_attributes::MessageContext {
        is_fifo: name::is_fifo(&address.name),
        origin,
        sender: sender::read(&call.state, wanted.sender_key.as_deref(), &received).map(str::to_owned),
        queue_arn: call.queue_arn(address, queue),
        now: SystemTime::now(),
    };
    let mut system_attributes = system_attributes::read(&received, &context);
    if !wanted.system_attributes.contains("All") {
        system_attributes.retain(|name, _| wanted.system_attributes.contains(*name));
    }
    let shown: serde_json::Map<String, Value> =
        attributes.iter().map(|(name, value)| (name.clone(), value.to_json())).collect();
    Ok(json!({
        "MessageId": id,
        "ReceiptHandle": handle.encode(),
        "MD5OfBody": md5::of_body(&text),
        "Body": text,
        "Attributes": system_attributes,
        "MD5OfMessageAttributes": md5::of_attributes(&attributes),
        "MessageAttributes": shown,
    }))
}

/// The body and the message attributes that a receiver sees. A notification of SNS may be in its envelope.
pub(super) async fn text_and_attributes(
    call: &Call,
    address: &QueueAddress,
    message: &Message,
    sent_ms: u64,
    id: &str,
) -> Result<(String, Attributes), ApiError> {
    if let Some(envelope) = sns::notification::in_envelope(call, address, message, sent_ms, id).await? {
        return Ok((envelope, Attributes::new()));
    }
    let mut all_attributes = attributes::from_headers(message);
    let text = body::show(&message.body, &mut all_attributes);
    attributes::add_properties(message, &mut all_attributes);
    Ok((text, all_attributes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_empty_short_poll_is_an_error_only_at_the_limit_of_messages_in_flight() {
        let limit = QUEUE_IN_FLIGHT_MAX;
        let refused = check_in_flight(limit / 2, async { Ok(limit) }).await;
        assert!(refused.is_err_and(|refused| refused.error == OVER_LIMIT));
        assert!(check_in_flight(limit, async { Ok(limit - 1) }).await.is_ok());
        assert!(check_in_flight(0, async { Err(phalanx_client::Error::Closed) }).await.is_ok());
    }
}
