//! Transactions, with the limits of Service Bus.

pub(crate) mod checks;

use std::time::Duration;

use phalanx_amqp10_wire::Delivery;
use phalanx_client::Message;
pub(crate) use phalanx_gateway_amqp10_kit::transactions::Step;
use phalanx_gateway_amqp10_kit::transactions::{self, LoginCheck, SettleStep, TransactionSettings};

use crate::connection::{Link, LinkHandle};
use crate::entity::Entity;
use crate::locks::{LockToken, Settlement};
use crate::{Condition, Error, Scope};

/// Longest time from the declare to the discharge, as in Azure.
const DURATION_MAX: Duration = Duration::from_secs(120);
/// Steps of one transaction. Azure allows 100 messages.
const STEP_COUNT_MAX: usize = 1_024;
/// Bytes of these steps: room for 100 messages of the default size, 1 MiB.
const BYTES_MAX: usize = 128 * 1024 * 1024;

pub(crate) async fn serve(scope: &Scope, link: &mut Link, is_logged_in: LoginCheck<'_>) -> Result<(), Error> {
    let settings = TransactionSettings {
        duration_max: Some(DURATION_MAX),
        step_count_max: STEP_COUNT_MAX,
        bytes_max: BYTES_MAX,
        memory: &scope.state.transaction_memory,
        sent: &scope.state.metrics.sent,
        is_logged_in,
        client_for: None,
        request_bytes_max: scope.state.node.request_bytes_max,
        observer: None,
        unrouted: None,
        rollback_condition,
        // The SDK for Java takes any other state for a failure, and a bare `rejected` breaks its connection.
        settles_with_txn_id: true,
    };
    transactions::serve(&scope.connection.transactions, &settings, link).await;
    Ok(())
}

/// Adds the steps of one transfer or disposition. After an error, the transaction cannot commit.
pub(crate) fn enlist(scope: &Scope, txn_id: &[u8], steps: Vec<Step>) -> Result<(), Error> {
    scope.connection.transactions.enlist(&scope.client, &scope.caller, txn_id, steps)
}

pub(crate) fn note_refusal(scope: &Scope, txn_id: Option<&[u8]>, error: &Error) {
    if let Some(txn_id) = txn_id {
        scope.connection.transactions.note_refusal(txn_id, error);
    }
}

pub(crate) async fn send(
    scope: &Scope,
    txn_id: &[u8],
    entity: &Entity,
    messages: Vec<Message>,
) -> Result<(), Error> {
    Box::pin(checks::room(scope, txn_id, entity, &messages)).await?;
    let step = |message| Step::Send {
        queue: entity.name.clone(),
        message: Box::new(message),
        ends_with_queue: false,
        pin: None,
    };
    enlist(scope, txn_id, messages.into_iter().map(step).collect())
}

pub(crate) fn settle_step(
    entity: &Entity,
    lock: LockToken,
    settlement: Settlement,
    delivery: Option<(LinkHandle, Delivery)>,
) -> Step {
    Step::Settle(SettleStep {
        queue: entity.name.clone(),
        consumer: lock.owner.id(),
        token: lock.token,
        settlement,
        delivery,
        // The lock of a session stays the business of its receiver.
        needs_renewal: !entity.properties.requires_session,
    })
}

/// The SDKs have a reason for each of these causes. After a transient one they would retry the discharge.
fn rollback_condition(cause: Condition) -> Condition {
    match cause {
        Condition::MessageLockLost
        | Condition::SessionLockLost
        | Condition::ResourceLimitExceeded
        | Condition::MessageSizeExceeded
        | Condition::MessageNotFound
        | Condition::NotFound
        | Condition::EntityDisabled => cause,
        _ => Condition::TransactionRollback,
    }
}
