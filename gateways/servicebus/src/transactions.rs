//! Transactions, with the limits of Service Bus.

use std::time::Duration;

use phalanx_amqp10_wire::Delivery;
use phalanx_client::Message;
pub(crate) use phalanx_gateway_amqp10_kit::transactions::Step;
use phalanx_gateway_amqp10_kit::transactions::{self, LoginCheck, SettleStep, TransactionSettings};

use crate::connection::{Link, LinkHandle};
use crate::entity::Entity;
use crate::locks::{LockToken, Settlement};
use crate::{Error, Scope};

/// From the declare to the discharge, as in Azure.
const DURATION_MAX: Duration = Duration::from_secs(120);
/// Steps of one transaction. Azure allows 100 messages.
const STEP_COUNT_MAX: usize = 1_024;
/// Bytes of these steps: what one entry of the log can send.
const BYTES_MAX: usize = 20 * 1024 * 1024;

pub(crate) async fn serve(scope: &Scope, link: &mut Link, is_logged_in: LoginCheck<'_>) -> Result<(), Error> {
    let settings = TransactionSettings {
        duration_max: Some(DURATION_MAX),
        step_count_max: STEP_COUNT_MAX,
        bytes_max: BYTES_MAX,
        memory: &scope.state.transaction_memory,
        sent: &scope.state.metrics.sent,
        is_logged_in,
        client_for: None,
    };
    transactions::serve(&scope.connection.transactions, &settings, link).await;
    Ok(())
}

/// Adds the steps of one transfer or disposition. After an error, the transaction cannot commit.
pub(crate) fn enlist(scope: &Scope, txn_id: &[u8], steps: Vec<Step>) -> Result<(), Error> {
    scope.connection.transactions.enlist(&scope.client, &scope.caller, txn_id, steps)
}

pub(crate) fn send(scope: &Scope, txn_id: &[u8], queue: &str, messages: Vec<Message>) -> Result<(), Error> {
    let step = |message| Step::Send { queue: queue.to_owned(), message: Box::new(message) };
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
