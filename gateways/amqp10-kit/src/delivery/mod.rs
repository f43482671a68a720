//! Links on which clients receive. A link's credit becomes that of a consumer, so a message is leased only
//! when the client has asked for it.

mod demand_time;
mod dispositions;
mod leases;
mod settlement;
mod transfers;

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::SendError;
use phalanx_client::limits::CLOSE_DEADLINE;
use phalanx_client::{Error as ClientError, ReceivedMessage};
use phalanx_gateway::deliver::STALL_MAX;

use crate::connection::Link;
use crate::{Condition, Error};
use dispositions::Dispositions;
pub use dispositions::Outcomes;
pub use leases::{Leases, RetryDelay};
pub use settlement::{Action, Settlement, settle_run};
pub use transfers::LinkFeed;
use transfers::Transfers;

/// The number of characters that fit into a consumer name in any script.
const NAME_CHARS_MAX: usize = 63;

/// What becomes of a message that a link must not get.
pub enum Decline {
    Remove,
    ReturnAfter(Duration),
    /// Like a release, but later messages of the same group are still delivered. The consumer must have a
    /// group mode.
    SkipFor(Duration),
}

/// How a gateway shows the messages of one link.
pub trait Encoder: Send + Sync {
    /// The tag and the payload of a delivery.
    fn encode(&self, received: &ReceivedMessage) -> (Bytes, Bytes);

    /// Called before each batch is encoded. An error ends the link, unless it is transient.
    fn prepare<'a>(&'a mut self, batch: &'a [ReceivedMessage]) -> BoxFuture<'a, Result<(), Error>>;

    /// `Some` if the link must not get this message.
    fn screen(&self, _received: &mut ReceivedMessage) -> Option<Decline> {
        None
    }

    /// How many earlier deliveries of the message have failed.
    fn failures(&self, received: &ReceivedMessage) -> u32 {
        received.attempt.saturating_sub(1)
    }

    /// What the client is told when the consumer's stream has ended.
    fn stream_error(&self, error: ClientError) -> Error;
}

/// Serves an accepted link until it ends. Afterwards all dispositions are carried out, and what the client
/// has not got is released.
pub async fn deliver(link: &Link, source: LinkFeed<'_>, outcomes: &impl Outcomes) -> Result<(), Error> {
    let feed = source.feed;
    let mut dispositions = Dispositions::new(link, feed, outcomes);
    let result = Box::pin(run(link, Transfers::new(link, source), &mut dispositions)).await;
    // First, so that what the last dispositions return does not come here again.
    feed.pause();
    let _ = tokio::time::timeout(CLOSE_DEADLINE, feed.flush()).await;
    let mut events = Vec::new();
    let _ = link.next_events(&mut events).now_or_never();
    dispositions.add(events).await;
    while dispositions.settler.has_work() {
        dispositions.work().await;
    }
    result
}

/// Truncates a client's string to the length that a consumer name can have.
pub fn consumer_name(text: &str) -> String {
    text.chars().filter(|character| !character.is_control()).take(NAME_CHARS_MAX).collect()
}

/// `Ok` if the transfer can be tried again with more credit, or when the client has settled others.
pub fn check_refusal(refusal: SendError) -> Result<(), Error> {
    let (condition, reason) = match refusal {
        SendError::NoCredit | SendError::Full => return Ok(()),
        SendError::Detached => (Condition::DetachForced, "The link has ended."),
        SendError::TooLarge => {
            (Condition::MessageSizeExceeded, "A message exceeds the link's max-message-size.")
        }
    };
    Err(Error::new(condition, reason))
}

/// Ends a link that has waited this long for its connection to have fewer unsettled deliveries.
pub fn check_blocked(blocked_for: Duration) -> Result<(), Error> {
    if blocked_for < STALL_MAX {
        return Ok(());
    }
    let reason = "The connection is at its limit of unsettled deliveries, and more messages are waiting.";
    Err(Error::new(Condition::ResourceLimitExceeded, reason))
}

async fn run(
    link: &Link,
    mut transfers: Transfers<'_>,
    dispositions: &mut Dispositions<'_, impl Outcomes>,
) -> Result<(), Error> {
    let mut events = Vec::new();
    loop {
        // A message that is being returned comes again before those behind it.
        transfers.pass_credit_on(!dispositions.settler.is_returning());
        tokio::select! {
            biased;
            () = dispositions.work(), if dispositions.settler.has_work() => {}
            is_open = link.next_events(&mut events), if dispositions.settler.has_room() => {
                if !is_open {
                    return Ok(());
                }
                dispositions.add(std::mem::take(&mut events)).await;
            }
            is_writable = transfers.ready() => if is_writable? {
                transfers.write().await?;
            },
        }
    }
}
