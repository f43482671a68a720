//! Transactions, which settle deliveries and send messages atomically.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_proto::v1;

use crate::client::Client;
use crate::consumer::Delivery;
use crate::error::Error;
use crate::header_changes::HeaderChanges;
use crate::id::Id;
use crate::message::{Message, Sent};
use crate::reject_details::RejectDetails;
use crate::router::QueueKey;
use crate::settle::SettleItem;

/// Settles deliveries and sends messages atomically. Created by [`Client::transaction`].
///
/// With a transaction, a worker that consumes from one queue and sends to another processes each message
/// exactly once, despite crashes: the input is removed if and only if its results were sent.
///
/// All deliveries must come from one shard; see
/// [`Admin::create_queue_beside`](crate::Admin::create_queue_beside). Messages for other shards are committed
/// with the transaction and arrive exactly once, shortly afterwards.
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
    /// The settles by token, which have no `Delivery` handle.
    by_holder: SettlesByHolder,
    sends: Vec<v1::TransactSend>,
    cancels: Vec<v1::TransactCancel>,
    /// The error of an invalid step, which `commit` returns.
    refusal: Option<Error>,
    options: CommitOptions,
}

#[derive(Clone, Copy, Default)]
struct CommitOptions {
    await_arrival: bool,
    stage_above_bytes: Option<usize>,
}

/// Settles by queue. A queue's consumers are in the order of their first use, which is also the order of
/// their dead letters.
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

    /// Acknowledges the delivery, which removes its message from the queue.
    pub fn ack(mut self, delivery: Delivery) -> Self {
        self.settles.push((delivery, false));
        self
    }

    /// Acknowledges the delivery like [`ack`](Self::ack), and stores up to 64 KiB of state with the message's
    /// ordering group.
    ///
    /// Every later delivery of the group carries this state ([`Delivery::group_state`]), so a worker can
    /// resume exactly where the previous one stopped. An empty state removes the stored state. All messages
    /// without an ordering key share one state.
    pub fn ack_and_keep(mut self, delivery: Delivery, state: impl Into<Bytes>) -> Self {
        let (queue, consumer) = delivery.holder();
        let state = state.into();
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

    /// Settles a delivery by its token, like [`Client::settle_as`]: ack, nack, release, defer or reject.
    ///
    /// If the transaction fails, the delivery stays in flight. All actions except ack and reject require
    /// feature level 9.
    pub fn settle_as(self, queue: impl AsRef<str>, consumer: Id, item: SettleItem) -> Self {
        self.with_item(queue.as_ref(), consumer, item.into_wire())
    }

    /// Settles a delivery by its token and changes the message's headers, like
    /// [`Client::settle_with_headers`]. Requires feature level 9.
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

    /// Rejects a delivery by its token and records the reason, like [`Client::reject_as`]. Requires feature
    /// level 9.
    pub fn reject_as(self, queue: impl AsRef<str>, consumer: Id, token: u64, details: RejectDetails) -> Self {
        self.reject_with_headers(queue, consumer, token, details, HeaderChanges::new())
    }

    /// Rejects a delivery with a reason and changes its headers, like [`Client::reject_with_headers`].
    /// Requires feature level 9.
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

    /// Replaces the state of the group that `consumer` holds, like [`Client::set_group_state`]. The whole
    /// transaction fails if the hold has ended. Requires feature level 9.
    pub fn set_group_state(mut self, queue: impl AsRef<str>, consumer: Id, state: impl Into<Bytes>) -> Self {
        settle_of(&mut self.by_holder, &self.client.key(queue), consumer).held_group_state =
            Some(state.into());
        self
    }

    /// Cancels scheduled messages, like [`Client::cancel_scheduled`]. The queue must be on the same shard as
    /// the deliveries. The whole transaction fails unless all the messages are still scheduled. Requires
    /// feature level 9.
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

    /// Sends messages to a queue, or publishes them to a topic. Publishing to several topics in one
    /// transaction requires feature level 9.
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

    /// Makes the commit wait until the messages for other shards have arrived, so that a later send cannot
    /// overtake them.
    ///
    /// From feature level 10, the commit fails if a target is full or unreachable. If a target gets into that
    /// state only during the commit and stays in it for 50 s, the commit returns [`Error::OutcomeUnknown`],
    /// and the messages arrive later.
    pub fn await_arrival(mut self) -> Self {
        self.options.await_arrival = true;
        self
    }

    /// Allows transactions that do not fit into one request. Pass the nodes' `limits.request_bytes`.
    ///
    /// If the transaction is larger than `bytes` or 20 MiB, its messages are staged by several calls before
    /// the commit. They then arrive shortly after the commit, like messages for other shards. A staged commit
    /// requires feature level 10, and is limited to 16,384 messages.
    pub fn stage_above(mut self, bytes: usize) -> Self {
        self.options.stage_above_bytes = Some(bytes);
        self
    }

    /// Commits the transaction. Returns one result for each message, grouped by queue, in the order in which
    /// the queues were first named.
    ///
    /// The call is retried with the same request id until its deadline, so the transaction is applied at most
    /// once. Spans and metrics report it like unary sends and settles.
    ///
    /// # Errors
    /// Returns [`Error::OutcomeUnknown`] if the transaction may have been applied. If it was not, the
    /// messages are redelivered when their leases end.
    ///
    /// Any other error means that the transaction had no effect. The deliveries are then released
    /// immediately, which does not count as an attempt. Examples are [`Error::LeaseOver`] if a delivery's
    /// lease has ended, [`Error::QueueFull`], and [`Error::Invalid`] if the deliveries come from several
    /// shards.
    pub async fn commit(self) -> Result<Vec<Sent>, Error> {
        let Self { client, settles, group_states, by_holder, sends, cancels, refusal, options } = self;
        let outcome = match refusal {
            Some(error) => Err(error),
            None => execute(&client, &settles, group_states, by_holder, sends, cancels, options).await,
        };
        for (delivery, rejected) in settles {
            // The consumer still tracks the delivery as in flight, so settle it there too. The server
            // remembers the transaction's result and returns it again.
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
        client.shared.require_level(queue, Feature::Holds, "a transaction by consumer id").await?;
    }
    if let Some(cancel) = cancels.first() {
        client.shared.require_level(&client.key(&cancel.queue), Feature::Holds, "cancelling").await?;
    }
    for (delivery, rejected) in settles {
        let (queue, consumer_id) = delivery.holder();
        if *queue.namespace != *client.namespace() {
            let message = format!("queue {:?} is not in the namespace of the transaction", queue.name);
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
        && !item.expired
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
