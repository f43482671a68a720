//! Transacted sessions.

use phalanx_amqp10_wire::Value;
use phalanx_client::limits::SEND_MESSAGES_MAX;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::transactions::{self, Step, TransactionSettings};

use crate::{Condition, Error, Scope, rabbitmq};

pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let settings = TransactionSettings {
        // A JMS session declares the next transaction when one ends, however long it is idle then.
        duration_max: None,
        step_count_max: SEND_MESSAGES_MAX,
        bytes_max: scope.state.settings.transaction_bytes,
        memory: &scope.state.transaction_memory,
        sent: &scope.state.metrics.sent,
        is_logged_in: &|caller| !caller.current().revoked.is_cancelled(),
        client_for: Some(&|actions| rabbitmq::client_for_commit(scope, actions)),
        request_bytes_max: scope.state.node.request_bytes_max,
        observer: Some(scope.own_client()),
        unrouted: Some(scope.unrouted()),
        rollback_condition: rollback_condition(scope),
        settles_with_txn_id: false,
    };
    transactions::serve(&scope.connection.transactions, &settings, link).await;
    Ok(())
}

/// Adds the steps of one transfer or disposition. After an error, the transaction cannot commit.
pub(crate) fn enlist(scope: &Scope, txn_id: &[u8], steps: Vec<Step>) -> Result<(), Error> {
    scope.connection.transactions.enlist(&scope.client, &scope.caller, txn_id, steps)
}

/// Qpid JMS reports `amqp:transaction:rollback` as a transaction in doubt, and any other condition as a
/// rollback.
fn rollback_condition(scope: &Scope) -> fn(Condition) -> Condition {
    match scope.connection.open.properties.get("product").and_then(Value::as_str) {
        Some("QpidJMS") => |_| Condition::PreconditionFailed,
        _ => |_| Condition::TransactionRollback,
    }
}
