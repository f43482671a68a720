//! The balancer, which spreads queues over the shards.

use std::collections::BTreeMap;
use std::fmt;

use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::cluster_client;
use crate::error::Error;

/// The state of the queue balancer, as part of a [`NodeReport`](super::NodeReport). Its `Display` form is a
/// one-line summary.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueBalance {
    /// Whether queues are moved automatically.
    pub enabled: bool,
    /// The load of each shard with a sustained load of 100 or more. The load is the messages sent and
    /// acknowledged per second, plus the stored MiB.
    pub loads: BTreeMap<u64, u64>,
    /// The move in progress, if any.
    pub current_move: Option<QueueMove>,
}

/// A queue or topic that is being moved to another shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueMove {
    /// The namespace of the queue. Empty if the caller may not see the queue.
    pub namespace: String,
    /// The name of the queue. Empty if the caller may not see the queue.
    pub name: String,
    /// The source shard.
    pub from_shard: u64,
    /// The destination shard.
    pub to_shard: u64,
    /// The bytes that the current attempt has copied. It is 0 after the switch.
    pub copied_bytes: u64,
    /// Whether the balancer started the move.
    pub automatic: bool,
    /// Whether the destination shard already serves the queue. The source keeps its copy until all standbys
    /// have the new one.
    pub switched: bool,
}

impl QueueBalance {
    pub(super) fn from_wire(wire: v1::QueueBalance) -> Self {
        let current_move = wire.current_move.map(|moving| {
            let v1::QueueMove { namespace, name, from_shard, to_shard, copied_bytes, automatic, switched } =
                moving;
            QueueMove { namespace, name, from_shard, to_shard, copied_bytes, automatic, switched }
        });
        let loads = wire.loads.into_iter().map(|one| (one.shard, one.load)).collect();
        Self { enabled: wire.enabled, loads, current_move }
    }
}

impl fmt::Display for QueueBalance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.enabled { "on" } else { "off" })?;
        if let Some((shard, load)) = self.loads.iter().max_by_key(|(_, load)| **load) {
            write!(f, "; shard {shard} has the highest load, {load}")?;
        }
        self.current_move.as_ref().map_or(Ok(()), |moving| write!(f, "; {moving}"))
    }
}

impl fmt::Display for QueueMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, from_shard, to_shard, copied_bytes, switched, .. } = self;
        let name = if name.is_empty() { "a queue".to_owned() } else { format!("{name:?}") };
        if *switched {
            let rest = "keeps its copy until all standbys have the new one";
            return write!(f, "{name} is served by shard {to_shard}; shard {from_shard} {rest}");
        }
        write!(f, "{name} moves from shard {from_shard} to {to_shard}, {} MiB are copied", copied_bytes >> 20)
    }
}

impl Admin {
    /// Enables or disables automatic moves for one queue or topic and everything colocated with it, or for
    /// the whole cluster if `queue` is `None`. Requires feature level 9.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if its name is
    /// empty.
    pub async fn balance_queues(&self, queue: Option<&str>, enabled: bool) -> Result<(), Error> {
        if queue == Some("") {
            return Err(Error::Invalid { message: "the name of the queue is empty".to_owned() });
        }
        let name = queue.unwrap_or_default().to_owned();
        let request = v1::BalanceQueuesRequest { namespace: self.namespace(), name, enabled };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { cluster_client(&target).balance_queues(request).await }
        });
        call.await.map(drop)
    }
}
