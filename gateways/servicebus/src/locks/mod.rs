//! Message locks. A lock is a Phalanx lease, so the gateway keeps no state for it.

pub(crate) mod settlement;
mod token;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use phalanx_client::{SettleItem, SettleOutcome, unix_ms};
use phalanx_gateway_amqp10_kit::delivery;
pub(crate) use phalanx_gateway_amqp10_kit::delivery::{Action, Settlement};

use crate::entity::{self, Entity, EntityKind};
use crate::{Condition, Error, Scope};
pub(crate) use token::{LockOwner, LockToken};

/// The lock of a message that the gateway is about to delete. An entity's may end during an election.
pub(crate) const DELETION_LOCK: Duration = Duration::from_secs(30);
/// Concurrent calls for one list of settlements.
const CALLS_MAX: usize = 32;

type LockSettlement = (LockToken, Settlement);

/// Carries out all that it can, and says for each what happened.
pub(crate) async fn settle(
    scope: &Scope,
    entity: &Arc<Entity>,
    settlements: &[LockSettlement],
) -> Vec<Result<(), Error>> {
    let is_dead_letter = |settlement: &Settlement| settlement.action == Action::DeadLetter;
    let runs: Vec<_> = settlements
        .chunk_by(|(lock, one), (next_lock, next)| {
            let are_plain = one.is_plain() && next.is_plain();
            are_plain && lock.owner == next_lock.owner && is_dead_letter(one) == is_dead_letter(next)
        })
        .collect();
    let mut results = Vec::with_capacity(settlements.len());
    // The dead letters of a session keep their order.
    for runs in runs.chunks(if entity.properties.requires_session { 1 } else { CALLS_MAX }) {
        let answers = join_all(runs.iter().map(|run| settle_run(scope, entity, run))).await;
        for (run, answer) in runs.iter().zip(answers) {
            results.extend(run.iter().enumerate().map(|(position, (_, settlement))| {
                result_of(entity, settlement.action, answer.as_ref().map_err(Error::clone)?[position])
            }));
        }
    }
    results
}

/// Makes sure that a dead letter has a place to go. Without one, the queue would drop it.
pub(crate) async fn check(scope: &Scope, entity: &Arc<Entity>, settlement: &Settlement) -> Result<(), Error> {
    if settlement.action != Action::DeadLetter {
        return Ok(());
    }
    if entity.kind == EntityKind::DeadLetterQueue {
        return Err(Error::not_allowed("A message in a dead-letter queue cannot be dead-lettered again."));
    }
    let current = entity::resolve(scope, &entity.address).await?;
    Box::pin(entity::with_dead_letter_queue(scope, current)).await.map(drop)
}

/// When each lock ends now, ms since 1970.
pub(crate) async fn renew(scope: &Scope, entity: &Entity, locks: &[LockToken]) -> Result<Vec<u64>, Error> {
    let mut ends_ms = Vec::with_capacity(locks.len());
    for run in locks.chunk_by(|one, next| one.owner == next.owner) {
        let items: Vec<_> = run.iter().map(|lock| SettleItem::extend(lock.token, None)).collect();
        for outcome in scope.client.settle_as(&entity.name, run[0].owner.id(), &items).await? {
            let SettleOutcome::Extended { lease } = outcome else { return Err(lock_lost(entity)) };
            ends_ms.push(unix_ms(SystemTime::now() + lease));
        }
    }
    Ok(ends_ms)
}

/// The error for a lost lock. In a session, a message has no lock of its own.
pub(crate) fn lock_lost(entity: &Entity) -> Error {
    if entity.properties.requires_session {
        return Error::new(
            Condition::SessionLockLost,
            "The session lock has expired. Accept the session again.",
        );
    }
    // Programs look for these words.
    let reason = "The lock supplied is invalid. Either the lock expired, or the message has already been \
                  removed from the queue.";
    Error::new(Condition::MessageLockLost, reason)
}

/// One call: for a settlement with changes, or for any number without.
async fn settle_run(
    scope: &Scope,
    entity: &Arc<Entity>,
    run: &[LockSettlement],
) -> Result<Vec<SettleOutcome>, Error> {
    let (lock, first) = &run[0];
    check(scope, entity, first).await?;
    let run: Vec<_> = run.iter().map(|(lock, settlement)| (lock.token, settlement)).collect();
    Ok(delivery::settle_run(&scope.client, &entity.name, lock.owner.id(), &run).await?)
}

fn result_of(entity: &Entity, action: Action, outcome: SettleOutcome) -> Result<(), Error> {
    match outcome {
        _ if outcome == action.expected_outcome() => Ok(()),
        SettleOutcome::OutcomeUnknown => {
            Err(Error::new(Condition::Timeout, "The lock has ended. This settlement may have ended it."))
        }
        SettleOutcome::LeaseOver => Err(lock_lost(entity)),
        _ => Err(Error::new(Condition::MessageLockLost, "The message was already settled in another way.")),
    }
}
