//! Dead letters that never entered their queue, because it was full or they were duplicates. The cluster does
//! not know of them, so the gateway sends them to the transit queue, with the cluster's usual headers.

use std::sync::Arc;
use std::time::SystemTime;

use futures::future::BoxFuture;
use phalanx_client::headers::dead_letter;
use phalanx_client::{Client, Error, Message, Overflow, unix_ms};
use phalanx_gateway::publish::{Diversion, OverflowPolicy};

use super::{transit_index, transit_queue};
use crate::topology::DeclaredQueue;
use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;
use crate::topology::queues::grow_share;

/// Finds out what the queues of a virtual host want for the messages that they refuse.
#[derive(Clone)]
pub(crate) struct RefusedMessages(pub(in crate::topology) Arc<VirtualHost>);

/// The way of a queue's refused messages to its dead-letter exchange.
pub(crate) struct OverflowRoute {
    /// Acts in the gateway's name.
    pub(crate) client: Client,
    pub(crate) transit_queue: String,
    /// Whether the publisher gets an ack, as with `drop-head`.
    pub(crate) is_confirmed: bool,
    queue: String,
    pub(super) queue_uid: u64,
    time_ms: u64,
}

impl RefusedMessages {
    /// `None`: they are no dead letters. RabbitMQ treats duplicates as `reject-publish-dlx` treats overflow
    /// (`is_duplicate` in `rabbit_amqqueue_process.erl`).
    pub(crate) async fn route(&self, queue: &str, are_duplicates: bool) -> Result<Option<OverflowRoute>> {
        let Some(info) = self.0.queues.info(queue).await? else { return Ok(None) };
        let Some(declared) = DeclaredQueue::of(&info.queue) else { return Ok(None) };
        let settings = &info.queue.settings;
        let transit_queue = transit_queue(transit_index(queue));
        let is_confirmed = !are_duplicates && settings.overflow == Overflow::DeadLetterOldest;
        // What exceeds a quota has not overflowed in RabbitMQ's sense, so its publisher must hear of it.
        if is_confirmed && self.0.client.admin().extended().queue_info(queue).await?.extra.evicts_only_ready {
            return Ok(None);
        }
        let has_exchange = settings.dead_letter.as_ref() == Some(&transit_queue);
        let are_letters = are_duplicates || is_confirmed || declared.dead_letters_refused();
        Ok((has_exchange && are_letters).then(|| OverflowRoute {
            client: self.0.client.clone(),
            transit_queue,
            is_confirmed,
            queue: queue.to_owned(),
            queue_uid: info.queue.uid,
            time_ms: unix_ms(SystemTime::now()),
        }))
    }
}

impl OverflowPolicy for RefusedMessages {
    fn enlarge<'a>(&'a self, queue: &'a str, bytes: usize) -> BoxFuture<'a, bool> {
        Box::pin(async move { grow_share(&self.0.client, queue, Some(bytes as u64)).await.unwrap_or(false) })
    }

    fn diversion<'a>(
        &'a self,
        queue: &'a str,
        are_duplicates: bool,
    ) -> BoxFuture<'a, Result<Option<Diversion>, Error>> {
        Box::pin(async move {
            let route =
                self.route(queue, are_duplicates).await.map_err(|error| match error.is_transient() {
                    true => Error::Unavailable { message: error.text },
                    false => Error::Invalid { message: error.text },
                })?;
            Ok(route.map(|route| Diversion {
                client: route.client.clone(),
                queue: route.transit_queue.clone(),
                counts_as_stored: route.is_confirmed,
                adapter: Box::new(move |refused| (&route.letter(&refused.to_message())).into()),
            }))
        })
    }
}

impl OverflowRoute {
    /// Builds the dead letter for a rejected message. It neither expires in transit nor overtakes others.
    pub(crate) fn letter(&self, published: &Message) -> Message {
        Message { ttl: None, priority: 0, ..published.clone() }
            .header(dead_letter::QUEUE, self.queue.clone())
            .header(dead_letter::REASON, "overflow")
            .header(dead_letter::TIME_MS, self.time_ms.to_string())
            .header(dead_letter::ORIGIN, format!("{} 0 {}", self.queue_uid, self.time_ms))
    }
}
