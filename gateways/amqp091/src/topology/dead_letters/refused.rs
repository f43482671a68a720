//! Dead letters that were never in their queue, because it had no room. The cluster does not know of them, so
//! the gateway sends them to the transit queue, with the headers that the cluster would write.

use std::sync::Arc;
use std::time::SystemTime;

use phalanx_client::headers::dead_letter;
use phalanx_client::{Client, Message, Overflow, unix_ms};

use super::{transit_index, transit_queue};
use crate::topology::DeclaredQueue;
use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;

/// Finds out what the queues of a virtual host want for the messages that they refuse.
#[derive(Clone)]
pub(crate) struct RefusedMessages(pub(in crate::topology) Arc<VirtualHost>);

/// The way of a queue's refused messages to its dead-letter exchange.
pub(crate) struct OverflowRoute<'a> {
    /// Acts in the gateway's name.
    pub(crate) client: &'a Client,
    pub(crate) transit_queue: String,
    /// Whether the publisher gets an ack, as with `drop-head`.
    pub(crate) is_confirmed: bool,
    queue: &'a str,
    queue_uid: u64,
    time_ms: u64,
}

impl RefusedMessages {
    /// `None`: they are no dead letters.
    pub(crate) async fn route<'a>(&'a self, queue: &'a str) -> Result<Option<OverflowRoute<'a>>> {
        let Some(info) = self.0.queues.info(queue).await? else { return Ok(None) };
        let Some(declared) = DeclaredQueue::of(&info.queue) else { return Ok(None) };
        let settings = &info.queue.settings;
        let transit_queue = transit_queue(transit_index(queue));
        let is_confirmed = settings.overflow == Overflow::DeadLetterOldest;
        let has_exchange = settings.dead_letter.as_ref() == Some(&transit_queue);
        Ok((has_exchange && (is_confirmed || declared.dead_letters_refused())).then(|| OverflowRoute {
            client: &self.0.client,
            transit_queue,
            is_confirmed,
            queue,
            queue_uid: info.queue.uid,
            time_ms: unix_ms(SystemTime::now()),
        }))
    }
}

impl OverflowRoute<'_> {
    /// It neither expires on its way, nor passes others.
    pub(crate) fn letter(&self, published: &Message) -> Message {
        Message { ttl: None, priority: 0, ..published.clone() }
            .header(dead_letter::QUEUE, self.queue.to_owned())
            .header(dead_letter::REASON, "overflow")
            .header(dead_letter::TIME_MS, self.time_ms.to_string())
            .header(dead_letter::ORIGIN, format!("{} 0 {}", self.queue_uid, self.time_ms))
    }
}
