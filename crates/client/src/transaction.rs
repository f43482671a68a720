//! Transactions settle deliveries and send messages atomically.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use phalanx_proto::v1;

use crate::client::Client;
use crate::consumer::Delivery;
use crate::error::Error;
use crate::feature_level::HOLDS_LEVEL;
use crate::header_changes::HeaderChanges;
use crate::id::Id;
use crate::message::{Message, Sent};
use crate::reject_details::RejectDetails;
use crate::router::QueueKey;
use crate::settle::SettleItem;

/// Settles deliveries and sends messages atomically. Created by [`Client::transaction`].
///
/// A worker that consumes from one queue and sends to another processes each message exactly once this way,
/// whatever crashes: the message is gone if and only if its results were sent. All deliveries must be on one
/// shard; see [`Admin::create_queue_beside`](crate::Admin::create_queue_beside). Messages for other shards
/// leave with the transaction and arrive exactly once, a moment later.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use std::time::Duration;
///
/// use phalanx_client::QueueSettings;
///
/// let admin = client.admin();
/// admin.create_queue("numbers", QueueSettings::default()).await?;
/// admin.create_queue_beside("squares", "numbers", QueueSettings::default()).await?;
/// client.send("numbers", ["12"]).await?;
///
/// let number = client.receiver("numbers").receive(1, Duration::ZERO).await?.remove(0);
/// let square = std::str::from_utf8(number.body()).unwrap().parse::<u64>().unwrap().pow(2);
/// client.transaction().ack(number).send("squares", [square.to_string()]).commit().await?;
/// # Ok(())
/// # });
/// ```
#[must_use = "nothing happens until `commit`"]
pub struct Transaction {
    client: Client,
    /// The flag says whether the delivery is rejected.
    settles: Vec<(Delivery, bool)>,
    /// Group states, with the queue and the consumer of their deliveries.
    group_states: Vec<(QueueKey, Id, v1::KeptState)>,
    /// What is settled without a handle.
    by_holder: SettlesByHolder,
    sends: Vec<v1::TransactSend>,
    cancels: Vec<v1::TransactCancel>,
    /// A step was not valid, which `commit` reports.
    refusal: Option<Error>,
    options: CommitOptions,
}

#[derive(Clone, Copy, Default)]
struct CommitOptions {
    await_arrival: bool,
    stage_above_bytes: Option<usize>,
}

/// The consumers of a queue are in the order of their first use, which is that of their dead letters.
type SettlesByHolder = BTreeMap<QueueKey, Vec<v1::TransactSettle>>;

impl Transaction {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            settles: Vec::new(),
            group_states: Vec::new(),
            by_holder: BTreeMap::new(),
            sends: Vec::new(),
            cancels: Vec::new(),
            refusal: None,
            options: CommitOptions::default(),
        }
    }

    /// Acknowledges the delivery: its message is removed.
    pub fn ack(mut self, delivery: Delivery) -> Self {
        self.settles.push((delivery, false));
        self
    }

    /// Like [`ack`](Self::ack), and stores up to 64 KiB with the message's ordering group. Every later
    /// delivery of the group carries this state ([`Delivery::group_state`]), so a worker can continue exactly
    /// where the last one stopped. An empty state removes it. Messages without an ordering key share one
    /// state.
    pub fn ack_and_keep(mut self, delivery: Delivery, state: impl Into<Bytes>) -> Self {
        let ((queue, consumer), state) = (delivery.holder(), state.into());
        self.group_states.push((queue.clone(), consumer, v1::KeptState { token: delivery.token(), state }));
        self.ack(delivery)
    }

    /// Rejects the delivery: its message goes to the dead-letter target, or is dropped if the queue has none.
    pub fn reject(mut self, delivery: Delivery) -> Self {
        let (queue, consumer) = delivery.holder();
        // This gives the consumer its place in the order.
        settle_of(&mut self.by_holder, queue, consumer);
        self.settles.push((delivery, true));
        self
    }

    /// Settles a delivery by its token, as [`Client::settle_as`] does: ack, nack, release, defer or reject.
    /// If the transaction fails, the delivery stays in flight. All but ack and reject need feature level 9,
    /// like the next five methods.
    pub fn settle_as(self, queue: impl AsRef<str>, consumer: Id, item: SettleItem) -> Self {
        self.with_item(queue.as_ref(), consumer, item.into_wire())
    }

    /// As [`Client::settle_with_headers`].
    pub fn settle_with_headers(
        self,
        queue: impl AsRef<str>,
        consumer: Id,
        item: SettleItem,
        changes: HeaderChanges,
    ) -> Self {
        let item = v1::SettleItem { headers: changes.into_wire(), ..item.into_wire() };
        self.with_item(queue.as_ref(), consumer, item)
    }

    /// As [`Client::reject_as`].
    pub fn reject_as(self, queue: impl AsRef<str>, consumer: Id, token: u64, details: RejectDetails) -> Self {
        self.reject_with_headers(queue, consumer, token, details, HeaderChanges::new())
    }

    /// As [`Client::reject_with_headers`].
    pub fn reject_with_headers(
        mut self,
        queue: impl AsRef<str>,
        consumer: Id,
        token: u64,
        details: RejectDetails,
        changes: HeaderChanges,
    ) -> Self {
        let mut item = SettleItem::reject(token).into_wire();
        item.headers = changes.into_wire();
        match details.into_wire() {
            Ok(details) => item.details = Some(details),
            Err(error) => self.refusal = Some(error),
        }
        self.with_item(queue.as_ref(), consumer, item)
    }

    /// As [`Client::set_group_state`]: the whole transaction is refused unless `consumer` has its hold.
    pub fn set_group_state(mut self, queue: impl AsRef<str>, consumer: Id, state: impl Into<Bytes>) -> Self {
        settle_of(&mut self.by_holder, &self.client.key(queue), consumer).held_group_state =
            Some(state.into());
        self
    }

    /// As [`Client::cancel_scheduled`], on the shard of the deliveries. The whole transaction is refused
    /// unless all the messages are still scheduled.
    pub fn cancel_scheduled(mut self, queue: impl AsRef<str>, sequences: &[u64]) -> Self {
        let queue = queue.as_ref().to_owned();
        match self.cancels.iter_mut().find(|cancel| cancel.queue == queue) {
            Some(cancel) => cancel.sequences.extend(sequences),
            None => self.cancels.push(v1::TransactCancel { queue, sequences: sequences.to_vec() }),
        }
        self
    }

    fn with_item(mut self, queue: &str, consumer: Id, item: v1::SettleItem) -> Self {
        let settle = settle_of(&mut self.by_holder, &self.client.key(queue), consumer);
        // A transaction may have more plain acks than items. Plain rejects are applied before all items.
        let is_plain = is_plain_item(&item);
        let tokens = item.tokens.iter().map(|range| range.first);
        match item.action() {
            v1::SettleAction::Ack if is_plain => settle.acked.extend(tokens),
            v1::SettleAction::Reject if is_plain && settle.items.is_empty() => settle.rejected.extend(tokens),
            // Equal nacks share an item, because a consumer may hold more deliveries than a settle has items.
            v1::SettleAction::Nack if is_plain => match settle.items.last_mut() {
                Some(last) if is_plain_nack(last, item.delay_ms) => last.tokens.extend(item.tokens),
                _ => settle.items.push(item),
            },
            _ => settle.items.push(item),
        }
        self
    }

    /// Appends messages to a queue, or publishes them to a topic. Several topics need feature level 9.
    pub fn send<I>(mut self, queue: impl AsRef<str>, messages: I) -> Self
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        let queue = queue.as_ref();
        let key = self.client.shared.settings.checksums.then(|| self.client.key(queue));
        let messages = messages.into_iter().map(|message| message.into().into_wire_for(key.as_ref()));
        match self.sends.iter_mut().find(|send| send.queue == queue) {
            Some(send) => send.messages.extend(messages),
            None => self.sends.push(v1::TransactSend {
                queue: queue.to_owned(),
                messages: messages.collect(),
                ..v1::TransactSend::default()
            }),
        }
        self
    }

    /// Lets the commit wait until other shards have their messages, so that a later send cannot overtake
    /// them. From feature level 10, it is refused if a target is full or unreachable. If that begins only
    /// during the commit and lasts 50 s, it ends with [`Error::OutcomeUnknown`], and the messages follow.
    pub fn await_arrival(mut self) -> Self {
        self.options.await_arrival = true;
        self
    }

    /// If the transaction is larger than this, or than 20 MiB, its messages are stored by several calls
    /// before the commit. They then arrive as those for other shards do. Give the nodes'
    /// `limits.request_bytes`. Such a commit needs feature level 10, and has at most 16,384 messages.
    pub fn stage_above(mut self, bytes: usize) -> Self {
        self.options.stage_above_bytes = Some(bytes);
        self
    }

    /// Commits the transaction. Returns one result for each message, grouped by queue, in the order in which
    /// the queues were first named.
    ///
    /// The call is retried until its deadline under one request id, so the transaction is applied at most
    /// once. Spans and metrics report it like unary sends and settles.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: the transaction may have been applied; if not, the messages are delivered
    /// again when their leases end. Every other error means that nothing was done. The deliveries are then
    /// returned at once, which does not count as an attempt. Examples: [`Error::LeaseOver`] if a delivery is
    /// no longer in flight, [`Error::QueueFull`], and [`Error::Invalid`], also for deliveries from several
    /// shards.
    pub async fn commit(self) -> Result<Vec<Sent>, Error> {
        let Self { client, settles, group_states, by_holder, sends, cancels, refusal, options } = self;
        let outcome = match refusal {
            Some(error) => Err(error),
            None => execute(&client, &settles, group_states, by_holder, sends, cancels, options).await,
        };
        for (delivery, rejected) in settles {
            // The consumer still has the delivery in flight, so it is settled there too. The server remembers
            // the result and repeats it.
            match &outcome {
                Ok(_) if rejected => drop(delivery.reject()),
                Ok(_) => drop(delivery.ack()),
                Err(error) if error.is_outcome_unknown() => drop(delivery),
                Err(_) => drop(delivery.release()),
            }
        }
        outcome
    }
}

fn settle_of<'a>(all: &'a mut SettlesByHolder, queue: &QueueKey, consumer: Id) -> &'a mut v1::TransactSettle {
    let consumer_id = consumer.to_bytes();
    let settles = all.entry(queue.clone()).or_default();
    let position = settles.iter().rposition(|one| one.consumer_id == consumer_id).unwrap_or(settles.len());
    if position == settles.len() {
        let queue = queue.name.to_string();
        settles.push(v1::TransactSettle { queue, consumer_id, ..v1::TransactSettle::default() });
    }
    &mut settles[position]
}

async fn execute(
    client: &Client,
    settles: &[(Delivery, bool)],
    group_states: Vec<(QueueKey, Id, v1::KeptState)>,
    mut by_holder: SettlesByHolder,
    sends: Vec<v1::TransactSend>,
    cancels: Vec<v1::TransactCancel>,
    options: CommitOptions,
) -> Result<Vec<Sent>, Error> {
    let is_newer =
        |settle: &v1::TransactSettle| !settle.items.is_empty() || settle.held_group_state.is_some();
    if let Some((queue, _)) = by_holder.iter().find(|(_, of_queue)| of_queue.iter().any(is_newer)) {
        client.shared.require_level(queue, HOLDS_LEVEL, "a transaction by consumer id").await?;
    }
    if let Some(cancel) = cancels.first() {
        client.shared.require_level(&client.key(&cancel.queue), HOLDS_LEVEL, "cancelling").await?;
    }
    for (delivery, rejected) in settles {
        let (queue, consumer_id) = delivery.holder();
        if *queue.namespace != *client.namespace() {
            let message = format!("queue {:?} is in another namespace than the transaction", queue.name);
            return Err(Error::Invalid { message });
        }
        let settle = settle_of(&mut by_holder, queue, consumer_id);
        let tokens = if *rejected { &mut settle.rejected } else { &mut settle.acked };
        tokens.push(delivery.token());
    }
    for (queue, consumer_id, state) in group_states {
        settle_of(&mut by_holder, &queue, consumer_id).kept.push(state);
    }

    let request = v1::TransactRequest {
        namespace: client.namespace().to_owned(),
        request_id: client.random_id().to_bytes(),
        settles: by_holder.into_values().flatten().collect(),
        sends,
        cancels,
        await_arrival: options.await_arrival,
        ..v1::TransactRequest::default()
    };
    client.transact(&request, options.stage_above_bytes).await
}

fn is_plain_item(item: &v1::SettleItem) -> bool {
    item.late.is_none()
        && item.headers.is_none()
        && item.details.is_none()
        && item.ack_order == 0
        && item.end_reason == 0
}

fn is_plain_nack(item: &v1::SettleItem, delay_ms: u64) -> bool {
    item.action() == v1::SettleAction::Nack && item.delay_ms == delay_ms && is_plain_item(item)
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queues: Vec<&String> = self.sends.iter().map(|send| &send.queue).collect();
        f.debug_struct("Transaction").field("settles", &self.settles.len()).field("sends", &queues).finish()
    }
}
