//! Messages that are reserved for a single active or exclusive consumer. The cluster leases them to no other
//! consumer in a quorum queue with a single active consumer, or below feature level 9. At the in-flight
//! limit, it leases them to no consumer at all.

use phalanx_client::limits::QUEUE_IN_FLIGHT_MAX;
use phalanx_client::{AccessAction, MessageState, Peek, Peeked};

use super::{QueueStatus, Queues};
use crate::error::{ReplyCode, ReplyError};
use crate::topology::errors::Result;

/// Messages of one peek.
const PEEK_MESSAGES_MAX: u32 = 1_000;
/// A smaller queue does not reach the limit of messages in flight while its counts are cached.
const LARGE_QUEUE_MESSAGES_MIN: u64 = QUEUE_IN_FLIGHT_MAX / 10;

impl Queues<'_> {
    /// Fails if it would be wrong to report the queue as empty. Call this after a `basic.get` has found
    /// nothing.
    pub(crate) async fn check_none_reserved(self, queue: &QueueStatus) -> Result<()> {
        if u64::from(queue.messages) + queue.in_flight_count >= LARGE_QUEUE_MESSAGES_MIN {
            let now = self.check(&queue.name).await?;
            check_in_flight(now.messages, now.in_flight_count)?;
        }
        if !queue.is_single_active || (!queue.is_quorum && self.session.host.length_limits.has_ready_max()) {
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

fn check_in_flight(ready_count: u32, in_flight_count: u64) -> Result<()> {
    if ready_count == 0 || in_flight_count < QUEUE_IN_FLIGHT_MAX {
        return Ok(());
    }
    let text = format!("the queue is at its limit of {QUEUE_IN_FLIGHT_MAX} unacknowledged messages");
    Err(ReplyError::new(ReplyCode::PreconditionFailed, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_get_is_an_error_only_if_the_limit_holds_messages_back() {
        assert!(check_in_flight(1, QUEUE_IN_FLIGHT_MAX).is_err());
        assert!(check_in_flight(0, QUEUE_IN_FLIGHT_MAX).is_ok());
        assert!(check_in_flight(1, QUEUE_IN_FLIGHT_MAX - 1).is_ok());
    }
}
