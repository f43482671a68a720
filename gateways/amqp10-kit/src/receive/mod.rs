//! Links on which clients receive. A link's credit becomes that of a consumer, so a message is leased only
//! when the client has asked for it.

mod backlog;
mod demand;
mod feed;
mod leases;
mod settlement;
mod settler;

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::SendError;
use phalanx_client::{Error as ClientError, ReceivedMessage};

use crate::connection::Link;
use crate::{Condition, Error};
pub use feed::{Feed, FeedSource};
pub use leases::{LEASE, Leases};
pub use settlement::{Action, Settlement, settle_run};
pub use settler::Outcomes;
use settler::Settler;

/// So many characters fit the name of a consumer in any alphabet.
const NAME_CHARS_MAX: usize = 63;

/// What becomes of a message that a link must not get.
pub enum Decline {
    Remove,
    ReturnAfter(Duration),
}

/// How a gateway shows the messages of one link.
pub trait Encoder: Send + Sync {
    /// The tag and the payload of a delivery.
    fn encode(&self, received: &ReceivedMessage) -> (Bytes, Bytes);

    /// Called before each batch is encoded. An error ends the link.
    fn prepare<'a>(&'a mut self, _batch: &'a [ReceivedMessage]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }

    /// `Some` if the link must not get this message.
    fn screen(&self, _received: &mut ReceivedMessage) -> Option<Decline> {
        None
    }

    /// Called after each batch is encoded, and before it is written. An error ends the link.
    fn refresh(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }

    /// What the client is told when the consumer's stream has ended.
    fn stream_error(&self, error: ClientError) -> Error;
}

/// Serves an accepted link until it ends. Afterwards all dispositions are carried out, and what the client
/// has not got is released.
pub async fn deliver(link: &Link, feed: &mut Feed<'_>, outcomes: &impl Outcomes) -> Result<(), Error> {
    let mut settler = Settler::new(link, outcomes);
    let result = Box::pin(run(link, feed, &mut settler)).await;
    // First, so that what the last dispositions return does not come here again.
    Box::pin(feed.stop()).await;
    let mut events = Vec::new();
    let _ = link.next_events(&mut events).now_or_never();
    settler.add(events).await;
    while settler.has_work() {
        settler.work().await;
    }
    result
}

/// As much of a client's text as the name of a consumer can have.
pub fn consumer_name(text: &str) -> String {
    text.chars().filter(|character| !character.is_control()).take(NAME_CHARS_MAX).collect()
}

/// `Ok` if the transfer can be tried again with more credit.
pub fn check_refusal(refusal: SendError) -> Result<(), Error> {
    let (condition, reason) = match refusal {
        SendError::NoCredit => return Ok(()),
        SendError::Detached => (Condition::DetachForced, "The link has ended."),
        SendError::TooLarge => {
            (Condition::MessageSizeExceeded, "A message exceeds the link's max-message-size.")
        }
        SendError::Full => (Condition::DetachForced, "Too many deliveries are unsettled. Attach again."),
    };
    Err(Error::new(condition, reason))
}

async fn run(
    link: &Link,
    feed: &mut Feed<'_>,
    settler: &mut Settler<'_, impl Outcomes>,
) -> Result<(), Error> {
    let mut events = Vec::new();
    loop {
        tokio::select! {
            biased;
            () = settler.work(), if settler.has_work() => {}
            is_open = link.next_events(&mut events), if settler.has_room() => {
                if !is_open {
                    return Ok(());
                }
                settler.add(std::mem::take(&mut events)).await;
            }
            event = feed.next() => feed.handle(event).await?,
        }
        // A message that is being returned comes again before those behind it.
        feed.ask_for_more(!settler.is_returning());
    }
}
