//! The open transactions of a connection. Any of its links can add to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_amqp10_wire::{Message, TransactionRequest};
use phalanx_client::{Client, Id};
use phalanx_gateway::{Caller, MemoryPool};
use tokio::sync::watch;
use tokio::time::Instant;

use super::work::{Step, Work};
use super::{CONNECTION_BYTES_MAX, TransactionSettings};
use crate::delivery::Leases;
use crate::{Condition, Error};

/// Open transactions of one connection.
const OPEN_COUNT_MAX: usize = 1_024;

#[derive(Default)]
pub struct Transactions {
    open: Mutex<BTreeMap<Bytes, OpenTransaction>>,
    /// The connection's pool for transactions. Its size comes from the settings that the first declare
    /// supplies.
    memory: OnceLock<MemoryPool>,
}

struct OpenTransaction {
    declared_at: Instant,
    /// Apart from the work, so that their messages do not come again into a transaction that has failed.
    held: HeldLeases,
    /// The error is why it can only roll back.
    work: Result<Work, Error>,
    /// Why the first step was refused. Many clients do not wait for the responses to their steps.
    refusal: Option<Error>,
    /// Frames that named it, and were not enlisted so far.
    outstanding_count: usize,
    /// Has a receiver for each frame that is not dealt with.
    in_progress: Arc<watch::Sender<()>>,
    /// Whether its discharge has arrived.
    is_sealed: bool,
}

/// Tokens, by consumer.
type HeldLeases = BTreeMap<Id, (Arc<Leases>, BTreeSet<u64>)>;

struct TrackedId {
    txn_id: Bytes,
    _in_progress: watch::Receiver<()>,
}

impl AsRef<[u8]> for TrackedId {
    fn as_ref(&self) -> &[u8] {
        &self.txn_id
    }
}

impl Transactions {
    /// Returns the same id. Its frame counts as dealt with when the last clone of it is dropped.
    pub fn track(&self, txn_id: &Bytes) -> Bytes {
        let mut open = self.open.lock();
        let Some(transaction) = open.get_mut(txn_id) else { return txn_id.clone() };
        transaction.outstanding_count += 1;
        // A transfer behind the commit waits for it, so the commit must not wait for that transfer.
        if transaction.is_sealed {
            return txn_id.clone();
        }
        Bytes::from_owner(TrackedId {
            txn_id: txn_id.clone(),
            _in_progress: transaction.in_progress.subscribe(),
        })
    }

    /// Notes where a discharge stands among the tracked frames.
    pub fn track_request(&self, payload: &Bytes) {
        let request = Message::decode(payload).and_then(|body| TransactionRequest::from_message(&body));
        if let Ok(TransactionRequest::Discharge { txn_id, .. }) = request
            && let Some(transaction) = self.open.lock().get_mut(&txn_id)
        {
            transaction.is_sealed = true;
        }
    }

    pub(super) fn declare(&self, settings: &TransactionSettings<'_>) -> Result<Bytes, Error> {
        let mut open = self.open.lock();
        if open.len() >= OPEN_COUNT_MAX {
            let reason = format!("A connection can have at most {OPEN_COUNT_MAX} open transactions.");
            return Err(Error::new(Condition::ResourceLimitExceeded, reason));
        }
        // A client that has reconnected may still use an id of its last connection, so ids do not repeat.
        let txn_id = Bytes::from(format!("{:032x}", rand::random::<u128>()));
        let bytes_max = settings.bytes_max.max(CONNECTION_BYTES_MAX);
        let memory = self.memory.get_or_init(|| MemoryPool::new(bytes_max, None));
        let transaction = OpenTransaction {
            declared_at: Instant::now(),
            held: HeldLeases::new(),
            work: Ok(Work::new(memory, settings)),
            refusal: None,
            outstanding_count: 0,
            in_progress: Arc::default(),
            is_sealed: false,
        };
        open.insert(txn_id.clone(), transaction);
        Ok(txn_id)
    }

    /// Keeps a lease until the transaction ends, and returns its message after a rollback. `false`: the
    /// transaction is unknown.
    pub fn hold(&self, txn_id: &[u8], leases: &Arc<Leases>, token: u64) -> bool {
        let mut open = self.open.lock();
        let Some(transaction) = open.get_mut(txn_id) else { return false };
        if leases.enlist(token) {
            let held = transaction.held.entry(leases.consumer());
            let (_, tokens) = held.or_insert_with(|| (Arc::clone(leases), BTreeSet::new()));
            tokens.insert(token);
        }
        true
    }

    /// Adds the steps of one transfer or disposition. After an error, the transaction cannot commit.
    pub fn enlist(
        &self,
        client: &Client,
        caller: &Caller,
        txn_id: &[u8],
        steps: Vec<Step>,
    ) -> Result<(), Error> {
        let mut open = self.open.lock();
        let transaction = open.get_mut(txn_id).ok_or_else(unknown_id)?;
        transaction.outstanding_count = transaction.outstanding_count.saturating_sub(1);
        let work = transaction.work.as_mut().map_err(|error| error.clone())?;
        let added = steps.into_iter().try_for_each(|step| work.add(client, caller, step));
        added.inspect_err(|error| {
            transaction.refusal.get_or_insert_with(|| error.clone());
            transaction.work = Err(rolled_back(&error.description));
        })
    }

    /// Notes why a frame was not enlisted, so that the commit can say it.
    pub fn note_refusal(&self, txn_id: &[u8], error: &Error) {
        if let Some(transaction) = self.open.lock().get_mut(txn_id) {
            transaction.refusal.get_or_insert_with(|| error.clone());
        }
    }

    /// Reads the steps so far. A transaction that has ended or failed has none.
    pub fn read_steps<T>(&self, txn_id: &[u8], read: impl FnOnce(&[Step]) -> T) -> T {
        match self.open.lock().get(txn_id) {
            Some(OpenTransaction { work: Ok(work), .. }) => read(&work.steps),
            _ => read(&[]),
        }
    }

    /// Commits or rolls back, behind all frames that came before.
    pub(super) async fn discharge(
        &self,
        txn_id: &[u8],
        fail: bool,
        settings: &TransactionSettings<'_>,
    ) -> Result<(), Error> {
        let found =
            self.open.lock().get(txn_id).map(|open| (open.declared_at, Arc::clone(&open.in_progress)));
        let (declared_at, in_progress) = found.ok_or_else(unknown_id)?;
        let duration_max = settings.duration_max.unwrap_or(Duration::MAX);
        let time_left = duration_max.saturating_sub(declared_at.elapsed());
        let waited = tokio::time::timeout(time_left, in_progress.closed()).await;
        let mut transaction = self.open.lock().remove(txn_id).ok_or_else(unknown_id)?;
        let held = std::mem::take(&mut transaction.held);
        let result = match waited {
            _ if fail => Ok(()),
            // The time may have run out while the commit waited for its turn.
            Ok(()) if !time_left.is_zero() => transaction.commit(txn_id, &held, settings).await,
            _ => Err(timed_out(duration_max)),
        };
        // Also if the outcome is unknown: a return either comes too late, or makes the whole commit fail.
        end_leases(held, !fail && result.is_ok()).await;
        result
    }

    /// Rolls back at once. The future returns its messages.
    pub(super) fn abort(&self, txn_id: &[u8]) -> BoxFuture<'static, ()> {
        let held = self.open.lock().remove(txn_id).map(|transaction| transaction.held);
        end_leases(held.unwrap_or_default(), false).boxed()
    }

    /// Ends a transaction that is overdue. For as long again, its id is known and tells of the timeout.
    /// Returns whether it is still known.
    pub(super) fn expire(&self, txn_id: &[u8], duration_max: Duration) -> bool {
        let mut open = self.open.lock();
        let Some(transaction) = open.get_mut(txn_id) else { return false };
        let overdue = transaction.declared_at.elapsed().saturating_sub(duration_max);
        if overdue > duration_max {
            open.remove(txn_id);
            return false;
        }
        if !overdue.is_zero() {
            transaction.work = Err(timed_out(duration_max));
        }
        true
    }

    pub(super) fn renewals(&self, txn_id: &[u8]) -> Vec<BoxFuture<'static, ()>> {
        let open = self.open.lock();
        let Some(transaction) = open.get(txn_id) else { return Vec::new() };
        transaction.work.iter().flat_map(Work::renewals).map(|renewal| renewal.run().boxed()).collect()
    }
}

impl OpenTransaction {
    async fn commit(
        self,
        txn_id: &[u8],
        held: &HeldLeases,
        settings: &TransactionSettings<'_>,
    ) -> Result<(), Error> {
        let rejection = |cause: Error| Error {
            condition: (settings.rollback_condition)(cause.condition),
            ..rolled_back(&cause.description)
        };
        let mut work = match self.work {
            Ok(work) => work,
            Err(error) => {
                return Err(self
                    .refusal
                    .filter(|_| error.condition != Condition::TransactionTimeout)
                    .map_or(error, rejection));
            }
        };
        for (consumer, (leases, _)) in held {
            if leases.is_queue_deleted() {
                work.drop_settlements_of(*consumer);
            }
        }
        if self.outstanding_count > 0 {
            let unnamed = || Error::not_allowed("One of its operations was refused.");
            return Err(rejection(self.refusal.unwrap_or_else(unnamed)));
        }
        if !work.caller().is_none_or(settings.is_logged_in) {
            return Err(rejection(Error::unauthorized("Its token has expired, or its key was revoked.")));
        }
        work.commit(txn_id, settings).await.map_err(|error| match error.is_outcome_unknown() {
            true => Error::new(Condition::Timeout, format!("The transaction may have committed: {error}")),
            false => rejection(error.into()),
        })
    }
}

async fn end_leases(held: HeldLeases, is_committed: bool) {
    for (leases, tokens) in held.into_values() {
        leases.end_transaction(tokens, is_committed).await;
    }
}

pub(super) fn unknown_id() -> Error {
    let reason = "The transaction is unknown: it has ended, or belongs to another link or connection.";
    Error::new(Condition::TransactionUnknownId, reason)
}

fn timed_out(duration_max: Duration) -> Error {
    let reason = format!("The transaction was rolled back, because it took more than {duration_max:?}.");
    Error::new(Condition::TransactionTimeout, reason)
}

fn rolled_back(why: &str) -> Error {
    // Programs that see only the text of an exception look for this symbol.
    let description = format!("The transaction was rolled back (amqp:transaction:rollback): {why}");
    Error::new(Condition::TransactionRollback, description)
}
