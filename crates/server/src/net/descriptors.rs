//! One file descriptor budget for all listeners of a process (docs/adr/0050).
//!
//! Invariants: a connection takes a descriptor from the budget as soon as it is accepted, before any
//! handshake, and holds it until its socket is closed. The sum of all shares stays below the process's limit,
//! so that storage and connections to peers never run out of descriptors.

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

/// Descriptors reserved for the process itself: standard streams, listeners, the checkpoint store,
/// certificates.
const PROCESS_DESCRIPTORS: u64 = 128;
/// Incoming peer connections, outgoing peer connections and health probes each get the limit divided by this.
const NODE_SHARE_DIVISOR: u64 = 16;
/// The lower bound of each of those three shares. `NODE_SHARE_MAX` is the upper bound.
const NODE_SHARE_MIN: u64 = 64;
const NODE_SHARE_MAX: u64 = 1024;
/// The process does not start if fewer descriptors than this are left for clients.
const CLIENTS_MIN: u64 = 128;
/// The number of client listeners other than those of gateways: gRPC and the console.
const OWN_CLIENT_LISTENERS: u64 = 2;
/// Each client listener has the clients' share divided by this reserved for itself, so that a flood on one
/// port does not lock out the others.
const LISTENER_RESERVE_DIVISOR: u64 = 16;
/// The upper bound of a listener's reserve.
const LISTENER_RESERVE_MAX: u64 = 256;
/// A process limit that is higher than this, or unlimited, is treated as this.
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

/// A share of the budget, named after who connects to the listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Clients of any protocol, and browsers. When the share is used up, new connections are closed.
    Clients,
    /// Other nodes. When the share is used up, new connections are closed.
    Peers,
    /// Health probes and metric scrapes. They are unauthenticated, and a failed probe gets the node killed.
    /// So the oldest connection is evicted to make room for a new one.
    Admin,
}

/// The size and usage of one share.
#[derive(Debug)]
pub struct ShareUsage {
    /// `clients`, `peers` or `admin`.
    pub name: &'static str,
    /// The number of descriptors in the share.
    pub budget: u64,
    /// The number of descriptors that connections hold.
    pub used: AtomicU64,
    /// The number of connections that were closed because no descriptor was free.
    pub refused: AtomicU64,
    log_limit: LogLimit,
}

/// Divides the process's file descriptors among its listeners.
#[derive(Debug)]
pub struct DescriptorBudget {
    limit: u64,
    /// The usage of each share, in the order of [`Share`].
    shares: [Arc<ShareUsage>; 3],
    /// The descriptors of each share that are not reserved for a listener.
    pools: [Arc<Semaphore>; 3],
    listener_reserve: u64,
    client_listeners: u64,
}

/// The descriptor of one connection. Dropping the lease returns it to the budget.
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
    /// The connections that may be evicted, oldest first.
    evictable: VecDeque<CancellationToken>,
}

impl DescriptorBudget {
    /// Raises this process's limit to its hard limit, and divides it. `log_descriptors` are set aside for the
    /// log's segments, and each of `gateway_listeners` gets a reserve.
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
        // However many listeners there are, at least half of the descriptors stay in the shared pool.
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

    /// The descriptors that any listener for clients can still get. At 0, each has only its reserve left.
    #[must_use]
    pub fn free_for_clients(&self) -> u64 {
        self.pools[Share::Clients as usize].available_permits() as u64
    }

    /// The size and usage of all shares.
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

    /// Makes each connection of a listener take a descriptor from `share`. TLS must be layered on top of
    /// this.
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
    /// Acquires a descriptor for a new connection. Returns `None` if the connection must be closed.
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
    /// Fails once the connection has been evicted. Until then, it registers the task of `cx` to be woken on
    /// eviction.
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
