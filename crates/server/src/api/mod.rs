//! The public gRPC API, `phalanx.v1`. Each service has a module, with a file for each large RPC.
//!
//! The same services are mounted on the client listener, and on the peer listener for forwarded calls.
//! [`crate::auth::caller`] distinguishes the two.

pub mod cluster;
pub mod messages;
pub mod precheck;
pub mod queues;
pub mod recognition;
pub mod records;
pub mod rehearsal;
pub mod topics;

mod admin_call;
mod forwarding;
mod gateways;
mod holds;
mod logs;
mod names;
mod page;
mod retry;
mod stats;

// For the module `fuzzing`.
#[cfg(debug_assertions)]
pub(crate) use messages::{
    accept_encoded, check_encoded, check_messages, new_messages, settle::items_from_proto, store_checked,
};

use std::sync::Arc;

use phalanx_proto::raft::v1::forwarding_server::ForwardingServer;
use phalanx_proto::raft::v1::region_server::RegionServer;
use phalanx_proto::raft::v1::shard_stats_server::ShardStatsServer;
use phalanx_proto::v1::access_control_server::AccessControlServer;
use phalanx_proto::v1::backups_server::BackupsServer;
use phalanx_proto::v1::bindings_server::BindingsServer;
use phalanx_proto::v1::cluster_server::ClusterServer;
use phalanx_proto::v1::gateways_server::GatewaysServer;
use phalanx_proto::v1::holds_server::HoldsServer;
use phalanx_proto::v1::logs_server::LogsServer;
use phalanx_proto::v1::messages_server::MessagesServer;
use phalanx_proto::v1::queues_server::QueuesServer;
use phalanx_proto::v1::records_server::RecordsServer;
use phalanx_proto::v1::standby_server::StandbyServer;
use phalanx_proto::v1::stats_server::StatsServer;
use phalanx_proto::v1::topics_server::TopicsServer;
use tonic::service::Routes;

use crate::auth::caller::Listener;
use crate::config::GRPC_MESSAGE_BYTES_MAX;
use crate::routing::node_state::NodeState;
use admin_call::AdminApi;

/// The services of `phalanx.v1` on `listener`.
#[must_use]
pub fn routes(state: &Arc<NodeState>, listener: Listener) -> Routes {
    let request_bytes_max = match listener {
        Listener::Client => state.config.limits.request_bytes as usize,
        Listener::Peer => GRPC_MESSAGE_BYTES_MAX,
    };
    let admin = AdminApi::new(Arc::clone(state), listener);
    let messages = messages::MessagesApi::new(Arc::clone(state), listener);
    let records = records::RecordsApi::new(admin.clone(), listener);
    let stats = stats::StatsApi::new(Arc::clone(state), listener);
    let forwarding = forwarding::ForwardingApi { messages: messages.clone(), logs: admin.clone() };
    let for_nodes = match listener {
        Listener::Client => Routes::default(),
        Listener::Peer => Routes::new(ShardStatsServer::new(stats.clone()))
            .add_service(ForwardingServer::new(forwarding).max_decoding_message_size(request_bytes_max))
            .add_service(RegionServer::new(cluster::standby::RegionApi(Arc::clone(state)))),
    };
    for_nodes
        .add_service(StatsServer::new(stats).max_decoding_message_size(request_bytes_max))
        .add_service(QueuesServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(TopicsServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(HoldsServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(LogsServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(BindingsServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(AccessControlServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(BackupsServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(GatewaysServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(StandbyServer::new(admin.clone()).max_decoding_message_size(request_bytes_max))
        .add_service(RecordsServer::new(records).max_decoding_message_size(request_bytes_max))
        .add_service(ClusterServer::new(admin).max_decoding_message_size(request_bytes_max))
        .add_service(MessagesServer::new(messages).max_decoding_message_size(request_bytes_max))
}
