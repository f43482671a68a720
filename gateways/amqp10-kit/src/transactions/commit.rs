//! Commits the steps of a transaction, omitting those whose queues have been deleted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{AccessAction, Client, Error, Transaction};
use phalanx_gateway::publish::{DELETED_QUEUES, UnroutedOrigin};

use super::{SettleStep, Step, TransactionSettings, duplicates};
use crate::send::provisional;

/// A queue that has expired refuses a commit a moment before it is deleted. So often, and after this pause,
/// a commit looks again for the queue that it has missed.
const LOOKS_MAX: u32 = 5;
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// How long a commit waits for the catalog to say whether its queues were replaced. Then it goes on.
const PIN_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) async fn run(
    client: &Client,
    txn_id: &[u8],
    mut steps: Vec<Step>,
    settings: &TransactionSettings<'_>,
) -> Result<(), Error> {
    duplicates::mark(&mut steps);
    let chosen = settings.client_for.map(|client_for| client_for(actions(&steps)));
    let client = chosen.as_ref().unwrap_or(client);
    let mut deleted = BTreeSet::new();
    let mut looks_left = LOOKS_MAX;
    let sent = loop {
        Box::pin(check_pins(&steps)).await?;
        let transaction = client.transaction().await_arrival().stage_above(settings.request_bytes_max);
        // After an attempt with an unknown outcome the client reports that, so a retry never commits twice.
        let missing = match with_steps(transaction, &steps, &deleted).commit().await {
            Err(error) if error.is_queue_missing() && looks_left > 0 => error,
            committed => break committed?,
        };
        let Some(observer) = &settings.observer else { return Err(missing) };
        if !Box::pin(find_deleted(observer, &steps, &mut deleted)).await {
            looks_left -= 1;
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    };
    if let Some(unrouted) = &settings.unrouted {
        unrouted.count(left_out_sends(&steps, &deleted)).await;
    }
    for step in steps {
        if let Step::Settle(SettleStep { delivery: Some((link, delivery)), settlement, .. }) = step {
            let outcome = settlement.action.state();
            let state = if settings.settles_with_txn_id { provisional(txn_id, outcome) } else { outcome };
            link.settle(delivery, state);
        }
    }
    settings.sent.inc_by(sent.len() as u64);
    Ok(())
}

/// Fails if a queue with other rules has taken the name of one that gets a message. A commit cannot name the
/// uids of its targets, so this looks just before it.
async fn check_pins(steps: &[Step]) -> Result<(), Error> {
    let mut pins = Vec::new();
    for step in steps {
        if let Step::Send { pin: Some(pin), .. } = step {
            pins.push(pin);
        }
    }
    pins.sort_by_key(|pin| Arc::as_ptr(pin));
    pins.dedup_by_key(|pin| Arc::as_ptr(pin));
    let refreshes: Vec<_> = pins.iter().map(|pin| pin.refresh()).collect();
    let _ = tokio::time::timeout(PIN_WAIT_MAX, join_all(refreshes)).await;
    match pins.iter().find(|pin| pin.is_broken()) {
        Some(pin) => Err(Error::Invalid { message: pin.reason() }),
        None => Ok(()),
    }
}

fn with_steps(mut transaction: Transaction, steps: &[Step], deleted: &BTreeSet<String>) -> Transaction {
    let mut cancelled = BTreeSet::new();
    for step in steps.iter().filter(|step| !(ends_with_queue(step) && deleted.contains(step.queue()))) {
        transaction = match step {
            Step::Send { queue, message, .. } => transaction.send(queue, [(**message).clone()]),
            Step::Settle(SettleStep { queue, consumer, token, settlement, .. }) => {
                settlement.clone().add_to(transaction, queue, *consumer, *token)
            }
            Step::SetState { queue, consumer, state } => {
                transaction.set_group_state(queue, *consumer, state.clone())
            }
            Step::Cancel { queue, sequence } if cancelled.insert((queue, sequence)) => {
                transaction.cancel_scheduled(queue, &[*sequence])
            }
            Step::Cancel { .. } => transaction,
        };
    }
    transaction
}

fn left_out_sends(steps: &[Step], deleted: &BTreeSet<String>) -> Vec<UnroutedOrigin> {
    let sends = steps.iter().filter(|step| matches!(step, Step::Send { ends_with_queue: true, .. }));
    let left_out = sends.filter(|step| deleted.contains(step.queue()));
    left_out.map(|step| UnroutedOrigin::new(DELETED_QUEUES, step.queue(), "")).collect()
}

/// Leaving such a step out is the same as committing just before its queue was deleted.
fn ends_with_queue(step: &Step) -> bool {
    matches!(step, Step::Settle(_) | Step::Send { ends_with_queue: true, .. })
}

/// Adds the deleted queues of such steps. Returns whether it has found a new one.
async fn find_deleted(observer: &Client, steps: &[Step], deleted: &mut BTreeSet<String>) -> bool {
    let queues: BTreeSet<&str> = steps.iter().filter(|step| ends_with_queue(step)).map(Step::queue).collect();
    let admin = observer.admin();
    let mut has_found = false;
    for queue in queues {
        if admin.queue_info(queue).await.is_err_and(|error| error.is_queue_missing()) {
            has_found |= deleted.insert(queue.to_owned());
        }
    }
    has_found
}

fn actions(steps: &[Step]) -> Vec<(AccessAction, &str)> {
    let actions = steps.iter().map(|step| match step {
        Step::Send { .. } | Step::Cancel { .. } => (AccessAction::Send, step.queue()),
        Step::Settle(_) | Step::SetState { .. } => (AccessAction::Receive, step.queue()),
    });
    let mut actions: Vec<_> = actions.collect();
    actions.dedup();
    actions
}
