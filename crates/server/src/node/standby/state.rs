//! The state that the tasks of a standby node share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use phalanx_proto::raft::v1::region_client::RegionClient;
use phalanx_proto::raft::v1::{
    PlannedNode, PromotionOrder, ReplicaPosition, StandbyLayout, StandbyRecord, SurveyRequest, SurveyResponse,
};
use phalanx_proto::v1;
use phalanx_raft::{ConnectionPurpose, Group, Groups};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::ids::{CATALOG, NodeId, RaftGroupId};
use phalanx_storage::wal::Wal;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::replicas::StandbyReplica;
use super::{layout, order};
use crate::config::NodeConfig;
use crate::convert::id_bytes;
use crate::identity::IdentityError;
use crate::identity::standby::StandbyFile;
use crate::identity::store::IdentityStore;
use crate::node::platform::Platform;
use crate::routing::standbys::MESSAGE_BYTES_MAX;

/// Timeout for a sibling's response to a `Survey` request.
const SURVEY_DEADLINE: Duration = Duration::from_secs(2);

/// The status of each standby node that has responded, including this one.
pub(super) type PeerStatuses = BTreeMap<NodeId, SurveyResponse>;

pub(super) struct StandbyState {
    pub config: NodeConfig,
    pub platform: Platform,
    pub wal: Arc<Wal>,
    pub identity_store: Arc<IdentityStore>,
    pub stop: CancellationToken,
    /// Cancelled when a promotion has been ordered.
    pub ordered: CancellationToken,
    /// Set after the promotion order, once no replica is still storing data from the first region.
    pub is_detached: AtomicBool,
    /// The node's Raft groups. Set once the cluster to follow is known.
    pub groups: OnceLock<Arc<Groups>>,
    pub replicas: Mutex<BTreeMap<RaftGroupId, Arc<StandbyReplica>>>,
    /// Signalled whenever a replica has stored more entries.
    pub advances: watch::Sender<()>,
    pub siblings: BTreeMap<NodeId, RegionClient>,
    /// The latest error of each failing source (by address) or replica (by the name of its group).
    pub failures: Mutex<BTreeMap<String, String>>,
    /// What the promotion is currently waiting for, in words for operators.
    pub waits_for: Mutex<String>,
    pub started_ms: i64,
    file: StandbyFile,
    /// The content of `file`. It is updated only after the file has been written.
    record: Mutex<Arc<StandbyRecord>>,
}

pub(in crate::node) fn dial(platform: &Platform, address: &str) -> RegionClient {
    RegionClient::new(platform.dialer.channel(address, ConnectionPurpose::Bulk))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The largest lag among a node's replicas, or `None` if any of them is unknown.
pub(super) fn lag_ms_of(node: &SurveyResponse) -> Option<u64> {
    let largest = node.positions.iter().try_fold(0, |largest, one| Some(one.lag_ms?.max(largest)));
    largest.filter(|_| node.is_open && !node.has_shard_ahead)
}

impl StandbyState {
    pub(super) fn new(
        config: &NodeConfig,
        platform: &Platform,
        wal: &Arc<Wal>,
        identity_store: &Arc<IdentityStore>,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, IdentityError> {
        let file = StandbyFile::new(&platform.disk, &config.node.data_dir);
        let record = file.load()?;
        let ordered = stop.child_token();
        if record.order.is_some() {
            ordered.cancel();
        }
        let others = config.members().into_iter().filter(|member| member.id != config.node.id);
        Ok(Arc::new(Self {
            config: config.clone(),
            platform: platform.clone(),
            wal: Arc::clone(wal),
            identity_store: Arc::clone(identity_store),
            stop,
            ordered,
            is_detached: AtomicBool::new(false),
            groups: OnceLock::new(),
            replicas: Mutex::default(),
            advances: watch::Sender::new(()),
            siblings: others.map(|member| (member.id, dial(platform, &member.peer))).collect(),
            failures: Mutex::default(),
            waits_for: Mutex::new("the standbys stop following".to_owned()),
            started_ms: platform.clock.monotonic().as_millis() as i64,
            file,
            record: Mutex::new(Arc::new(record)),
        }))
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.platform.clock.monotonic().as_millis() as i64
    }

    pub(super) fn record(&self) -> Arc<StandbyRecord> {
        Arc::clone(&self.record.lock())
    }

    /// The stored layout. It is empty until the cluster to follow is known.
    pub(super) fn layout(&self) -> StandbyLayout {
        self.record().layout.clone().unwrap_or_default()
    }

    /// Updates the standby record. The change is durable when this returns.
    pub(super) fn change_record(&self, change: impl FnOnce(&mut StandbyRecord)) -> Result<(), IdentityError> {
        let mut record = self.record.lock();
        let mut next = StandbyRecord::clone(&record);
        change(&mut next);
        if next != **record {
            self.file.save(&next)?;
            *record = Arc::new(next);
        }
        Ok(())
    }

    /// Stores a promotion order, and permanently stops following the first region.
    pub(super) fn take_order(&self, order: PromotionOrder) -> Result<(), IdentityError> {
        self.change_record(|record| {
            let stored = record.order.get_or_insert(order);
            stored.is_forced |= order.is_forced;
            // If two operators give different orders at once, the one that stops nothing wins.
            stored.is_rehearsal |= order.is_rehearsal;
        })?;
        self.ordered.cancel();
        Ok(())
    }

    pub(super) fn group(&self, group: RaftGroupId) -> Option<Arc<Group>> {
        self.groups.get()?.get(group)
    }

    pub(super) fn all_replicas(&self) -> Vec<Arc<StandbyReplica>> {
        self.replicas.lock().values().cloned().collect()
    }

    /// Reads the local replica of the catalog. Returns `None` until the catalog has been replicated.
    pub(super) fn read_catalog<R>(&self, read: impl FnOnce(&Catalog) -> R) -> Option<R> {
        let group = self.group(CATALOG)?;
        group.read(|machine| machine.catalog_state().filter(|all| all.cluster().is_some()).map(read))
    }

    /// All groups that the local catalog lists, or only the catalog's own group until it has been replicated.
    pub(super) fn known_groups(&self) -> Vec<RaftGroupId> {
        let named = self.read_catalog(|catalog| catalog.groups().map(|row| row.group).collect());
        named.unwrap_or_else(|| vec![CATALOG])
    }

    /// The durable positions of the open replicas, each with its lag if that has been measured since startup.
    pub(super) fn positions(&self) -> Vec<ReplicaPosition> {
        let position_of = |replica: &Arc<StandbyReplica>| {
            let group = self.group(replica.group).filter(|_| replica.is_open())?;
            let lag = replica.lag.lock();
            let next_index = lag.next_index();
            let lag_ms = lag.lag_ms(self.now_ms());
            let position = ReplicaPosition {
                next_index,
                lag_ms,
                digest: group.digest_before(next_index),
                ..group.position()
            };
            (!lag.has_diverged()).then_some(position)
        };
        self.all_replicas().iter().filter_map(position_of).collect()
    }

    /// The age of a replica's last entry. It is an upper bound of the lag if the regions' clocks agree.
    fn entry_age_ms(&self, group: RaftGroupId) -> Option<u64> {
        let (now_ms, wall) = self.group(group)?.read(|machine| (machine.now_ms(), machine.wall_clock()));
        self.platform.clock.wall_ms().checked_sub(wall.wall_ms(now_ms)).filter(|_| now_ms > 0)
    }

    pub(super) fn describe(&self) -> SurveyResponse {
        // Read the flag before the positions: if it is set, they must include everything from the first
        // region.
        let is_detached = self.is_detached.load(Ordering::Acquire);
        let mut positions = self.positions();
        for position in positions.iter_mut().filter(|position| position.lag_ms.is_none()) {
            position.lag_ms = self.entry_age_ms(position.group);
        }
        let own = self.config.own_member();
        let layout = self.layout();
        let record = self.record();
        let is_here = |group: &u64| layout::replicas(&layout, *group).iter().any(|row| row.1 == own.id);
        let is_open = |group| positions.binary_search_by_key(&group, |position| position.group).is_ok();
        let plan = record.decision.as_ref().and_then(|decision| decision.plan.as_ref());
        SurveyResponse {
            is_open: is_open(CATALOG) && self.known_groups().into_iter().filter(is_here).all(is_open),
            node: Some(PlannedNode {
                node: own.id,
                store_id: id_bytes(self.identity_store.store_id()),
                client_address: own.client,
                peer_address: own.peer,
                zone: own.zone,
            }),
            order: record.order.filter(|_| is_detached),
            positions,
            sees_first_region: self.all_replicas().iter().any(|one| one.lag.lock().is_led(self.now_ms())),
            promoted_cluster_id: plan.map(|plan| plan.cluster_id.clone()).unwrap_or_default(),
            is_member: false,
            has_shard_ahead: order::is_any_shard_ahead(self),
            can_rehearse: true,
        }
    }

    pub(super) fn own_lag(&self) -> v1::StandbyNode {
        v1::StandbyNode {
            node: self.config.node.id,
            peer_address: self.config.peer_address(),
            lag_ms: lag_ms_of(&self.describe()),
        }
    }

    /// Collects the statuses of all standbys, and forwards the promotion order if there is one. Siblings that
    /// do not respond are omitted.
    pub(super) async fn peer_statuses(&self) -> PeerStatuses {
        let record = self.record();
        let request = &SurveyRequest { layout: record.layout.clone(), order: record.order };
        let asked_ms = self.now_ms();
        let asked = self.siblings.iter().map(|(node, client)| async move {
            let mut client = client.clone();
            let response = tokio::time::timeout(SURVEY_DEADLINE, client.survey(request.clone())).await;
            let response = response.ok()?.ok()?.into_inner();
            response.node.as_ref().is_none_or(|row| row.node == *node).then_some((*node, response))
        });
        let mut statuses: PeerStatuses = join_all(asked).await.into_iter().flatten().collect();
        let waited_ms = self.now_ms().abs_diff(asked_ms);
        for position in statuses.values_mut().flat_map(|node| &mut node.positions) {
            position.lag_ms = position.lag_ms.map(|lag_ms| lag_ms.saturating_add(waited_ms));
        }
        statuses.insert(self.config.node.id, self.describe());
        statuses
    }
}
