//! Responses, and the links that carry them.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use phalanx_amqp10_wire::{Body, Map, Message, Properties, SenderSettleMode, Value};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::requests::Node;
use crate::connection::{Link, LinkHandle};
use crate::{Condition, Error};

/// How long a request waits for the other link of its pair, whose task may start later.
const PAIR_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Response {
    pub(super) status: StatusCode,
    body: Value,
    error: Option<Error>,
}

#[derive(Default)]
pub(super) struct ResponseLinks {
    by_node: Mutex<HashMap<Node, Vec<ResponseLink>>>,
    added: Notify,
}

struct ResponseLink {
    name: String,
    target: Option<String>,
    handle: LinkHandle,
}

impl Response {
    pub(super) fn success(status: StatusCode, body: Value) -> Self {
        Self { status, body, error: None }
    }

    pub(super) fn failure(error: Error) -> Self {
        Self { status: crate::errors::status(error.condition), body: Value::Null, error: Some(error) }
    }

    pub(super) fn send(self, node: &Node, correlation_id: Option<Value>, link: &LinkHandle) {
        let [status, description, condition] = match node {
            Node::Cbs => ["status-code", "status-description", "error-condition"],
            Node::Management(_) => ["statusCode", "statusDescription", "errorCondition"],
        };
        let properties = Map::new().with(status, i32::from(self.status.as_u16()));
        let application_properties = match self.error {
            Some(error) => properties
                .with(description, error.description)
                .with(condition, Value::symbol(crate::errors::symbol(error.condition))),
            None => properties.with(description, self.status.canonical_reason()),
        };
        let message = Message {
            properties: Some(Properties { correlation_id, ..Properties::default() }),
            application_properties,
            body: Body::Value(self.body),
            ..Message::default()
        };
        let tag = Bytes::copy_from_slice(&rand::random::<[u8; 8]>());
        if let Err(error) = link.transfer_or_wait(tag, message.to_bytes()) {
            link.end(Error::new(Condition::DetachForced, format!("A response was not sent: {error}")));
        }
    }
}

impl ResponseLinks {
    pub(super) async fn serve(&self, node: &Node, link: &mut Link) {
        let mut reply = link.reply();
        reply.snd_settle_mode = SenderSettleMode::Settled;
        let entry = ResponseLink {
            name: reply.name.clone(),
            target: reply.target_address().map(str::to_owned),
            handle: link.handle(),
        };
        {
            // Under one lock: a request that follows the answer must find this link, and not an older one.
            let mut by_node = self.by_node.lock();
            link.accept(reply);
            by_node.entry(node.clone()).or_default().push(entry);
        }
        self.added.notify_waiters();
        while link.next_events(&mut Vec::new()).await {
            link.finish_drain();
        }
        let mut by_node = self.by_node.lock();
        if let Some(links) = by_node.get_mut(node) {
            links.retain(|link| !link.handle.has_ended());
            if links.is_empty() {
                by_node.remove(node);
            }
        }
    }

    /// The SDK for Python gives all its pairs one address, or no `reply-to`. Then the session decides.
    pub(super) async fn find(
        &self,
        node: &Node,
        reply_to: Option<&str>,
        request_link: &LinkHandle,
    ) -> Result<LinkHandle, Error> {
        let rank = |link: &&ResponseLink| {
            let is_named =
                reply_to.is_some_and(|name| link.name == name || link.target.as_deref() == reply_to);
            (is_named, link.handle.channel() == request_link.channel())
        };
        let deadline = Instant::now() + PAIR_WAIT_MAX;
        loop {
            let added = self.added.notified();
            if let Some(link) = self.by_node.lock().get(node).and_then(|links| links.iter().max_by_key(rank))
            {
                return Ok(link.handle.clone());
            }
            if timeout_at(deadline, added).await.is_err() {
                return Err(Error::not_allowed("No link is attached to receive the response."));
            }
        }
    }
}
