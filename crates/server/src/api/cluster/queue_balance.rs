//! `Cluster.BalanceQueues`, and the part of the cluster's status about queue loads and moves.

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{BalanceAction, BalanceQueues, CommandKind};
use tonic::Status;

use crate::auth::caller::Caller;
use crate::convert;
use crate::replica::CATALOG;
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::routing::router::{self, LOOKUP_DEADLINE};

pub(super) async fn switch(state: &NodeState, request: v1::BalanceQueuesRequest) -> Result<(), Status> {
    check_supported(state, Feature::LiveMoves, "balancing queues")?;
    let command = if request.name.is_empty() {
        BalanceQueues::from(if request.enabled { BalanceAction::SwitchOn } else { BalanceAction::SwitchOff })
    } else {
        let namespace = convert::namespace(&request.namespace)?;
        let name = convert::queue_name("name", &request.name)?;
        let uid = router::find_queue_at_leader(state, namespace, name).await?.uid;
        let action = if request.enabled { BalanceAction::Unpin } else { BalanceAction::Pin };
        BalanceQueues { uid, ..action.into() }
    };
    run_on_leader(state, CATALOG, CommandKind::BalanceQueues(command).into(), LOOKUP_DEADLINE).await.map(drop)
}

/// The status of the queue balancer. `None` if the cluster's feature level has no balancer.
pub(super) fn status(state: &NodeState, caller: &Caller) -> Option<v1::QueueBalance> {
    let mut balance = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| Feature::LiveMoves.is_in(catalog.level()))?;
        let current_move = catalog.migrating().find_map(move_of);
        let loads = catalog.shard_loads().iter().map(|(&shard, &load)| v1::ShardLoad { shard, load });
        Some(v1::QueueBalance { enabled: catalog.balances_queues(), loads: loads.collect(), current_move })
    })?;
    if let Some(moving) = &mut balance.current_move
        && !state.is_visible_to(caller, &moving.namespace, &moving.name)
    {
        moving.namespace.clear();
        moving.name.clear();
    }
    Some(balance)
}

fn move_of(entry: &QueueEntry) -> Option<v1::QueueMove> {
    let named =
        v1::QueueMove { namespace: entry.namespace.clone(), name: entry.name.clone(), ..Default::default() };
    if let Some(left) = entry.previous_shard {
        // An operator's move pins its queue.
        let automatic = entry.is_balanced;
        return Some(v1::QueueMove {
            from_shard: left.shard,
            to_shard: entry.group,
            automatic,
            switched: true,
            ..named
        });
    }
    let migration = entry.migration.filter(|migration| !migration.given_up)?;
    Some(v1::QueueMove {
        from_shard: entry.group,
        to_shard: migration.shard,
        copied_bytes: migration.copied_bytes,
        automatic: migration.is_automatic,
        ..named
    })
}
