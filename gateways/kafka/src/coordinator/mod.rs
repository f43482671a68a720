//! The coordinator of all consumer groups and transactions.
//!
//! One gateway holds their state in memory, and writes each change to a compacted topic, the journal. A
//! request changes the state in memory, and gets its response once the journal has all changes up to that
//! point. If a write fails, the state is dropped and reloaded from the journal.

pub(crate) mod commits;
pub(crate) mod consumers;
mod deleted_topics;
mod embedded;
mod group;
mod groups;
mod join;
pub(crate) mod journal;
pub(crate) mod lag;
mod membership;
mod missed;
pub(crate) mod progress;
pub(crate) mod rows;
pub(crate) mod share;
pub(crate) mod snapshot;
pub(crate) mod transactions;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use phalanx_client::{Error, unix_ms};
use phalanx_levels::Feature;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use self::group::Group;
pub(crate) use self::group::MemberClaim;
pub(crate) use self::join::{Join, Joiner};
use self::journal::{Journal, LoadedRow};
use self::progress::LagHistory;
pub(crate) use self::rows::{OffsetRow, TransactionTopicRow};
use self::transactions::Transaction;
pub(crate) use self::transactions::{ProducerClaim, new_producer_id};
use crate::brokers::Network;
use crate::codec::ErrorCode;
use crate::config::Settings;
use crate::gateway::GatewayState;
use crate::limits::COORDINATOR_BYTES_MAX;

/// How often timeouts are checked.
const TICK: Duration = Duration::from_millis(100);
/// Ticks between two sweeps for expired offsets and groups.
const TICKS_PER_SWEEP: u32 = 100;
/// How long a request waits for the journal to be loaded.
const LOAD_WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Holds the coordinator while this gateway has that role.
#[derive(Default)]
pub(crate) struct CoordinatorSlot {
    current: watch::Sender<Option<Arc<Coordinator>>>,
    /// Notified when a client needs the coordinator. The journal is created only then.
    is_wanted: Notify,
}

pub(crate) struct Coordinator {
    /// Rows are queued for the journal under this lock, so they are stored in the order of the changes.
    state: Mutex<CoordinatorState>,
    journal: Journal,
    settings: Settings,
    pub(crate) history: Mutex<LagHistory>,
    reported: Mutex<missed::ReportedOffsets>,
    unbooked: Mutex<missed::UnbookedGaps>,
}

#[derive(Default)]
struct CoordinatorState {
    groups: HashMap<String, Group>,
    /// The share groups. No id is both here and in `groups`.
    shares: share::ShareGroups,
    transactions: HashMap<String, Transaction>,
    /// An upper bound on the memory of all groups. Each sweep makes it exact.
    bytes: usize,
}

impl GatewayState {
    /// Like [`Self::coordinator`], but never creates the journal. `None` if this gateway coordinates no
    /// groups.
    pub(crate) async fn coordinator_if_used(&self) -> Result<Option<Arc<Coordinator>>, ErrorCode> {
        if self.coordinator.current.borrow().is_none() {
            let is_elected = self.brokers.view(Network::Internal).await.coordinator.is_some();
            if is_elected && !self.brokers.is_coordinator() || self.has_journal().await == Some(false) {
                return Ok(None);
            }
        }
        self.coordinator().await.map(Some)
    }

    /// Whether a client has ever used a group or a transaction. `None` if the cluster did not respond.
    pub(crate) async fn has_journal(&self) -> Option<bool> {
        Some(timeout(LOAD_WAIT, Journal::find(&self.own)).await.ok()?.ok()?.is_some())
    }

    pub(crate) async fn coordinator(&self) -> Result<Arc<Coordinator>, ErrorCode> {
        if let Some(coordinator) = &*self.coordinator.current.borrow() {
            return Ok(Arc::clone(coordinator));
        }
        if !self.brokers.is_coordinator() {
            return Err(ErrorCode::NotCoordinator);
        }
        self.coordinator.is_wanted.notify_one();
        let mut current = self.coordinator.current.subscribe();
        let loaded = timeout(LOAD_WAIT, current.wait_for(Option::is_some)).await;
        loaded.ok().and_then(|loaded| loaded.ok()?.clone()).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

/// Runs the coordinator whenever this gateway has won the election. Never returns.
pub(crate) async fn run(gateway: &GatewayState) {
    loop {
        gateway.brokers.until_coordinator_is(true).await;
        let failure = tokio::select! {
            () = gateway.brokers.until_coordinator_is(false) => None,
            outcome = coordinate(gateway) => outcome.err(),
        };
        if let Some(error) = failure {
            tracing::warn!(%error, "the coordinator of Kafka's groups has lost its journal");
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn coordinate(gateway: &GatewayState) -> Result<(), Error> {
    if Journal::find(&gateway.own).await?.is_none() {
        tokio::select! {
            () = gateway.coordinator.is_wanted.notified() => {}
            () = Journal::until_replaced(&gateway.own, None) => {}
        }
    }
    // A node that resumes after a pause would otherwise fence its successor, and restart all sessions.
    while !gateway.brokers.is_confirmed_coordinator().await? {
        sleep(RETRY_PAUSE).await;
    }
    let ignores_limits = gateway.features.has(Feature::WholeCommits);
    let (journal, rows) = Journal::take_over(&gateway.own, ignores_limits).await?;
    let coordinator = Arc::new(Coordinator {
        state: Mutex::new(CoordinatorState::from_rows(rows)),
        journal,
        settings: gateway.settings.clone(),
        history: Mutex::default(),
        reported: Mutex::default(),
        unbooked: Mutex::default(),
    });
    coordinator.recover_conversions();
    gateway.coordinator.current.send_replace(Some(Arc::clone(&coordinator)));
    gateway.metrics.is_coordinator.set(1);
    let _term = CoordinatorTerm(gateway);
    tracing::info!("this node coordinates the groups and transactions of Kafka's clients");
    tokio::select! {
        error = coordinator.journal.write(gateway.settings.call_bytes_max()) => Err(error),
        () = Journal::until_replaced(&gateway.own, Some(coordinator.journal.uid)) => Ok(()),
        () = coordinator.keep_time(gateway) => Ok(()),
        () = coordinator.finish_transactions(gateway) => Ok(()),
        () = Box::pin(coordinator.end_orphans(gateway)) => Ok(()),
        () = Box::pin(coordinator.forget_deleted_topics(gateway)) => Ok(()),
        () = Box::pin(coordinator.answer_peers(gateway)) => Ok(()),
        () = coordinator.sample_lag(gateway) => Ok(()),
        () = crate::share::maintain(gateway, &coordinator) => Ok(()),
    }
}

/// A guard for one term as coordinator. On drop, all waiting requests fail with `NOT_COORDINATOR`.
struct CoordinatorTerm<'a>(&'a GatewayState);

impl Drop for CoordinatorTerm<'_> {
    fn drop(&mut self) {
        if let Some(coordinator) = self.0.coordinator.current.send_replace(None) {
            coordinator.journal.close();
        }
        self.0.metrics.is_coordinator.set(0);
        self.0.metrics.lag.clear();
    }
}

impl Coordinator {
    /// Waits until all changes so far are stored.
    pub(crate) async fn flush(&self) -> Result<(), ErrorCode> {
        self.journal.flush().await
    }

    /// Proves that no other gateway had taken over when it was called.
    pub(crate) async fn confirm(&self) -> Result<(), ErrorCode> {
        self.journal.confirm().await
    }

    /// Waits for a response that a group is holding, and then until the state behind it is stored.
    pub(crate) async fn when_stored<T>(&self, held: oneshot::Receiver<T>) -> Result<T, ErrorCode> {
        let response = tokio::select! {
            // The member has retried the request, or was removed.
            response = held => response.map_err(|_| ErrorCode::RebalanceInProgress)?,
            () = self.journal.closed() => return Err(ErrorCode::NotCoordinator),
        };
        self.flush().await.map(|()| response)
    }

    async fn keep_time(&self, gateway: &GatewayState) {
        loop {
            for _ in 0..TICKS_PER_SWEEP {
                sleep(TICK).await;
                let now = Instant::now();
                self.expire_share_members(&gateway.group_configs, now);
                for group in self.state.lock().groups.values_mut() {
                    group.expire(now);
                    if !group.consumers.is_empty() {
                        let timing = gateway.group_configs.get(&group.row.id).consumer;
                        group.consumers.assignment_interval = timing.assignment_interval;
                        group.consumers.expire(timing.session_timeout, now);
                    }
                    self.settle(group);
                }
            }
            self.sweep_groups(unix_ms(SystemTime::now()), gateway.settings.offsets_retention_ms);
        }
    }
}

impl CoordinatorState {
    fn from_rows(rows: Vec<LoadedRow>) -> Self {
        let mut state = Self::default();
        let now = Instant::now();
        for LoadedRow { row, is_inherited } in rows {
            if let Some(row) = row.group {
                state.group(&row.id.clone()).restore(row, now);
            }
            if let Some(row) = row.consumer {
                state.group(&row.group.clone()).consumers.restore(row, now);
            }
            if let Some(row) = row.share {
                state.shares.restore(row, now);
            }
            if let Some(row) = row.offset {
                state.group(&row.group.clone()).offsets.insert((row.topic.clone(), row.partition), row);
            }
            if let Some(row) = row.transaction {
                let mut transaction = Transaction::new(row);
                if is_inherited {
                    transaction.revoke();
                }
                state.transactions.insert(transaction.row.id.clone(), transaction);
            }
        }
        state.bytes = state.groups.values().map(Group::bytes).sum::<usize>() + state.shares.bytes();
        state
    }

    fn group(&mut self, id: &str) -> &mut Group {
        self.groups.entry(id.to_owned()).or_insert_with(|| Group::new(id))
    }

    /// Accounts for `bytes` of new memory. Returns `false` if that would exceed the limit.
    fn grow(&mut self, bytes: usize) -> bool {
        let has_room = self.bytes + bytes <= COORDINATOR_BYTES_MAX;
        self.bytes += if has_room { bytes } else { 0 };
        has_room
    }
}
