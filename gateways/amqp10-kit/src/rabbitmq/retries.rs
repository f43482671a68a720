//! The requeues that RabbitMQ 4.3 does not count towards the delivery limit (see its `rabbit_fifo.erl`).
//!
//! They are implemented as releases, which the queue does not count. So a header counts them, and tells
//! the next consumer that the message was delivered before.

use std::time::Duration;

use phalanx_client::headers::amqp091::RETRIES;
use phalanx_client::{Client, Error, HeaderChanges, Id, Message, SettleItem};

use crate::message::text_header;

/// The header or annotation that counts all returns of a message, failures and others.
pub const ACQUIRED_COUNT: &str = "x-acquired-count";
/// Most deliveries that return in one step.
const STEP_DELIVERIES_MAX: usize = 512;

/// A delivery that returns without having failed.
#[derive(Clone, Copy)]
pub struct UncountedReturn {
    pub token: u64,
    pub delay: Duration,
    /// The [`count`] of its message.
    pub earlier_count: u32,
}

impl UncountedReturn {
    /// The release without the header.
    pub fn item(&self) -> SettleItem {
        SettleItem::release_seen(self.token, self.delay)
    }

    fn changes(&self) -> HeaderChanges {
        add_one(HeaderChanges::new(), self.earlier_count)
    }
}

/// How often the message has returned in this way.
pub fn count(message: &Message) -> u32 {
    text_header(message, RETRIES).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Returns deliveries of one consumer in their order. It gives up in an outage, so the caller must release
/// them again. That changes nothing for those that have returned.
pub async fn give_back(client: &Client, queue: &str, consumer: Id, returns: &[UncountedReturn]) {
    for step in returns.chunks(STEP_DELIVERIES_MAX) {
        if let Err(error) = give_back_step(client, queue, consumer, step).await {
            tracing::debug!(queue, %error, "deliveries return without their count");
            break;
        }
    }
}

pub(crate) fn add_one(changes: HeaderChanges, earlier_count: u32) -> HeaderChanges {
    changes.set(RETRIES, earlier_count.saturating_add(1).to_string())
}

async fn give_back_step(
    client: &Client,
    queue: &str,
    consumer: Id,
    step: &[UncountedReturn],
) -> Result<(), Error> {
    if step.len() > 1 {
        let mut joint = client.transaction();
        for one in step {
            joint = joint.settle_with_headers(queue, consumer, one.item(), one.changes());
        }
        // A single lease that has ended fails it, and so do parts on several shards.
        if joint.commit().await.is_ok() {
            return Ok(());
        }
    }
    for one in step {
        match client.settle_with_headers(queue, consumer, one.item(), one.changes()).await {
            // The delay must hold also if there is no room for the header.
            Err(Error::QueueFull { .. } | Error::Invalid { .. }) => {
                client.settle_as(queue, consumer, &[one.item()]).await?;
            }
            Err(error) => return Err(error),
            Ok(_) => {}
        }
    }
    Ok(())
}
