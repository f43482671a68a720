//! Peeks at messages without locking them, including locked, deferred and scheduled ones.

use phalanx_amqp10_wire::{Map, Value};
use phalanx_client::{MessageState, Peek, PeekState, Peeked};

use super::{Arguments, Call, Response, count_messages, respond};
use crate::entity::EntityKind;
use crate::message::DeliveryForm;
use crate::sessions;

/// Most messages in one response, as in Azure.
const MESSAGE_COUNT_MAX: usize = 250;
/// A larger message comes alone.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

pub(super) async fn peek(call: &Call<'_>) -> Response {
    let Call { scope, entity, body, .. } = call;
    let count = body.required("message-count", Arguments::count)?.min(MESSAGE_COUNT_MAX);
    let omits_body = body.flag("omit-message-body")?.unwrap_or(false);
    let mut next = Some(body.required("from-sequence-number", Arguments::integer)?.max(0).cast_unsigned());
    if entity.uid == 0 {
        return Ok(None);
    }
    if entity.kind != EntityKind::Topic && entity.properties.auto_delete_on_idle.is_some() {
        // A peek keeps an entity from being idle. The engine counts receives, and no message has this
        // sequence. If the entity is not available, the peek itself says so.
        let _ = Box::pin(scope.own_client().receiver(&entity.name).receive_parked(&[u64::MAX])).await;
    }
    let mut query = Peek {
        max_messages: count as u32,
        group: call.session_id()?.as_deref().map(sessions::group_of).unwrap_or_default(),
        // All other messages of a topic belong to its subscriptions.
        state: (entity.kind == EntityKind::Topic).then_some(MessageState::Delayed),
        body_bytes_max: omits_body.then_some(0),
        ..Peek::default()
    };
    let form = DeliveryForm::of(scope, entity).await?;
    let mut messages: Vec<Value> = Vec::new();
    let mut bytes = 0;
    let mut memory = scope.state.memory.empty_reservation();
    // A page may be empty although more follow, but an empty response tells the client that it has seen all.
    while let Some(from_sequence) = next.filter(|_| messages.len() < count) {
        let wanted = Peek { from_sequence, ..query.clone() };
        let (page, expiries) = scope.client.admin().peek_with_expiries(&entity.name, wanted).await?;
        let visible = page.messages.iter().filter(|peeked| is_visible(entity.kind, peeked));
        for peeked in visible.take(count - messages.len()) {
            let encoded = form.peeked(peeked, expiries.get(&peeked.sequence).copied(), omits_body);
            bytes += encoded.len();
            if bytes > RESPONSE_BYTES_MAX && !messages.is_empty() {
                return respond("messages", messages);
            }
            count_messages(&mut memory, bytes)?;
            messages.push(Map::new().with("message", encoded).into());
        }
        next = page.next_sequence;
        // Many hidden messages may lie ahead.
        query.max_messages = MESSAGE_COUNT_MAX as u32;
    }
    if messages.is_empty() { Ok(None) } else { respond("messages", messages) }
}

fn is_visible(kind: EntityKind, peeked: &Peeked) -> bool {
    match peeked.state {
        PeekState::Leaving => false,
        // A scheduled message belongs to the topic until it is due.
        PeekState::Delayed { .. } => kind != EntityKind::Subscription || peeked.attempts > 0,
        _ => true,
    }
}
