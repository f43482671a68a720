//! One budget of file descriptors for all listeners of a process (docs/adr/0050).
//!
//! Invariants: a connection takes a descriptor of the budget as soon as it is accepted, before any handshake,
//! and holds it until its socket is closed. All shares together stay below the limit of the process, so that
//! storage and connections to peers always find descriptors.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;

use futures::{StreamExt as _, stream};
use phalanx_canary::Canary;
use phalanx_os::LogLimit;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};

use super::transport::BoundListener;

/// Kept for the process itself: standard streams, listeners, the checkpoint store, certificates.
const PROCESS_DESCRIPTORS: u64 = 128;
/// Connections from peers, connections to peers, and probes each get this fraction of the limit ...
const NODE_SHARE_DIVISOR: u64 = 16;
/// ... but no fewer descriptors than this, and no more than the next.
const NODE_SHARE_MIN: u64 = 64;
const NODE_SHARE_MAX: u64 = 1024;
/// With fewer descriptors for clients, a process refuses to start.
const CLIENTS_MIN: u64 = 128;
/// Listeners for clients beside those of gateways: gRPC and the console.
const OWN_CLIENT_LISTENERS: u64 = 2;
/// Each listener for clients has this fraction of their descriptors for itself, so that a flood at one port
/// does not close the others ...
const LISTENER_RESERVE_DIVISOR: u64 = 16;
/// ... but no more descriptors than this.
const LISTENER_RESERVE_MAX: u64 = 256;
/// A higher limit of the process, or none, counts as this one.
const LIMIT_MAX: u64 = 1 << 24;

/// The limit of open files is too low to work.
#[derive(Debug, thiserror::Error)]
#[error(
    "this process may open {limit} files, and needs at least {needed}: raise the hard limit, with \
     `ulimit -n`, `LimitNOFILE=` of systemd or `--ulimit nofile=` of Docker; 65536 is a good value"
)]
pub struct TooFewDescriptors {
    limit: u64,
    needed: u64,
}

/// Who connects to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Clients of any protocol, and browsers. When the share is used up, new connections are closed.
    Clients,
    /// Other nodes. Likewise.
    Peers,
    /// Health probes and scrapes. They cannot prove who they are, and a probe that fails has the node killed.
    /// So the oldest connection makes room for a new one.
    Admin,
}

/// The figures of one share.
#[derive(Debug)]
pub struct ShareUsage {
    /// `clients`, `peers` or `admin`.
    pub name: &'static str,
    /// Descriptors that it has.
    pub budget: u64,
    /// Those that connections hold.
    pub used: AtomicU64,
    /// Connections that were closed because none was free.
    pub refused: AtomicU64,
    log_limit: LogLimit,
}

/// See the module.
#[derive(Debug)]
pub struct DescriptorBudget {
    limit: u64,
    /// In the order of [`Share`].
    shares: [Arc<ShareUsage>; 3],
    /// The descriptors of each share that no listener has for itself.
    pools: [Arc<Semaphore>; 3],
    listener_reserve: u64,
    client_listeners: u64,
}

/// The descriptor of one connection. Dropping it gives it back.
pub(super) struct DescriptorLease {
    usage: Arc<ShareUsage>,
    eviction: Option<Eviction>,
    _permit: OwnedSemaphorePermit,
}

struct Eviction {
    signal: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Tells the listener that this connection is gone.
    _closed: DropGuard,
}

/// Gives the connections of one listener their descriptors.
struct Admission {
    share: Share,
    address: String,
    usage: Arc<ShareUsage>,
    reserve: Arc<Semaphore>,
    pool: Arc<Semaphore>,
    /// Connections that may have to make room, oldest first.
    evictable: VecDeque<CancellationToken>,
}

impl DescriptorBudget {
    /// Raises the limit of this process to its hard limit, and divides it. `log_descriptors` are kept for the
    /// segments of a log, and a reserve for each of `gateway_listeners`.
    ///
    /// # Errors
    /// See [`TooFewDescriptors`].
    pub fn of_process(log_descriptors: u64, gateway_listeners: u64) -> Result<Arc<Self>, TooFewDescriptors> {
        Self::new(phalanx_os::descriptors::raise_limit(), log_descriptors, gateway_listeners)
    }

    /// Divides `limit` descriptors.
    ///
    /// # Errors
    /// See [`TooFewDescriptors`].
    pub fn new(
        limit: u64,
        log_descriptors: u64,
        gateway_listeners: u64,
    ) -> Result<Arc<Self>, TooFewDescriptors> {
        let limit = limit.min(LIMIT_MAX);
        let node_share = |limit: u64| (limit / NODE_SHARE_DIVISOR).clamp(NODE_SHARE_MIN, NODE_SHARE_MAX);
        let kept = |limit| PROCESS_DESCRIPTORS + log_descriptors + 3 * node_share(limit);
        let is_enough = |limit: &u64| *limit >= kept(*limit) + CLIENTS_MIN;
        if !is_enough(&limit) {
            let needed = (limit..LIMIT_MAX).find(is_enough).unwrap_or(LIMIT_MAX);
            return Err(TooFewDescriptors { limit, needed });
        }
        let clients = limit - kept(limit);
        let client_listeners = OWN_CLIENT_LISTENERS + gateway_listeners;
        // However many listeners there are, half of the descriptors go to whichever needs them.
        let divisor = LISTENER_RESERVE_DIVISOR.max(2 * client_listeners);
        let listener_reserve = (clients / divisor).min(LISTENER_RESERVE_MAX);
        let common = clients - client_listeners * listener_reserve;
        let node_share = node_share(limit);
        let usage = |(name, budget)| {
            let (used, refused) = Default::default();
            Arc::new(ShareUsage { name, budget, used, refused, log_limit: LogLimit::with_burst(1) })
        };
        Ok(Arc::new(Self {
            limit,
            shares: [("clients", clients), ("peers", node_share), ("admin", node_share)].map(usage),
            pools: [common, node_share, node_share].map(|count| Arc::new(Semaphore::new(count as usize))),
            listener_reserve,
            client_listeners,
        }))
    }

    /// Files and sockets that the process may have open.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// The figures of all shares.
    pub fn shares(&self) -> impl Iterator<Item = &ShareUsage> {
        self.shares.iter().map(Arc::as_ref)
    }

    /// Logs how the limit is divided. It is a warning if no listener can have `connections_wanted`.
    pub fn log(&self, connections_wanted: u64) {
        let limit = self.limit;
        let [clients, peers, admin] = self.shares.each_ref().map(|share| share.budget);
        let per_listener = clients - (self.client_listeners - 1) * self.listener_reserve;
        tracing::info!(limit, clients, per_listener, peers, admin, "file descriptors for connections");
        if per_listener < connections_wanted {
            tracing::warn!(
                limit,
                per_listener,
                "the limit of open files allows fewer connections than limits.connections: raise `ulimit -n`"
            );
        }
    }

    /// Lets each connection of a listener take a descriptor of `share`. TLS must be added after this.
    #[must_use]
    pub fn guard(&self, bound: BoundListener, share: Share) -> BoundListener {
        let reserve = if share == Share::Clients { self.listener_reserve } else { 0 };
        let admission = Admission {
            share,
            address: bound.address.clone(),
            usage: Arc::clone(&self.shares[share as usize]),
            reserve: Arc::new(Semaphore::new(reserve as usize)),
            pool: Arc::clone(&self.pools[share as usize]),
            evictable: VecDeque::new(),
        };
        let admitted = stream::unfold((bound.incoming, admission), |(mut incoming, mut admission)| async {
            loop {
                let mut accepted = incoming.next().await?;
                if let Ok(connection) = &mut accepted {
                    connection.descriptor = admission.admit().await;
                    if connection.descriptor.is_none() && !Canary::DescriptorsUnbounded.is_planted() {
                        continue;
                    }
                }
                return Some((accepted, (incoming, admission)));
            }
        });
        BoundListener { incoming: admitted.fuse().boxed(), ..bound }
    }
}

impl Admission {
    /// `None`: the connection is to be closed.
    async fn admit(&mut self) -> Option<DescriptorLease> {
        self.evictable.retain(|connection| !connection.is_cancelled());
        let free =
            [&self.reserve, &self.pool].into_iter().find_map(|of| Arc::clone(of).try_acquire_owned().ok());
        let permit = match free {
            Some(permit) => permit,
            None => self.make_room().await?,
        };
        let eviction = (self.share == Share::Admin).then(|| {
            let token = CancellationToken::new();
            self.evictable.push_back(token.clone());
            Eviction { signal: Box::pin(token.clone().cancelled_owned()), _closed: token.drop_guard() }
        });
        self.usage.used.fetch_add(1, Ordering::Relaxed);
        Some(DescriptorLease { usage: Arc::clone(&self.usage), eviction, _permit: permit })
    }

    /// Closes the oldest connection and takes its descriptor, if the share allows that.
    async fn make_room(&mut self) -> Option<OwnedSemaphorePermit> {
        self.usage.refused.fetch_add(1, Ordering::Relaxed);
        if let Some(silent) = self.usage.log_limit.admit() {
            tracing::warn!(
                address = self.address,
                share = self.usage.name,
                silent,
                "a connection was closed: the file descriptors for this listener are used up"
            );
        }
        self.evictable.pop_front()?.cancel();
        Arc::clone(&self.pool).acquire_owned().await.ok()
    }
}

impl DescriptorLease {
    /// Fails once the connection has to make room. Until then, the task of `cx` is woken when it has to.
    pub(super) fn check_kept(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let is_evicted = self.eviction.as_mut().is_some_and(|own| own.signal.as_mut().poll(cx).is_ready());
        if is_evicted { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}

impl Drop for DescriptorLease {
    fn drop(&mut self) {
        self.usage.used.fetch_sub(1, Ordering::Relaxed);
    }
}
