//! Deletes the oldest active messages. Locked, deferred and scheduled ones stay.

use phalanx_client::{EndReason, MessageState, Peek, ReceiveOptions, SettleItem, SettleOutcome};

use super::{Arguments, Call, Response, respond};
use crate::locks::{DELETION_LOCK, LockOwner};
use crate::{Condition, Error, sessions};

/// Most messages of one request, as in Azure.
const MESSAGE_COUNT_MAX: usize = 4_000;
const PAGE_SIZE: usize = 1_000;

pub(super) async fn delete(call: &Call<'_>) -> Response {
    let count = call.body.required("message-count", Arguments::count)?;
    if !(1..=MESSAGE_COUNT_MAX).contains(&count) {
        let reason = format!("One request deletes 1 to {MESSAGE_COUNT_MAX} messages.");
        return Err(Error::new(Condition::ArgumentOutOfRange, reason));
    }
    let owner = call.receiver()?;
    let query = Peek {
        group: call.session_id()?.as_deref().map(sessions::group_of).unwrap_or_default(),
        sent_until: call.body.time("enqueued-time-utc")?,
        state: Some(MessageState::Ready),
        body_bytes_max: Some(0),
        ..Peek::default()
    };
    // The caller sees nothing of these messages, and so needs no right to browse.
    let admin = call.scope.own_client().admin();
    let mut deleted = 0;
    let mut next = (call.entity.uid != 0).then_some(0);
    while let Some(from_sequence) = next.filter(|_| deleted < count) {
        let max_messages = (count - deleted).min(PAGE_SIZE) as u32;
        let page =
            admin.peek(&call.entity.name, Peek { from_sequence, max_messages, ..query.clone() }).await?;
        deleted += take(call, owner, page.messages.iter().map(|peeked| peeked.sequence).collect()).await?;
        next = page.next_sequence;
    }
    respond("message-count", deleted as i32)
}

/// Receives and deletes those that nobody has locked since. Returns how many.
async fn take(call: &Call<'_>, owner: LockOwner, sequences: Vec<u64>) -> Result<usize, Error> {
    let mut options = ReceiveOptions::default();
    options.sequences = sequences;
    options.include_ready = true;
    options.held_group = call.entity.properties.requires_session;
    options.lease = (!options.held_group).then_some(DELETION_LOCK);
    let mut count = 0;
    while !options.sequences.is_empty() {
        let taken = call.scope.client.receive_as(&call.entity.name, owner.id(), options.clone()).await?;
        let Some(last) = taken.last() else { break };
        options.sequences.retain(|sequence| *sequence > last.sequence);
        let items: Vec<_> =
            taken.iter().map(|one| SettleItem::discard(one.token, EndReason::Deleted)).collect();
        let outcomes = call.scope.client.settle_as(&call.entity.name, owner.id(), &items).await?;
        count += outcomes.iter().filter(|outcome| **outcome == SettleOutcome::Acked).count();
    }
    Ok(count)
}
