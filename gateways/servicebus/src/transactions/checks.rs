//! Validates each step on arrival, so that it fails as it would outside a transaction: .NET reports every
//! failed commit as "in doubt". The commit validates everything again, so a check that gets no response
//! passes.

use std::collections::BTreeSet;

use phalanx_client::{Message, MessageState, Overflow, Peek};

use super::Step;
use crate::entity::{Entity, EntityKind};
use crate::locks::{LockOwner, LockToken, renew};
use crate::{Condition, Error, Scope};

const PEEK_COUNT_MAX: usize = 1_000;

/// What a queue or topic still takes. `None`: any amount, as far as its counts tell.
#[derive(Default)]
struct FreeCapacity {
    messages: Option<u64>,
    bytes: Option<u64>,
}

/// Checks the locks of messages, and renews them so that they last until the transaction's own renewals
/// begin.
pub(crate) async fn locks(
    scope: &Scope,
    txn_id: &[u8],
    entity: &Entity,
    locks: &[LockToken],
) -> Result<(), Error> {
    if let Some(lock) = locks.first().filter(|_| entity.properties.requires_session) {
        return session(scope, txn_id, entity, lock.owner).await;
    }
    unless_transient(same_shard(scope, txn_id, entity).await)?;
    unless_transient(renew(scope, entity, locks).await.map(drop))
}

pub(crate) async fn session(
    scope: &Scope,
    txn_id: &[u8],
    entity: &Entity,
    owner: LockOwner,
) -> Result<(), Error> {
    unless_transient(same_shard(scope, txn_id, entity).await)?;
    unless_transient(scope.client.get_hold(&entity.name, owner.id()).await.map(drop).map_err(Error::from))
}

/// Returns one of these messages that is not scheduled.
pub(crate) async fn cancels(
    scope: &Scope,
    txn_id: &[u8],
    entity: &Entity,
    sequences: &[u64],
) -> Result<Option<u64>, Error> {
    unless_transient(same_shard(scope, txn_id, entity).await)?;
    unless_transient(first_unscheduled(scope, entity, sequences).await)
}

/// Counts the earlier sends of the transaction, too.
pub(super) async fn room(
    scope: &Scope,
    txn_id: &[u8],
    entity: &Entity,
    messages: &[Message],
) -> Result<(), Error> {
    let room = unless_transient(read_room(scope, entity).await)?;
    let (count, bytes) = scope.connection.transactions.read_steps(txn_id, |steps| {
        let earlier = steps.iter().filter_map(|step| match step {
            Step::Send { queue, message, .. } if *queue == entity.name => Some(&**message),
            _ => None,
        });
        let sizes = earlier.chain(messages).map(|one| one.fields().encoded_len(one.header_pairs()) as u64);
        sizes.fold((0_u64, 0_u64), |(count, bytes), size| (count + 1, bytes + size))
    });
    if room.messages.is_some_and(|free| count > free) || room.bytes.is_some_and(|free| bytes > free) {
        let reason = format!("'{}' has no room for {count} messages of {bytes} bytes.", entity.address);
        return Err(Error::new(Condition::ResourceLimitExceeded, reason));
    }
    Ok(())
}

async fn read_room(scope: &Scope, entity: &Entity) -> Result<FreeCapacity, Error> {
    let admin = scope.own_client().admin();
    let free = |limit: Option<u64>, used: u64| Some(limit?.saturating_sub(used));
    if entity.kind == EntityKind::Topic {
        let info = admin.topic_info(&entity.name).await?;
        let settings = &info.topic.settings;
        // What a topic retains is in its counts, but not in its limits.
        if settings.retain_bytes.is_some() || settings.compact {
            return Ok(FreeCapacity::default());
        }
        return Ok(FreeCapacity {
            messages: free(settings.length_max, info.stored),
            bytes: free(settings.bytes_max, info.bytes),
        });
    }
    let info = admin.extended().queue_info(&entity.name).await?;
    let settings = &info.base.queue.settings;
    if settings.overflow != Overflow::Reject || info.extra.parts.is_some() {
        return Ok(FreeCapacity::default());
    }
    let length = info.ready + info.leased + info.parked + info.leaving;
    Ok(FreeCapacity {
        messages: free(settings.length_max, length),
        bytes: free(settings.bytes_max, info.bytes),
    })
}

/// All steps but sends must be on one shard.
async fn same_shard(scope: &Scope, txn_id: &[u8], entity: &Entity) -> Result<(), Error> {
    let previous = scope.connection.transactions.read_steps(txn_id, |steps| {
        steps.iter().rfind(|step| !matches!(step, Step::Send { .. })).map(|step| step.queue().to_owned())
    });
    let Some(other) = previous.filter(|other| *other != entity.name) else { return Ok(()) };
    let admin = scope.own_client().admin();
    let shard = admin.queue_info(&other).await?.queue.shard;
    let own_shard = admin.queue_info(&entity.name).await?.queue.shard;
    // Both may have moved between the two reads.
    if own_shard == shard || admin.queue_info(&other).await?.queue.shard == own_shard {
        return Ok(());
    }
    let name = &entity.name;
    Err(Error::not_allowed(format!("A transaction cannot span '{other}' and '{name}', except by sending.")))
}

async fn first_unscheduled(scope: &Scope, entity: &Entity, sequences: &[u64]) -> Result<Option<u64>, Error> {
    let admin = scope.own_client().admin();
    let mut unseen: BTreeSet<u64> = sequences.iter().copied().collect();
    while let Some(first) = unseen.first().copied() {
        let query = Peek {
            from_sequence: first,
            max_messages: unseen.len().min(PEEK_COUNT_MAX) as u32,
            state: Some(MessageState::Delayed),
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        for peeked in admin.peek(&entity.name, query).await?.messages {
            unseen.remove(&peeked.sequence);
        }
        if unseen.contains(&first) {
            return Ok(Some(first));
        }
    }
    Ok(None)
}

fn unless_transient<T: Default>(checked: Result<T, Error>) -> Result<T, Error> {
    checked.or_else(|error| if error.is_transient() { Ok(T::default()) } else { Err(error) })
}
