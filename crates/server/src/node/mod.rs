//! Starts and stops a node.
//!
//! Startup opens the identity file and the log, and then serves peers and health checks. Next the node
//! becomes a cluster member, for which it may have to wait for the other nodes on a first start. Finally it
//! opens the catalog, the client listener, and the other groups.
//!
//! Invariants: clients are accepted only once the catalog's replica is open. Dropping a node closes its
//! connections and stops its tasks, as if its process had been killed.

mod access_rules;
mod binder;
pub mod bootstrap;
pub mod clock_skew;
pub mod departure;
mod disk_pressure;
mod fencing;
mod gateways;
mod health_monitor;
mod id_memory;
pub mod peer_service;
pub mod platform;
mod repair;
mod runtime;
pub mod shutdown;
pub mod standby;
mod stop_turn;

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_storage::wal::{Wal, WalOptions};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::admin_http::Health;
use crate::config::{ConfigError, NodeConfig};
use crate::control::replica_manager::OpenReplicaError;
use crate::identity::store::{IdentityStore, IdentityStoreError};
use crate::net::listener::{LocalCalls, ShutdownSignals};
use crate::node::platform::Platform;
use crate::platform::disk_monitor;
use crate::platform::threads::CommitterHandle;
use crate::routing::node_state::NodeState;
use binder::Binder;
use bootstrap::BootstrapError;
use departure::Departure;
use runtime::NodeRuntime;

/// Maximum size of a log write batch, in bytes. It is also limited to a quarter of a segment.
const WAL_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Why a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A listener could not be bound.
    #[error("listen on {address} ({key})")]
    Listen {
        /// The configuration key that holds the address.
        key: &'static str,
        /// The configured address.
        address: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The data directory could not be opened.
    #[error("open the data directory {dir}")]
    Storage {
        /// The path of the data directory.
        dir: String,
        /// The underlying error.
        source: phalanx_storage::Error,
    },
    /// The identity file is unusable, or does not match the log.
    #[error(transparent)]
    IdentityStore(#[from] IdentityStoreError),
    /// The node is not allowed to take part in the cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The node failed as a standby, or during its promotion.
    #[error(transparent)]
    Standby(#[from] standby::StandbyError),
    /// The catalog's replica could not be opened.
    #[error("open the catalog")]
    Host(#[from] OpenReplicaError),
}

/// Starts nodes.
pub struct Node;

/// A started node that is a member of its cluster.
pub struct RunningNode {
    state: Arc<NodeState>,
    addresses: Addresses,
    binder: Binder,
    local_calls: Arc<LocalCalls>,
    pub(crate) runtime: NodeRuntime,
}

/// The addresses on which the listeners accept connections.
#[derive(Clone, Debug)]
pub struct Addresses {
    /// The client listener.
    pub client: String,
    /// The listener for other nodes.
    pub peer: String,
    /// The listener for health checks and metrics.
    pub admin: String,
}

type OnFatal = Arc<dyn Fn(String) + Send + Sync>;

impl Node {
    /// Starts a node. On a first start this waits until all configured nodes respond. For a standby, it waits
    /// until the promotion.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(
        config: NodeConfig,
        platform: Platform,
    ) -> BoxFuture<'static, Result<RunningNode, StartError>> {
        Box::pin(async move {
            config.validate()?;
            let dir = config.node.data_dir.display().to_string();
            let storage = |source| StartError::Storage { dir: dir.clone(), source };
            platform.disk.create_dir_all(&config.node.data_dir).map_err(storage)?;
            let lock = platform.disk.lock(&config.node.data_dir.join("lock")).map_err(storage)?;
            fencing::check_disk(&platform.disk.list(&config.node.data_dir).map_err(storage)?)?;
            let binder = Binder::new(&platform);
            let configured = Addresses {
                client: config.client.listen.clone(),
                peer: config.peer.listen.clone(),
                admin: config.admin.listen.clone(),
            };
            let mut listeners = binder.bind_all(&config, &configured).await?;
            let [client, peer, admin] = listeners.each_ref().map(|listener| listener.address.clone());
            let addresses = Addresses { client, peer, admin };
            let wal_dir = config.node.data_dir.join("wal");
            let wal =
                Wal::open(Arc::clone(&platform.disk), &wal_dir, wal_options(&config)).map_err(storage)?;
            let wal = Arc::new(wal);
            let identity_store = IdentityStore::open(
                &config,
                Arc::clone(&platform.disk),
                Arc::clone(&wal),
                platform.entropy.as_ref(),
            )?;

            let departure =
                Departure::load(Arc::clone(&platform.disk), &config.node.data_dir).map_err(storage)?;
            let health = Health::new(Arc::clone(&platform.clock));
            let on_fatal = fatal_once(&health, &platform);
            let committer: Arc<dyn CommitterHandle> =
                Arc::from(platform.log_driver.start(Arc::clone(&wal), Arc::clone(&on_fatal)));
            let mut runtime = NodeRuntime {
                health,
                clients: ShutdownSignals::default(),
                clients_done: CancellationToken::new(),
                peers: ShutdownSignals::default(),
                stop: CancellationToken::new(),
                tasks: JoinSet::new(),
                committer,
                departure,
                zone: Arc::default(),
                wal_lock: wal.lock_watch(),
                reporter: tonic_health::server::HealthReporter::new(),
                _lock: lock,
            };
            if standby::is_wanted(&config, &platform, &identity_store)? {
                standby::run(&runtime, (&config, &platform), (&wal, &identity_store), listeners, &on_fatal)
                    .await?;
                listeners = binder.bind_all(&config, &addresses).await?;
            }
            match runtime.join(config, &platform, wal, identity_store, listeners, on_fatal).await {
                Ok((state, local_calls)) => {
                    Ok(RunningNode { state, addresses, binder, local_calls, runtime })
                }
                Err(error) => {
                    // The listeners must be free again when the caller gets the error.
                    runtime.tasks.shutdown().await;
                    Err(error)
                }
            }
        })
    }
}

impl RunningNode {
    /// The state that the node's RPC handlers share.
    #[must_use]
    pub fn state(&self) -> &Arc<NodeState> {
        &self.state
    }

    /// The addresses that the node listens on.
    #[must_use]
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Announces a zone that was unknown at startup. Has no effect if the zone is already known.
    pub fn set_zone(&self, zone: String) {
        self.runtime.zone.get_or_init(|| zone);
    }

    /// The node's health, as `/healthz` and `/readyz` report it.
    #[must_use]
    pub fn health(&self) -> &Arc<Health> {
        &self.runtime.health
    }
}

fn wal_options(config: &NodeConfig) -> WalOptions {
    let section = &config.wal;
    WalOptions {
        segment_bytes: section.segment_bytes,
        budget_bytes: section.budget_bytes,
        // The log must not preallocate space that this node needs in order to accept messages.
        free_bytes_min: 2 * disk_monitor::free_bytes_min(config.limits.disk_free_bytes, u64::MAX),
        batch_bytes_max: WAL_BATCH_BYTES_MAX.min(section.segment_bytes as usize / 4),
        is_sparse: !config.node.preallocate,
        ..WalOptions::default()
    }
}

/// Creates the handler of fatal errors, which logs and forwards the first error and ignores later ones.
fn fatal_once(health: &Arc<Health>, platform: &Platform) -> OnFatal {
    let health = Arc::clone(health);
    let on_fatal = Arc::clone(&platform.on_fatal);
    let is_reported = Mutex::new(false);
    Arc::new(move |why: String| {
        if std::mem::replace(&mut *is_reported.lock(), true) {
            return;
        }
        tracing::error!(why, "the node stops at once");
        health.fail(why.clone());
        on_fatal(why);
    })
}
