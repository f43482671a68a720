//! `DescribeQuorum`. The Raft group of the catalog stands for Kafka's metadata quorum.

use std::time::SystemTime;

use phalanx_client::{NodeStatus, unix_ms};
use phalanx_gateway::config::split_address;
use phalanx_operator::cluster::ClusterView;

use crate::acl::operations::DESCRIBE_CLUSTER;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::health::{CATALOG, keeps_up};

const METADATA_TOPIC: &str = "__cluster_metadata";

pub(crate) async fn describe(session: &Session, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let read = async {
        session.check_cluster_operation(&DESCRIBE_CLUSTER).await?;
        // Lag is a difference between nodes, so query all of them now instead of using cached reports.
        Ok(ClusterView::take(&session.gateway.own.admin()).await?)
    };
    let view = match read.await {
        Ok(view) => view,
        Err(Refusal { code, message }) => {
            return DescribeQuorumResponse { error_code: code, error_message: message, ..Default::default() };
        }
    };
    let leaderless = DescribeQuorumResponsePartition {
        error_code: ErrorCode::NotLeaderOrFollower,
        error_message: Some("the catalog has no leader: see `phalanx check`".to_owned()),
        ..Default::default()
    };
    let mut catalog = Some(quorum(&view).unwrap_or(leaderless));
    let mut response = DescribeQuorumResponse::default();
    for DescribeQuorumRequestTopic { topic_name: name, partitions } in request.topics {
        let answer = |DescribeQuorumRequestPartition { partition_index: index }| {
            let unknown = DescribeQuorumResponsePartition {
                partition_index: index,
                error_code: ErrorCode::UnknownTopicOrPartition,
                ..Default::default()
            };
            catalog.take_if(|_| name == METADATA_TOPIC && index == 0).unwrap_or(unknown)
        };
        response.topics.push(DescribeQuorumResponseTopic {
            partitions: partitions.into_iter().map(answer).collect(),
            topic_name: name,
        });
    }
    response.nodes = view.status.nodes.iter().filter_map(endpoint).collect();
    response
}

/// Describes the catalog's Raft group. `None` if it has no leader.
fn quorum(view: &ClusterView) -> Option<DescribeQuorumResponsePartition> {
    let row_of = |node| view.reports.get(&node)?.status.groups.iter().find(|row| row.group == CATALOG);
    let leader = view.groups().into_iter().find(|group| group.group == CATALOG)?.leader_node?;
    let led = row_of(leader)?;
    let now = SystemTime::now();
    let replica = |node: &NodeStatus| {
        let report = view.reports.get(&node.node);
        let heard_at = if report.is_some() { Some(now) } else { view.silent_since(node.node) };
        let last_fetch_ms = heard_at.map_or(-1, |time| unix_ms(time) as i64);
        let is_behind = report.is_some_and(|report| !keeps_up(report, CATALOG, true));
        ReplicaState {
            replica_id: node.node as i32,
            replica_directory_id: node.disk.map_or(0, |disk| disk.to_u128()),
            // A follower may have responded later than the leader, and so report a higher index.
            log_end_offset: row_of(node.node).map_or(-1, |row| row.last_index.min(led.last_index) as i64 + 1),
            last_fetch_timestamp: last_fetch_ms,
            last_caught_up_timestamp: if is_behind { -1 } else { last_fetch_ms },
        }
    };
    let votes = |replica: &ReplicaState| led.voter_nodes.contains(&(replica.replica_id as u64));
    let (voters, observers) = view.status.nodes.iter().map(replica).partition(votes);
    Some(DescribeQuorumResponsePartition {
        leader_id: leader as i32,
        leader_epoch: led.term as i32,
        high_watermark: led.applied_index as i64 + 1,
        current_voters: voters,
        observers,
        ..Default::default()
    })
}

fn endpoint(node: &NodeStatus) -> Option<Node> {
    let (host, port) = split_address(&node.peer_address)?;
    let listener = Listener { name: "PEER".to_owned(), host: host.to_owned(), port };
    Some(Node { node_id: node.node as i32, listeners: vec![listener] })
}
