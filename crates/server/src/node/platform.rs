//! The node's platform: clocks, randomness, disk, checkpoint store, network and threads, as traits.
//!
//! Production uses the operating system ([`Platform::production`]), and the simulation has its own
//! implementations. Nothing else in this crate may open a file or a socket, start a thread, read a clock or
//! generate random bytes.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use phalanx_levels::LEVEL;
use phalanx_raft::{Dialer, Executor, RaftOptions};
use phalanx_storage::checkpoint::{self, Engine};
use phalanx_storage::disk::{Disk, RealDisk};

use crate::auth::access::{AccessControl, AccessError};
use crate::auth::authorize::{AllowAll, Authorizer};
use crate::config::{EngineKind, NodeConfig};
use crate::net::descriptors::{DescriptorBudget, TooFewDescriptors};
use crate::net::tcp::{TcpDialer, TcpListen};
use crate::net::tls::{Tls, TlsDialer, TlsError};
use crate::net::transport::Listen;
use crate::platform::clock::{Clock, SystemClock};
use crate::platform::threads::{LogDriver, ThreadExecutor, ThreadLogDriver};
use crate::platform::{Entropy, SystemEntropy, resident_bytes};
use crate::replica::remains::REMAINS_DIR;
use crate::replica::traces::SpanSink;

/// Everything that a node needs from its environment. The simulation replaces each part.
#[derive(Clone)]
pub struct Platform {
    /// Wall clock and monotonic clock.
    pub clock: Arc<dyn Clock>,
    /// Source of new ids.
    pub entropy: Arc<dyn Entropy>,
    /// Holds the identity files and the log.
    pub disk: Arc<dyn Disk>,
    /// Checkpoint store.
    pub engine: Arc<dyn Engine>,
    /// Opens connections to peers.
    pub dialer: Arc<dyn Dialer>,
    /// Certificates of all connections; `None`: connections are not encrypted.
    pub tls: Option<Arc<Tls>>,
    /// Opens listeners.
    pub listen: Arc<dyn Listen>,
    /// The file descriptor budget for connections. `None` if the network uses no descriptors.
    pub descriptors: Option<Arc<DescriptorBudget>>,
    /// Runs the blocking jobs of the groups.
    pub executor: Arc<dyn Executor>,
    /// Runs the log's committer.
    pub log_driver: Arc<dyn LogDriver>,
    /// Authenticates clients. With `[access]` in the configuration it also authorizes their calls.
    pub access: Arc<AccessControl>,
    /// Authorizes calls when `[access]` is not configured.
    pub authorizer: Arc<dyn Authorizer>,
    /// Receives the spans of traced messages; `None`: no traces are made.
    pub span_sink: Option<Arc<dyn SpanSink>>,
    /// Measures the resident memory of the process in bytes, or returns `None` if that is unknown.
    pub resident_bytes: fn() -> Option<u64>,
    /// Limits and intervals of the Raft groups.
    pub raft: RaftOptions,
    /// The highest feature level at which this node founds a cluster. Tests lower it, and get what an upgrade
    /// has before its last step: this version's nodes at an older level.
    pub founding_level: u32,
    /// Called once after a fatal error, such as a failed sync. The binary exits with an error. A handler that
    /// returns must make sure that nothing is acknowledged afterwards.
    pub on_fatal: Arc<dyn Fn(String) + Send + Sync>,
}

/// Why the platform could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum PlatformError {
    /// The checkpoint store could not be opened.
    #[error("open the checkpoint store in {dir}")]
    Checkpoint {
        /// The store's directory.
        dir: String,
        /// The underlying error.
        source: phalanx_storage::Error,
    },
    /// The process's limit of open files is too low.
    #[error(transparent)]
    Descriptors(#[from] TooFewDescriptors),
    /// The certificates could not be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The access configuration could not be loaded.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The threads for blocking work could not be started.
    #[error("start threads for blocking work")]
    Threads(#[from] io::Error),
}

impl Platform {
    /// The operating system's platform, with the checkpoint store in the node's data directory. Raises the
    /// process's limit of open files.
    ///
    /// # Errors
    /// When that limit is too low, the certificates or the access configuration cannot be loaded, the store
    /// does not open, or no thread can be started.
    pub fn production(
        config: &NodeConfig,
        on_fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Result<Self, PlatformError> {
        // The log may grow to twice its budget, and opens each segment twice.
        let log_descriptors = 4 * (config.wal.budget_bytes / config.wal.segment_bytes.max(1));
        let descriptors = DescriptorBudget::of_process(log_descriptors, config.host.gateway_listeners)?;
        descriptors.log(config.limits.connections);
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let dir = config.node.data_dir.join("checkpoint");
        close_to_others(&config.node.data_dir);
        let tls = Tls::load(&config.tls, config.access.enabled)?;
        let executor = Arc::new(ThreadExecutor::start()?);
        Ok(Self {
            clock: Arc::new(SystemClock::default()),
            entropy: Arc::new(SystemEntropy),
            engine: open_engine(disk.as_ref(), config, &dir)?,
            disk,
            dialer: dialer(tls.as_ref()),
            tls,
            listen: Arc::new(TcpListen),
            descriptors: Some(descriptors),
            access: AccessControl::load(&config.access, Arc::clone(&executor) as Arc<dyn Executor>)?,
            executor,
            log_driver: Arc::new(ThreadLogDriver),
            authorizer: Arc::new(AllowAll),
            span_sink: None,
            resident_bytes,
            raft: RaftOptions::default(),
            founding_level: LEVEL,
            on_fatal,
        })
    }
}

/// Creates the dialer that connects to peers over TCP, with TLS if it is given.
#[must_use]
pub fn dialer(tls: Option<&Arc<Tls>>) -> Arc<dyn Dialer> {
    match tls {
        Some(tls) => Arc::new(TlsDialer(Arc::clone(tls))),
        None => Arc::new(TcpDialer),
    }
}

/// Removes other users' permissions from the directories that hold messages, which earlier releases created
/// according to the umask. The data directory itself is left alone: it belongs to the operator, and
/// Kubernetes changes the permissions of the whole volume if its mode differs.
fn close_to_others(data_dir: &Path) {
    const SET_GROUP_ID: u32 = 0o2000;
    for dir in ["wal", "checkpoint", REMAINS_DIR].map(|name| data_dir.join(name)) {
        let Ok(metadata) = fs::metadata(&dir) else { continue };
        let mode = metadata.permissions().mode() & 0o7777;
        // The setgid bit marks a directory that is shared with its group on purpose, for example by
        // `fsGroup`.
        let unwanted = if mode & SET_GROUP_ID == 0 { 0o077 } else { 0o007 };
        if mode & unwanted != 0
            && let Err(error) = fs::set_permissions(&dir, Permissions::from_mode(mode & !unwanted))
        {
            tracing::warn!(dir = %dir.display(), %error, "other users may be able to read messages");
        }
    }
}

/// Opens the checkpoint store. In a cluster, a damaged store is quarantined and refilled from the peers. A
/// single node has no peers, so it fails to start instead.
fn open_engine(disk: &dyn Disk, config: &NodeConfig, dir: &Path) -> Result<Arc<dyn Engine>, PlatformError> {
    let wrap = |source| PlatformError::Checkpoint { dir: dir.display().to_string(), source };
    disk.create_dir_all(dir).map_err(wrap)?;
    // For a sled directory that was copied from Linux, let sled report that it is unsupported here. Creating
    // an empty redb store next to it would look like data loss.
    let is_foreign = phalanx_os::system().sled_barrier().is_none() && dir.join("sled").exists();
    let kind = if is_foreign { EngineKind::Sled } else { config.checkpoint.engine };
    let (name, open): (_, fn(&Path) -> _) = match kind {
        EngineKind::Sled => ("sled", checkpoint::open_sled),
        EngineKind::Redb => ("redb", checkpoint::open_redb),
    };
    let path = dir.join(name);
    if config.members().len() == 1 {
        return open(&path).map_err(wrap);
    }
    let (engine, quarantined) = checkpoint::open_or_quarantine(&path, open).map_err(wrap)?;
    if let Some(quarantined) = quarantined {
        let kept = quarantined.path.display();
        let why = quarantined.why;
        tracing::error!(
            %kept,
            why,
            "the checkpoint store is damaged and was set aside: its replicas are refilled from their peers"
        );
    }
    Ok(engine)
}
