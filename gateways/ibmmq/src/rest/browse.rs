//! `GET .../message` and `GET .../messagelist`: shows waiting messages, highest priority first.

use http::StatusCode;
use phalanx_client::{AccessAction, MessageState, Peek, unix_ms};
use phalanx_gateway_amqp10_kit::browse::{Priorities, priority_bands};
use serde_json::json;

use super::{Call, Outcome, destination, empty_response, no_memory};
use crate::errors::{Error, Reason, json_response};
use crate::limits::LIST_COUNT_MAX;
use crate::message::StoredMessage;
use crate::message::ids::Position;

const PAGE_COUNT_MAX: usize = 1_000;
/// What an entry of a list takes as a JSON value, about, bytes.
const SUMMARY_BYTES: usize = 1024;

pub(super) async fn first(call: Call) -> Outcome {
    let mut first = None;
    browse(&call, 1, &mut |message| {
        first = Some(message);
        Ok(())
    })
    .await?;
    match first {
        Some(message) => Ok(message.response(call.route.version, &call.route.queue_manager)?.map(Into::into)),
        None => Ok(empty_response(StatusCode::NO_CONTENT)),
    }
}

pub(super) async fn list(call: Call) -> Outcome {
    let mut messages = Vec::new();
    // Programs give a huge limit to mean "all", which is fine while the queue is short.
    let limit = call.query.limit.min(LIST_COUNT_MAX + 1);
    let mut memory = call.state.response_memory.empty_reservation();
    let mut add = |message: StoredMessage| {
        memory
            .try_grow(SUMMARY_BYTES)
            .then(|| messages.push(message.summary(call.route.version)))
            .ok_or_else(no_memory)
    };
    browse(&call, limit, &mut add).await?;
    if messages.len() > LIST_COUNT_MAX {
        let why = format!("A list has at most {LIST_COUNT_MAX} messages: lower 'limit'.");
        return Err(Reason::Invalid.because(why));
    }
    Ok(json_response(&json!({ "messages": messages })).map(Into::into))
}

async fn browse(
    call: &Call,
    mut remaining: usize,
    visit: &mut (dyn FnMut(StoredMessage) -> Result<(), Error> + Send),
) -> Result<(), Error> {
    let queue = destination::queue(call, AccessAction::Browse).await?.name;
    let admin = call.client.admin();
    let info = admin.extended().queue_info(&queue).await?;
    let ids = call.state.message_ids.ids(info.queue.uid).await?;
    let selector = call.query.conditions(&ids, info.queue.uid).join(" and ");
    for part in [Priorities::FromZero, Priorities::Negative] {
        if remaining == 0 {
            break;
        }
        for filter in Box::pin(priority_bands(&admin, &info, &selector, 0, part)).await? {
            let mut next = Some(0);
            while let Some(from_sequence) = next.filter(|_| remaining > 0) {
                let peek = Peek {
                    from_sequence,
                    max_messages: remaining.min(PAGE_COUNT_MAX) as u32,
                    filter: filter.clone(),
                    state: Some(MessageState::Ready),
                    ..Peek::default()
                };
                let page = admin.peek(&queue, peek).await?;
                next = page.next_sequence;
                remaining = remaining.saturating_sub(page.messages.len());
                for peeked in page.messages {
                    let position = Position::new(&ids, info.queue.uid, peeked.sequence);
                    visit(StoredMessage::new(&peeked.message, position, unix_ms(peeked.enqueued)))?;
                }
            }
        }
    }
    Ok(())
}
