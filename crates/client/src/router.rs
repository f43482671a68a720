//! Chooses the node for each call: the leader of its queue if it is known and reachable, otherwise any node,
//! which forwards.
//!
//! Invariant: there is always a target. Addresses that failed are avoided for a while. If all are avoided,
//! the router uses the one whose penalty ends first.

mod lookup;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::channel::Channel;
use phalanx_proto::v1;
use tokio::time::Instant;

use crate::builder::Settings;
use crate::caller::{Credentials, UNENCRYPTED};
use crate::channel::ChannelFactory;
use crate::client::cluster_client;
use crate::error::Error;
use crate::limits;

/// Namespace and name of a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct QueueKey {
    pub(crate) namespace: Arc<str>,
    pub(crate) name: Arc<str>,
}

/// A node that calls can be sent to.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) address: Arc<str>,
    pub(crate) channel: Channel,
    pub(crate) decode_bytes_max: usize,
    /// Whether a password or token may be sent to this node.
    pub(crate) takes_credentials: bool,
}

/// Chooses nodes for the calls of one caller. Clones share the known nodes and leaders.
#[derive(Clone)]
pub(crate) struct Router {
    cluster: Arc<KnownCluster>,
    credentials: Credentials,
    is_guarded: bool,
}

/// The knowledge of the cluster that all callers share.
struct KnownCluster {
    settings: Settings,
    channels: ChannelFactory,
    state: Mutex<State>,
}

struct State {
    /// The configured nodes come first.
    nodes: Vec<Node>,
    /// Index of the node to ask next for a leader.
    preferred: usize,
    leaders: HashMap<QueueKey, Leader>,
}

struct Node {
    target: Target,
    avoid_until: Option<Instant>,
    /// How long the node is avoided after its next failure.
    penalty: Duration,
    /// When the node last responded to a lookup, unless it has failed since.
    responded_at: Option<Instant>,
}

struct Leader {
    address: Arc<str>,
    learned_at: Instant,
    /// Raft term of the leader; 0 if unknown.
    term: u64,
    /// When another node was last asked whether this leader still leads.
    last_probed_at: Option<Instant>,
}

impl Router {
    pub(crate) fn new(
        addresses: &[String],
        settings: Settings,
        channels: ChannelFactory,
        credentials: Credentials,
    ) -> Result<Self, Error> {
        let state = State { nodes: Vec::new(), preferred: 0, leaders: HashMap::new() };
        let cluster = Arc::new(KnownCluster { settings, channels, state: Mutex::new(state) });
        let router = Self { cluster, credentials, is_guarded: false };
        for address in addresses {
            let Some(target) = router.cluster.target_for(address)? else {
                return Err(Error::Invalid {
                    message: format!(
                        "more than {} addresses: list only a few, and the client discovers the rest",
                        limits::ADDRESSES_MAX
                    ),
                });
            };
            if !router.may_call(&target) {
                return Err(Error::Invalid {
                    message: format!("address {:?}: {UNENCRYPTED}", target.address),
                });
            }
        }
        Ok(router)
    }

    /// Returns a router for another caller, which shares the known nodes and leaders.
    pub(crate) fn with_credentials(&self, credentials: Credentials) -> Self {
        Self { cluster: self.cluster.clone(), credentials, is_guarded: self.is_guarded }
    }

    /// Returns a router whose calls do or do not ask the nodes to apply their guards.
    pub(crate) fn with_guards(&self, is_guarded: bool) -> Self {
        Self { is_guarded, ..self.clone() }
    }

    /// Adds this caller's credentials and guard flag to a target.
    fn for_caller(&self, target: Target) -> Target {
        self.credentials.apply(Target { channel: target.channel.guarded(self.is_guarded), ..target })
    }

    /// Whether the caller's credentials may be sent to the node.
    fn may_call(&self, target: &Target) -> bool {
        self.credentials.is_none() || target.takes_credentials
    }

    /// A node that is not avoided, if there is one.
    pub(crate) fn any_node(&self) -> Target {
        let state = self.cluster.state.lock();
        self.for_caller(state.nodes[self.best_node_index(&state, Instant::now())].target.clone())
    }

    /// Index of the best node when any node will do.
    fn best_node_index(&self, state: &State, now: Instant) -> usize {
        let count = state.nodes.len();
        let from_preferred = (0..count).map(|step| (state.preferred + step) % count);
        from_preferred
            .min_by_key(|index| {
                let node = &state.nodes[*index];
                let avoid_until = if node.is_avoided(now) { node.avoid_until } else { None };
                (!self.may_call(&node.target), avoid_until)
            })
            .expect("a router has at least one address")
    }

    /// The node at exactly this address.
    pub(crate) fn target_at(&self, address: &str) -> Result<Target, Error> {
        let full = || Error::Invalid { message: format!("more than {} addresses", limits::ADDRESSES_MAX) };
        self.cluster.target_for(address)?.map(|target| self.for_caller(target)).ok_or_else(full)
    }

    /// The best node for this queue: its leader, if that can be found and reached.
    pub(crate) async fn target(&self, queue: &QueueKey) -> Target {
        if !self.cluster.settings.go_to_leader {
            return self.any_node();
        }
        // A node that has failed is used again only after it responds to a lookup, whose timeout is short.
        if let Some(known) = self.known_leader(queue, |node, _| node.avoid_until.is_none()) {
            return known;
        }
        self.look_up(queue).await
    }

    fn known_leader(&self, queue: &QueueKey, is_usable: fn(&Node, Instant) -> bool) -> Option<Target> {
        let now = Instant::now();
        let state = self.cluster.state.lock();
        let leader = state.leaders.get(queue)?;
        if !leader.is_fresh(now) {
            return None;
        }
        let node = state.nodes.iter().find(|node| node.target.address == leader.address)?;
        (is_usable(node, now) && self.may_call(&node.target)).then(|| self.for_caller(node.target.clone()))
    }

    /// Remembers the nodes of a topology. Returns the leader's node.
    fn add_nodes(&self, topology: &v1::TopologyResponse) -> Option<Target> {
        let mut leader = None;
        for node in &topology.nodes {
            // Unusable addresses that a node advertises are ignored, because the seed can always forward.
            let target = self.cluster.target_for(&node.client_address).ok().flatten();
            if node.node == topology.leader_node && node.node != 0 {
                leader = target;
            }
        }
        leader
    }

    /// Remembers the leader. Returns its node, unless that is unknown or avoided.
    fn learn(&self, queue: &QueueKey, topology: v1::TopologyResponse) -> Option<Target> {
        let leader = self.add_nodes(&topology)?;
        let now = Instant::now();
        let mut state = self.cluster.state.lock();
        let known = state.leaders.get(queue).filter(|known| known.is_fresh(now));
        if known.is_some_and(|known| known.term > topology.leader_term) {
            return None; // the node that answered does not know the newer leader yet
        }
        let last_probed_at = known.and_then(|known| known.last_probed_at);
        if state.leaders.len() >= limits::TOPOLOGY_QUEUES_MAX {
            state.leaders.retain(|_, leader| leader.is_fresh(now));
            if state.leaders.len() >= limits::TOPOLOGY_QUEUES_MAX {
                // Evict only half of the cache, so that a program with more queues still finds many leaders.
                let mut stays = false;
                state.leaders.retain(|_, _| {
                    stays = !stays;
                    stays
                });
            }
        }
        let address = leader.address.clone();
        let term = topology.leader_term;
        state.leaders.insert(queue.clone(), Leader { address, learned_at: now, term, last_probed_at });
        let is_avoided =
            state.nodes.iter().any(|node| node.target.address == leader.address && node.is_avoided(now));
        (!is_avoided && self.may_call(&leader)).then(|| self.for_caller(leader))
    }

    /// Whether the node is the known leader of the queue.
    pub(crate) fn is_known_leader(&self, queue: &QueueKey, target: &Target) -> bool {
        let state = self.cluster.state.lock();
        state.leaders.get(queue).is_some_and(|leader| leader.address == target.address)
    }

    /// Whether a node other than the unresponsive leader now leads the queue. Asks another node, unless one
    /// was asked very recently.
    pub(crate) async fn leader_has_moved(&self, queue: &QueueKey, silent: &Target) -> bool {
        if let Some(other) = self.node_to_probe(queue, silent) {
            let mut client = cluster_client(&other);
            let request =
                v1::TopologyRequest { namespace: queue.namespace.to_string(), queue: queue.name.to_string() };
            let answer = tokio::time::timeout(limits::DOUBT_AFTER, client.topology(request)).await;
            if let Ok(Ok(response)) = answer {
                self.learn(queue, response.into_inner());
            }
        }
        self.known_leader(queue, |node, now| !node.is_avoided(now))
            .is_some_and(|leader| leader.address != silent.address)
    }

    /// The next node to ask about an unresponsive leader, or `None` if it is too early to ask again.
    fn node_to_probe(&self, queue: &QueueKey, silent: &Target) -> Option<Target> {
        let now = Instant::now();
        let mut state = self.cluster.state.lock();
        // If this leader is not cached, the call that evicted it is already looking for the new one.
        let leader = state.leaders.get_mut(queue).filter(|leader| leader.address == silent.address)?;
        if leader.last_probed_at.is_some_and(|asked| now.duration_since(asked) < limits::DOUBT_AFTER / 2) {
            return None;
        }
        leader.last_probed_at = Some(now);
        state.rotate();
        let others = state.nodes.iter().filter(|node| node.target.address != silent.address).count();
        for _ in 0..others {
            let index = self.best_node_index(&state, now);
            if state.nodes[index].target.address != silent.address {
                return Some(self.for_caller(state.nodes[index].target.clone()));
            }
            state.rotate();
        }
        None
    }

    /// Records that a node or its connection failed, and avoids the node for a while.
    pub(crate) fn record_failure(&self, target: &Target) {
        let now = Instant::now();
        let mut state = self.cluster.state.lock();
        state.leaders.retain(|_, leader| leader.address != target.address);
        if let Some(node) = state.nodes.iter_mut().find(|node| node.target.address == target.address)
            && !node.is_avoided(now)
        {
            node.responded_at = None;
            node.avoid_until = Some(now + node.penalty);
            node.penalty = (node.penalty * 2).min(limits::PENALTY_MAX);
        }
        state.rotate();
    }

    /// Records that a node responded, and clears its penalty.
    pub(crate) fn record_success(&self, target: &Target) {
        let mut state = self.cluster.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.target.address == target.address) {
            node.avoid_until = None;
            node.penalty = limits::PENALTY_MIN;
        }
    }

    /// Evicts the queue's cached leader, and asks another node next time.
    pub(crate) fn forget_leader(&self, queue: &QueueKey) {
        let mut state = self.cluster.state.lock();
        state.leaders.remove(queue);
        state.rotate();
    }
}

impl KnownCluster {
    /// The node at `address`, added if it is new; `None` when too many addresses are known.
    fn target_for(&self, address: &str) -> Result<Option<Target>, Error> {
        let uri = self.channels.uri(address);
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter().find(|node| *node.target.address == *uri) {
            return Ok(Some(node.target.clone()));
        }
        if state.nodes.len() >= limits::ADDRESSES_MAX {
            return Ok(None);
        }
        let channel = self.channels.channel(&uri)?;
        let decode_bytes_max = self.channels.settings.decode_bytes_max;
        let takes_credentials = self.channels.is_secure(&uri);
        let target = Target { address: uri.into(), channel, decode_bytes_max, takes_credentials };
        state.nodes.push(Node {
            target: target.clone(),
            avoid_until: None,
            penalty: limits::PENALTY_MIN,
            responded_at: None,
        });
        Ok(Some(target))
    }
}

impl State {
    fn rotate(&mut self) {
        self.preferred = (self.preferred + 1) % self.nodes.len();
    }
}

impl Leader {
    fn is_fresh(&self, now: Instant) -> bool {
        now.duration_since(self.learned_at) <= limits::TOPOLOGY_AGE_MAX
    }
}

impl Node {
    fn is_avoided(&self, now: Instant) -> bool {
        self.avoid_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;

    #[tokio::test]
    async fn the_leaders_of_any_number_of_queues_take_a_bounded_amount_of_memory() {
        let connector = |endpoint: tonic::transport::Endpoint| endpoint.connect_lazy();
        let client = Client::builder().addresses(["n1"]).connector(connector).build().unwrap();
        let router = &client.shared.router;
        let node = v1::NodeAddress { node: 1, client_address: "n1".into() };
        let topology =
            v1::TopologyResponse { nodes: vec![node], leader_node: 1, leader_term: 1, feature_level: None };
        for number in 0..3 * limits::TOPOLOGY_QUEUES_MAX {
            router.learn(&client.key(format!("queue {number}")), topology.clone());
            let known = router.cluster.state.lock().leaders.len();
            assert!(known <= limits::TOPOLOGY_QUEUES_MAX, "{known} leaders after {number} queues");
            assert!(known >= (number / 2).min(limits::TOPOLOGY_QUEUES_MAX / 2), "most are still known");
        }
    }
}
