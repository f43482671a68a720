//! Direct reply-to: replies reach a channel without a reply queue of its own, at most once.
//!
//! A reply address names a gateway and, by an unguessable number, one of its channels. A reply from the same
//! gateway is passed in memory. Other gateways send it to this gateway's single reply queue.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::limits::REPLY_QUEUE_EXPIRES;
use phalanx_client::{Client, Consumer, EncodedMessage, Error, Message, QueueSettings};
use phalanx_gateway::publish::{
    DELETED_QUEUES, Entry, Outcome, Publication, Publisher, Sender, UnroutedBooks, UnroutedOrigin,
};
use phalanx_gateway::{Features, RESERVED_PREFIX};
use tokio::sync::{OnceCell, mpsc};
use tokio_util::sync::CancellationToken;

use crate::connection::{Account, Charge};
use crate::limits::{BODY_BYTES_MAX, COMMAND_OVERHEAD_BYTES};

/// The name that requesters consume from and put into `reply_to`.
pub(crate) const REPLY_TO: &str = "amq.rabbitmq.reply-to";
/// Pause before the reply queue is opened again.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

/// The routing key that leads back to a requester.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplyAddress {
    gateway: u64,
    inbox: u128,
}

impl ReplyAddress {
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let (gateway, inbox) = key.strip_prefix(REPLY_TO)?.strip_prefix('.')?.split_once('.')?;
        Some(Self {
            gateway: u64::from_str_radix(gateway, 16).ok()?,
            inbox: u128::from_str_radix(inbox, 16).ok()?,
        })
    }
}

impl fmt::Display for ReplyAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{REPLY_TO}.{:016x}.{:032x}", self.gateway, self.inbox)
    }
}

/// The account bounds the replies that wait.
struct InboxSender {
    replies: mpsc::UnboundedSender<(Message, Charge)>,
    account: Arc<Account>,
}

#[derive(Clone, Default)]
struct Inboxes(Arc<Mutex<HashMap<u128, InboxSender>>>);

impl Inboxes {
    fn deliver(&self, address: ReplyAddress, reply: Message) -> Outcome {
        let inboxes = self.0.lock();
        let Some(inbox) = inboxes.get(&address.inbox) else { return Outcome::Unroutable };
        let Some(charge) = inbox.account.try_retain(reply.size() + COMMAND_OVERHEAD_BYTES) else {
            let message = "the requester does not read its replies".to_owned();
            return Outcome::Full(Error::QueueFull { message, retry_after: Duration::ZERO }.into());
        };
        inbox.replies.send((reply, charge)).map_or(Outcome::Unroutable, |()| Outcome::Stored)
    }
}

/// The replies to one channel.
pub(crate) struct ReplyInbox {
    pub(crate) address: ReplyAddress,
    replies: mpsc::UnboundedReceiver<(Message, Charge)>,
    inboxes: Inboxes,
}

impl ReplyInbox {
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        self.replies.poll_recv(cx).map(|reply| Some(reply?.0))
    }
}

impl Drop for ReplyInbox {
    fn drop(&mut self) {
        self.inboxes.0.lock().remove(&self.address.inbox);
    }
}

pub(crate) struct DirectReplies {
    gateway: u64,
    client: Client,
    features: Features,
    sender: Arc<Sender>,
    inboxes: Inboxes,
    /// The first requester has the reply queue created.
    started: OnceCell<()>,
    shutdown: CancellationToken,
}

impl DirectReplies {
    /// `client` acts in the gateway's own name.
    pub(crate) fn new(client: Client, features: Features, shutdown: CancellationToken) -> Self {
        Self {
            gateway: rand::random(),
            sender: Sender::new(&client, Some(RESERVED_PREFIX)).into(),
            client,
            features,
            inboxes: Inboxes::default(),
            started: OnceCell::new(),
            shutdown,
        }
    }

    pub(crate) async fn open_inbox(&self, account: Arc<Account>) -> Result<ReplyInbox, Error> {
        self.started.get_or_try_init(|| self.start()).await?;
        let address = ReplyAddress { gateway: self.gateway, inbox: rand::random() };
        let (sender, replies) = mpsc::unbounded_channel();
        self.inboxes.0.lock().insert(address.inbox, InboxSender { replies: sender, account });
        Ok(ReplyInbox { address, replies, inboxes: self.inboxes.clone() })
    }

    /// Sends a reply, and reports the outcome to its publication.
    pub(crate) fn send(
        &self,
        publisher: &Publisher,
        address: ReplyAddress,
        publication: Arc<Publication>,
        reply: EncodedMessage,
    ) {
        if address.gateway == self.gateway {
            return publication.record(&self.inboxes.deliver(address, reply.to_message()));
        }
        let entry =
            Entry { sender: Arc::clone(&self.sender), publication, messages: [reply].into(), adapter: None };
        publisher.push(queue_name(address.gateway).into(), entry);
    }

    /// Whether the requester may still wait. Of one on another gateway, only that gateway is checked.
    pub(crate) async fn is_reachable(&self, address: ReplyAddress) -> bool {
        if address.gateway == self.gateway {
            return self.inboxes.0.lock().contains_key(&address.inbox);
        }
        let found = self.client.admin().topology(&queue_name(address.gateway)).await;
        !matches!(found, Err(Error::QueueNotFound { .. }))
    }

    async fn start(&self) -> Result<(), Error> {
        let queue = queue_name(self.gateway);
        let consumer = open_queue(&self.client, &queue).await?;
        let unrouted = UnroutedBooks::new(self.client.clone(), self.features.clone(), self.shutdown.clone());
        let forwarding = forward(consumer, self.client.clone(), queue, self.inboxes.clone(), unrouted);
        tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(forwarding));
        Ok(())
    }
}

fn queue_name(gateway: u64) -> String {
    format!("{RESERVED_PREFIX}amqp.reply.{gateway:016x}")
}

async fn open_queue(client: &Client, queue: &str) -> Result<Consumer, Error> {
    let settings = QueueSettings {
        exclusive: true,
        expires: Some(REPLY_QUEUE_EXPIRES),
        body_bytes_max: Some(BODY_BYTES_MAX as u64),
        ..QueueSettings::default()
    };
    client.admin().create_queue(queue, settings).await?;
    client.consumer(queue).auto_ack().open().await
}

/// Hands the messages of the reply queue to their channels. The queue is deleted when this gateway is cut off
/// for long, and is then created again.
async fn forward(
    mut consumer: Consumer,
    client: Client,
    queue: String,
    inboxes: Inboxes,
    unrouted: Arc<UnroutedBooks>,
) {
    loop {
        while let Some(Ok(mut delivery)) = consumer.next().await {
            let reply = delivery.take_message();
            if let Some(address) = ReplyAddress::parse(&reply.routing_key)
                && inboxes.deliver(address, reply) != Outcome::Stored
            {
                unrouted.count_one(UnroutedOrigin::new(DELETED_QUEUES, REPLY_TO, ""));
            }
        }
        tokio::time::sleep(REOPEN_PAUSE).await;
        match open_queue(&client, &queue).await {
            Ok(opened) => consumer = opened,
            Err(error) => tracing::warn!(queue, %error, "direct replies from other nodes do not arrive"),
        }
    }
}
