//! The queues that a message goes to, and what differs between its copies.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::headers::deduplication::WHILE_QUEUED;
use phalanx_client::{EncodedMessage, Message};
use phalanx_gateway::publish::{Adapter, Entry, Publication, Publisher, Sender};
use phalanx_levels::Feature;
use tokio::time::Instant;

use crate::error::ReplyError;
use crate::message::AmqpMessage;
use crate::topology::{DELAY_QUEUE, Delay, Session};

/// What each queue and each header of a message count in memory, bytes.
pub(crate) const ENTRY_BYTES: usize = 128;

/// A queue that a message goes to.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) queue: Arc<str>,
    priority: u8,
    /// The message's delay. Used only below the feature level of the delay queue.
    delay: Option<Duration>,
    /// The delay of a message that goes to the delay queue. `None` for other targets.
    wait: Option<Arc<Delay>>,
    deduplication_id: String,
    /// The id is free again once its message has left the queue.
    pub(crate) frees_id: bool,
}

impl Target {
    fn new(queue: Arc<str>) -> Self {
        Self { queue, priority: 0, delay: None, wait: None, deduplication_id: String::new(), frees_id: false }
    }

    /// Routes a message that arrived at `received_at`, and removes its header `BCC`. It can be retried.
    pub(crate) async fn find_all(
        session: &Session,
        message: &mut AmqpMessage,
        received_at: Instant,
    ) -> Result<Vec<Self>, ReplyError> {
        let copy_keys = message.take_copy_keys()?;
        let mut route = session
            .exchanges()
            .route(&message.exchange, &message.routing_key, &message.properties, &copy_keys, received_at)
            .await?;
        let wait = session.exchanges().take_delay(&mut route).await?.map(Arc::new);
        let deduplication_id = message.deduplication_id();
        let mut targets = Vec::with_capacity(route.queues.len());
        for (position, queue) in route.queues.iter().enumerate() {
            let mut target = Self { delay: route.delay(position), ..Self::new(Arc::clone(queue)) };
            if let Some(wanted @ 1..) = message.properties.priority {
                target.priority = Box::pin(session.queues().priority(queue, wanted)).await?;
            }
            if !deduplication_id.is_empty() && Box::pin(session.queues().deduplicates(queue)).await? {
                target.deduplication_id.clone_from(&deduplication_id);
                target.frees_id = session.features().has(Feature::DedupOptions);
            }
            targets.push(target);
        }
        if wait.is_some() {
            targets.push(Self { wait, ..Self::new(DELAY_QUEUE.into()) });
        }
        route.mark_delayed(&mut message.properties);
        Ok(targets)
    }

    /// Routes all messages with this exchange, key and priority that have no header with a meaning to the
    /// broker. `None`: an exchange on the way looks at each message.
    pub(crate) async fn find_by_key(
        session: &Session,
        (exchange, key, priority): (&str, &str, u8),
        received_at: Instant,
    ) -> Result<Option<Vec<Self>>, ReplyError> {
        let Some(route) = session.exchanges().route_by_key(exchange, key, received_at).await? else {
            return Ok(None);
        };
        let mut targets: Vec<Self> = route.queues.into_iter().map(Self::new).collect();
        if priority > 0 {
            for target in &mut targets {
                target.priority = Box::pin(session.queues().priority(&target.queue, priority)).await?;
            }
        }
        Ok(Some(targets))
    }

    /// Lets the queue get a message with the priority, the delay and the deduplication id that it has now.
    pub(crate) fn keep_options_of(&mut self, message: &Message) {
        self.priority = u8::try_from(message.priority).unwrap_or(u8::MAX);
        self.delay = message.delay;
        self.deduplication_id.clone_from(&message.deduplication_id);
        self.frees_id = false;
    }

    /// Whether it is the queue of delayed messages, to which only the gateway's own client may send.
    pub(crate) fn is_delay_queue(&self) -> bool {
        self.wait.is_some()
    }

    /// Whether the queue may refuse the message as a duplicate.
    pub(crate) fn deduplicates(&self) -> bool {
        !self.deduplication_id.is_empty()
    }

    /// The priority to encode messages with, so that the first queue needs no copy.
    pub(crate) fn first_priority(targets: &[Self]) -> u32 {
        targets.first().map_or(0, |target| target.priority.into())
    }

    /// Puts messages that agree in priority and deduplication id into the lanes of their queues.
    pub(crate) fn push_all(
        targets: &[Self],
        (publisher, sender): (&Publisher, &Arc<Sender>),
        publication: &Arc<Publication>,
        messages: &Arc<[EncodedMessage]>,
    ) {
        let fields = messages[0].view().fields;
        for target in targets {
            let needs_copy = u32::from(target.priority) != fields.priority
                || target.delay.is_some()
                || target.is_delay_queue()
                || target.frees_id
                || target.deduplication_id != fields.deduplication_id;
            let entry = Entry {
                sender: Arc::clone(target.wait.as_ref().map_or(sender, |wait| &wait.sender)),
                publication: Arc::clone(publication),
                messages: Arc::clone(messages),
                adapter: needs_copy.then(|| target.clone().into_adapter()),
            };
            publisher.push(Arc::clone(&target.queue), entry);
        }
    }

    /// Does for encoded messages what [`Self::copy_of`] does.
    fn into_adapter(self) -> Adapter {
        Box::new(move |message| {
            let mut fields = message.view().fields;
            if self.is_delay_queue() || self.frees_id {
                // A decoded message has no time to live.
                let ttl = (fields.ttl_ms != 0).then_some(Duration::from_millis(fields.ttl_ms));
                return (&self.copy_of(&Message { ttl, ..message.to_message() })).into();
            }
            fields.priority = self.priority.into();
            fields.delay_ms = self.delay.map(|delay| delay.as_millis() as u64);
            fields.deduplication_id = &self.deduplication_id;
            message.with_fields(&fields)
        })
    }

    /// The message as this queue gets it.
    pub(crate) fn copy_of(&self, message: &Message) -> Message {
        if let Some(wait) = &self.wait {
            return wait.waiting(message.clone());
        }
        let deduplication_id = self.deduplication_id.clone();
        let copy = Message {
            priority: self.priority.into(),
            delay: self.delay,
            deduplication_id,
            ..message.clone()
        };
        if self.frees_id { copy.header(WHILE_QUEUED, "") } else { copy }
    }
}
