//! Facts that are derived from a queue's name and counts.

use phalanx_client::{Error, MessageState, QueueInfo, ResourceKind};
use phalanx_operator::messages::InspectedQueue;

use crate::web::request::PageRequest;

/// The topic and the own name of the subscription that the request is about; `None`: it is none.
pub async fn subscription_names(request: &PageRequest) -> Result<Option<(&str, &str)>, Error> {
    split_subscription(request, request.name()).await
}

/// Splits any name into a topic and a subscription name. `None` if it does not name a subscription.
pub async fn split_subscription<'a>(
    request: &PageRequest,
    name: &'a str,
) -> Result<Option<(&'a str, &'a str)>, Error> {
    let Some(names) = name.rsplit_once('/') else { return Ok(None) };
    Ok((request.admin.kind_of(name).await? == ResourceKind::Subscription).then_some(names))
}

/// All messages of a queue.
pub fn message_count(info: &QueueInfo) -> u64 {
    info.ready + info.leased + info.parked + info.leaving
}

/// The messages in one state; `None`: in any.
pub fn count_in(info: &QueueInfo, state: Option<MessageState>) -> u64 {
    match state {
        Some(MessageState::Ready) => info.ready.saturating_sub(info.delayed),
        Some(MessageState::Delayed) => info.delayed,
        Some(MessageState::Leased) => info.leased,
        Some(MessageState::Parked) => info.parked,
        _ => message_count(info),
    }
}

/// Opens a queue or subscription in the viewer's name.
pub async fn inspect(request: &PageRequest, queue: &str) -> Result<InspectedQueue, Error> {
    Box::pin(request.console.reader.queue(&request.client, queue)).await
}
