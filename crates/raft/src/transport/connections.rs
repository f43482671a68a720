//! The node's connections to its peers: for each address, one for control messages and one for bulk data, so
//! that appends and snapshots cannot delay votes and heartbeats.
//!
//! Invariant: a channel is created once for each address and purpose, and is shared by all groups. It
//! reconnects automatically.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1::raft_client::RaftClient;
use tokio::time::Instant;

use super::MESSAGE_BYTES_MAX;
use super::heartbeat::{HeartbeatCoalescer, WaitingReads};
use super::multiplex::Multiplexer;
use crate::context::{ConnectionPurpose, Dialer};
use crate::pace::{Latency, Pace};
use crate::snapshot::snapshot_throttle::SnapshotThrottle;

/// The minimum interval between two warnings about one peer, across all groups.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A client whose message limits allow an entry of the largest size.
pub(crate) fn client(channel: Channel) -> RaftClient {
    RaftClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// All connections of this node.
pub(crate) struct Connections {
    dialer: Arc<dyn Dialer>,
    peers: Mutex<BTreeMap<String, Arc<PeerConnection>>>,
    /// Limits the combined rate of all outgoing snapshots.
    pub(crate) snapshot_throttle: SnapshotThrottle,
    pub(crate) waiting_reads: WaitingReads,
    /// How long writes to this node's log take until they are durable. Peers ask for it.
    pub(crate) own_syncs: Arc<Latency>,
}

/// The connections to one address.
pub(crate) struct PeerConnection {
    pub control: RaftClient,
    pub bulk: RaftClient,
    pub heartbeats: HeartbeatCoalescer,
    pub appends: Multiplexer,
    pub watch: Mutex<WatchState>,
    pub round_trips: Latency,
    /// What the peer has last said about its own syncs. An older version says nothing.
    pub sync_time: Mutex<Duration>,
    warned_at: Mutex<Option<Instant>>,
}

/// The state of the call that stays open to a peer to detect its death. See [`crate::failover`].
#[derive(Clone, Copy)]
pub(crate) enum WatchState {
    Open,
    BrokeAt(Instant),
    /// The peer has shut down, refuses connections, or was never reached.
    Closed,
}

impl PeerConnection {
    /// Rate-limits warnings about this peer. Returns whether a recurring failure should be logged now.
    pub(crate) fn may_warn(&self) -> bool {
        let mut warned_at = self.warned_at.lock();
        let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned_at = Some(Instant::now());
        }
        is_due
    }
}

impl Connections {
    pub(crate) fn new(dialer: Arc<dyn Dialer>, copy_bytes_per_second: u64) -> Self {
        Self {
            dialer,
            peers: Mutex::new(BTreeMap::new()),
            snapshot_throttle: SnapshotThrottle::new(copy_bytes_per_second),
            waiting_reads: WaitingReads::default(),
            own_syncs: Arc::default(),
        }
    }

    pub(crate) fn pace(&self) -> Pace {
        let own = Pace { round_trip: Duration::ZERO, sync: self.own_syncs.expected() };
        self.peers.lock().values().fold(own, |pace, peer| Pace {
            round_trip: pace.round_trip.max(peer.round_trips.usual()),
            sync: pace.sync.max(*peer.sync_time.lock()),
        })
    }

    /// The connections to an address, if there are any.
    pub(crate) fn get(&self, address: &str) -> Option<Arc<PeerConnection>> {
        self.peers.lock().get(address).cloned()
    }

    /// The connections to an address. They are established when they are first used.
    pub(crate) fn to(&self, address: &str) -> Arc<PeerConnection> {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(address) {
            return Arc::clone(peer);
        }
        let control = client(self.dialer.channel(address, ConnectionPurpose::Control));
        let bulk = client(self.dialer.channel(address, ConnectionPurpose::Bulk));
        let peer = Arc::new(PeerConnection {
            watch: Mutex::new(WatchState::Closed),
            round_trips: Latency::default(),
            sync_time: Mutex::default(),
            warned_at: Mutex::default(),
            appends: Multiplexer::new(bulk.clone()),
            bulk,
            heartbeats: HeartbeatCoalescer::new(control.clone()),
            control,
        });
        peers.insert(address.to_owned(), Arc::clone(&peer));
        peer
    }

    /// A client with a new connection, to find out whether the peer still listens.
    pub(crate) fn probe(&self, address: &str) -> RaftClient {
        client(self.dialer.channel(address, ConnectionPurpose::Control))
    }

    /// Drops the connections to addresses for which `keep` returns false.
    pub(crate) fn retain(&self, mut keep: impl FnMut(&str) -> bool) {
        self.peers.lock().retain(|address, _| keep(address));
    }
}
