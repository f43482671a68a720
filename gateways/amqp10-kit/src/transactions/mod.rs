//! Local transactions of AMQP. The gateway collects their steps, and commits them with one `Transact`. Until
//! then the cluster knows nothing of them, so a rollback, or a crash of the gateway, has nothing to undo.
//!
//! Each link has its own task, so a discharge could overtake steps that the client sent before it. Therefore
//! the connection [tracks](Transactions::track) each frame that names a transaction, in the order of arrival.
//! A commit waits until all of them are processed, and fails unless each was enlisted.

mod commit;
mod coordinator;
mod duplicates;
mod open;
mod work;

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{AccessAction, Client};
use phalanx_gateway::metrics::IntCounter;
use phalanx_gateway::publish::UnroutedBooks;
use phalanx_gateway::{Caller, MemoryPool};

use crate::Condition;
pub use coordinator::serve;
pub use open::Transactions;
pub use work::{SettleStep, Step};

/// The steps of all open transactions of one connection, unless a single one may be larger.
pub const CONNECTION_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Whether the connection still has the login or a token of this caller.
pub type LoginCheck<'a> = &'a (dyn Fn(&Caller) -> bool + Sync);

/// The client that commits these actions on these queues.
pub type ClientFor<'a> = &'a (dyn Fn(Vec<(AccessAction, &str)>) -> Client + Sync);

/// What a gateway allows each of its transactions, and what counts them.
pub struct TransactionSettings<'a> {
    /// Longest time from the declare to the discharge.
    pub duration_max: Option<Duration>,
    pub step_count_max: usize,
    /// Size limit for transactions, bytes. Each step counts 1 KiB extra.
    pub bytes_max: usize,
    /// The memory pool that the transactions of all connections share.
    pub memory: &'a MemoryPool,
    pub sent: &'a IntCounter,
    pub is_logged_in: LoginCheck<'a>,
    /// `None`: that of the first step.
    pub client_for: Option<ClientFor<'a>>,
    /// A larger commit takes several calls.
    pub request_bytes_max: usize,
    /// A client with which a commit finds the queues that were deleted meanwhile, so that it can omit their
    /// steps. `None`: such a queue fails the commit.
    pub observer: Option<Client>,
    /// Counts the sends that were left out in this way.
    pub unrouted: Option<Arc<UnroutedBooks>>,
    /// The condition with which a commit is rejected, from that of its cause.
    pub rollback_condition: fn(Condition) -> Condition,
    /// Whether a commit settles deliveries with a transactional state, or with the bare outcome.
    pub settles_with_txn_id: bool,
}
