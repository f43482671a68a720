//! Handles deliveries whose body the leader's replica cannot read, because its disk is damaged.
//!
//! The consumer waits while the body is fetched from another replica, so order is kept. Its leases are
//! extended meanwhile: an expired lease would count as a failed attempt, or lose an auto-acknowledged
//! message. A message whose body no replica has is parked.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_raft::damage::BodyLoss;
use phalanx_state_machine::command::{SettleAction, SettleItem, TokenRange};
use phalanx_state_machine::ids::{Id128, Sequence, Token};
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::reply::{Delivery, Reply, SettleOutcome, SettleResult};
use tokio::time::Instant;
use tonic::Status;

use crate::replica::payloads::SpilledPayloads;
use crate::routing::router::LocalQueue;
use crate::status;

/// How long deliveries wait for an unresponsive replica that may have a body.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Delay between two attempts to fetch the bodies.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Minimum interval between two extensions, however short the leases are.
const EXTEND_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Leases are extended when 1/`EXTEND_DIVISOR` of their remaining time has passed.
const EXTEND_DIVISOR: u64 = 3;

/// The consumer that deliveries go to, and the kind of call that carries them.
#[derive(Clone, Copy)]
pub enum Recipient {
    /// A `Consume` stream, in which later deliveries wait behind these.
    Stream(Id128),
    /// A unary `Receive`. The consumer's other calls continue meanwhile, and it may have extended their
    /// leases.
    Receive(Id128),
}

impl Recipient {
    fn consumer(self) -> Id128 {
        let (Self::Stream(consumer) | Self::Receive(consumer)) = self;
        consumer
    }

    /// The leases that the consumer has not received while `deliveries` wait. Only these may be extended,
    /// because an extension could shorten a lease that the consumer has extended itself.
    fn undelivered(self, deliveries: &[Delivery]) -> Vec<TokenRange> {
        let tokens = deliveries.iter().map(|delivery| delivery.token);
        match self {
            Self::Stream(_) => {
                Vec::from_iter(tokens.min().map(|first| TokenRange { first, last: Token::MAX }))
            }
            Self::Receive(_) => tokens.map(|token| TokenRange { first: token, last: token }).collect(),
        }
    }
}

/// Completes `read` from other replicas, and parks the messages for which that fails. Updates the lease
/// deadlines in `deliveries`.
///
/// # Errors
/// `UNAVAILABLE` if this replica fails for a reason other than damage, or loses leadership.
pub(super) async fn recover_or_park(
    local: &LocalQueue,
    recipient: Recipient,
    deliveries: &mut [Delivery],
    read: &mut SpilledPayloads,
) -> Result<(), Status> {
    let missing = tokio::select! {
        biased;
        missing = recover(local, read) => missing?,
        Err(error) = keep_leases(local, recipient, deliveries) => return Err(error),
    };
    let damaged = deliveries.iter().filter(|delivery| missing.contains_key(&delivery.sequence));
    let tokens: Vec<TokenRange> =
        damaged.map(|one| TokenRange { first: one.token, last: one.token }).collect();
    if tokens.is_empty() {
        return Ok(());
    }
    let sequences: Vec<&Sequence> = missing.keys().collect();
    tracing::error!(
        group_id = local.replica.id(),
        uid = local.uid,
        ?sequences,
        "no replica can read these messages: they are parked"
    );
    // Below that feature level, a defer is the only way to park a message that has attempts left.
    let knows_damage = Feature::LostBodies.is_in(local.replica.group.read(Machine::level));
    let action = if knows_damage { SettleAction::ParkDamaged } else { SettleAction::Defer };
    settle(local, recipient.consumer(), action, tokens).await.map(drop)
}

/// Retries the recovery until every remaining loss is certain, or until [`WAIT_MAX`]. Returns the payloads
/// that are still missing.
async fn recover(
    local: &LocalQueue,
    read: &mut SpilledPayloads,
) -> Result<BTreeMap<Sequence, BodyLoss>, Status> {
    let until = Instant::now() + WAIT_MAX;
    loop {
        let missing = read.recover(&local.replica.group, local.uid).await?;
        if missing.values().all(|loss| *loss >= BodyLoss::Unreadable) || Instant::now() >= until {
            return Ok(missing);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Keeps extending the leases of these deliveries, and of later ones that wait behind them. It runs until it
/// is cancelled or an extension fails.
async fn keep_leases(
    local: &LocalQueue,
    recipient: Recipient,
    deliveries: &mut [Delivery],
) -> Result<Infallible, Status> {
    let mut deadline_ms = deliveries.iter().map(|delivery| delivery.deadline_ms).min();
    loop {
        let Some(due_ms) = deadline_ms else { return std::future::pending().await };
        let left_ms = due_ms.saturating_sub(local.replica.clock.now_ms());
        tokio::time::sleep(Duration::from_millis(left_ms / EXTEND_DIVISOR).max(EXTEND_INTERVAL_MIN)).await;
        let undelivered = recipient.undelivered(deliveries);
        let outcomes = settle(local, recipient.consumer(), SettleAction::Extend, undelivered).await?;
        let extended = outcomes.into_iter().filter_map(|SettleOutcome { token, result }| match result {
            SettleResult::Extended(deadline_ms) => Some((token, deadline_ms)),
            _ => None,
        });
        let extended: BTreeMap<Token, u64> = extended.collect();
        for delivery in deliveries.iter_mut() {
            delivery.deadline_ms = extended.get(&delivery.token).copied().unwrap_or(delivery.deadline_ms);
        }
        deadline_ms = extended.into_values().min();
    }
}

/// Settles `tokens` on the consumer's behalf.
async fn settle(
    local: &LocalQueue,
    consumer: Id128,
    action: SettleAction,
    tokens: Vec<TokenRange>,
) -> Result<Vec<SettleOutcome>, Status> {
    let item = SettleItem { action: action.into(), tokens, ..SettleItem::default() };
    match local.replica.batcher.submit(super::settle::command(local.uid, consumer, vec![item])).await? {
        Reply::Settled { outcomes } => Ok(outcomes),
        other => Err(status::unexpected_reply(other)),
    }
}
