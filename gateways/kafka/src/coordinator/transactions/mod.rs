//! The transaction coordinator (ADR 0075).
//!
//! A partition is stored in a transaction's row before it accepts a batch of that transaction. The outcome is
//! decided once the row says `Committing` or `Aborting`. Then each partition gets a marker, and finally the
//! offsets of a commit become the committed offsets of their groups. Whichever gateway is the coordinator
//! finishes these steps.

mod describe;
mod ending;
mod ids;
mod markers;
mod opening;
pub(crate) mod peers;
mod standby_order;
mod transitions;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

pub(crate) use self::describe::STATES;
pub(crate) use self::ending::Ending;
use super::Coordinator;
use super::rows::{Row, TransactionPhase, TransactionRow};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// How long a request waits for another request of the same transactional id.
const TURN_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Transaction {
    pub(super) row: TransactionRow,
    /// Serializes the operations on this id that take several steps.
    turn: Arc<Mutex<()>>,
    /// When the current transaction times out. A new coordinator restarts the timeout.
    deadline: Instant,
    /// The number of the connection that has begun the current transaction.
    connection: u64,
    /// The journal has `row` once it has reached this position.
    journal_position: u64,
    /// When this coordinator last added offsets to a transaction of this id.
    offsets_added_at: Option<Instant>,
    /// Whether the producer id is replaced as soon as the transaction has ended: see [`Self::revoke`].
    is_revoked: bool,
}

/// The transactional id, producer id and epoch that a request claims.
#[derive(Clone, Copy)]
pub(crate) struct ProducerClaim<'a> {
    pub(crate) id: &'a str,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
}

/// Generates a producer id. Ids are random, so gateways need not coordinate them.
pub(crate) fn new_producer_id() -> i64 {
    (rand::random::<u64>() >> 1) as i64
}

impl Transaction {
    pub(super) fn new(row: TransactionRow) -> Self {
        let deadline = Instant::now() + Duration::from_millis(row.timeout_ms.into());
        Self {
            row,
            turn: Arc::default(),
            deadline,
            connection: 0,
            journal_position: 0,
            offsets_added_at: None,
            is_revoked: false,
        }
    }

    /// Fences whoever had this transactional id before a restore or a promotion, and aborts its open
    /// transaction.
    ///
    /// The lost history may have ended that transaction, begun others, and given out any later epoch. So only
    /// a new producer id is safe. Nothing is stored before the row has that id: a coordinator that takes over
    /// earlier finds the inherited row, and does the same.
    pub(super) fn revoke(&mut self) {
        if self.row.phase() == TransactionPhase::Open {
            self.row.fence(false);
        }
        self.row.resumable_epoch = None;
        // The markers of a decided transaction must name the producer id of its records.
        self.is_revoked = self.row.is_ending();
        if !self.is_revoked {
            self.row.revoke_producer_id();
        }
    }

    fn check(&self, claim: ProducerClaim<'_>) -> Result<(), ErrorCode> {
        if claim.producer_id != self.row.producer_id {
            let is_fenced = Some(claim.producer_id) == self.row.resumable_producer_id;
            return Err(if is_fenced {
                ErrorCode::InvalidProducerEpoch
            } else {
                ErrorCode::InvalidProducerIdMapping
            });
        }
        let is_current = i32::from(claim.epoch) == self.row.epoch && !self.is_revoked;
        if is_current { Ok(()) } else { Err(ErrorCode::InvalidProducerEpoch) }
    }

    fn is_overdue(&self) -> bool {
        self.row.phase() == TransactionPhase::Open && self.deadline <= Instant::now()
    }

    fn restart_timeout(&mut self) {
        self.deadline = Instant::now() + Duration::from_millis(self.row.timeout_ms.into());
    }
}

impl Coordinator {
    /// Returns an error that is fatal for the producer only after confirming that this gateway is still the
    /// coordinator. A successor may have newer state.
    pub(crate) async fn confirm_fatal<T>(&self, outcome: Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState};
        if matches!(outcome, Err(InvalidProducerEpoch | InvalidProducerIdMapping | InvalidTxnState)) {
            self.journal.confirm().await?;
        }
        outcome
    }

    /// Locks the `turn` of this id, and finishes what earlier requests have left undone.
    async fn take_turn(&self, gateway: &GatewayState, id: &str) -> Result<OwnedMutexGuard<()>, ErrorCode> {
        let turn = self.read(id, |current| Ok(Arc::clone(&current.turn)))?;
        let turn =
            timeout(TURN_WAIT, turn.lock_owned()).await.map_err(|_| ErrorCode::ConcurrentTransactions)?;
        Box::pin(self.finish(gateway, id)).await.map(|()| turn)
    }

    fn read<T>(
        &self,
        id: &str,
        read: impl FnOnce(&Transaction) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        read(self.state.lock().transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?)
    }

    fn change<T>(
        &self,
        id: &str,
        change: impl FnOnce(&mut Transaction) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        let transaction = state.transactions.get_mut(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        change(transaction).inspect(|_| self.store_transaction(transaction))
    }

    fn store_transaction(&self, transaction: &mut Transaction) {
        let row = Row { transaction: Some(transaction.row.clone()), ..Row::default() };
        self.journal.put(TransactionRow::key(&transaction.row.id), &row);
        transaction.journal_position = self.journal.position();
    }
}

/// Logs a failed step, and returns `COORDINATOR_NOT_AVAILABLE`. Producers retry on that code, whereas most
/// others are fatal.
fn unavailable(id: &str, cause: impl Into<Refusal>) -> ErrorCode {
    let reason = cause.into().message;
    tracing::warn!(transactional_id = id, reason, "a step of a transaction has failed");
    ErrorCode::CoordinatorNotAvailable
}
