//! Messages that wait for a single active or exclusive consumer. The cluster leases them to nobody else
//! in a quorum queue with a single active consumer, and below feature level 9.

use phalanx_client::{AccessAction, MessageState, Peek, Peeked};

use super::{QueueStatus, Queues};
use crate::error::{ReplyCode, ReplyError};
use crate::topology::errors::Result;

/// Messages of one peek.
const PEEK_MESSAGES_MAX: u32 = 1_000;

impl Queues<'_> {
    /// To be called when a get has found nothing. Fails if it would be untrue to call the queue empty.
    pub(crate) async fn check_none_reserved(self, queue: &QueueStatus) -> Result<()> {
        if !queue.is_single_active
            || (!queue.is_quorum && self.session.host.length_limits.has_ready_max().await?)
        {
            return Ok(());
        }
        let now = self.check(&queue.name).await?;
        if now.messages == 0 || now.consumers == 0 {
            return Ok(());
        }
        let object = self.session.host.queue(&queue.name);
        let text =
            format!("cannot obtain access to locked {object}: its messages are for its active consumer");
        Err(ReplyError::new(ReplyCode::ResourceLocked, text))
    }

    /// Reads the oldest ready messages for a caller who may receive them. RabbitMQ has no right to browse.
    pub(crate) async fn peek_ready(self, name: &str, count: u32) -> Result<Vec<Peeked>> {
        self.session.authorize(AccessAction::Receive, self.session.host.queue(name), "amqp/basic.get")?;
        let peek = Peek {
            max_messages: count.min(PEEK_MESSAGES_MAX),
            state: Some(MessageState::Ready),
            ..Peek::default()
        };
        Ok(self.session.own_client().admin().peek(name, peek).await?.messages)
    }
}
