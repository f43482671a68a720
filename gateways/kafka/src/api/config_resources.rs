//! `ListConfigResources`, and the resource types whose configs clients cannot change.

use std::collections::BTreeSet;

use phalanx_client::AccessAction;

use super::group_configs::GROUP;
use crate::acl::operations::{ALTER_BROKER_CONFIGS, READ_BROKER_CONFIGS};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;

// Config resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;

pub(crate) async fn list(
    session: &Session,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let kinds =
        if request.resource_types.is_empty() { vec![TOPIC, BROKER, GROUP] } else { request.resource_types };
    match resources(session, kinds.into_iter().collect()).await {
        Ok(resources) => ListConfigResourcesResponse { config_resources: resources, ..Default::default() },
        Err(refusal) => ListConfigResourcesResponse { error_code: refusal.code, ..Default::default() },
    }
}

async fn resources(session: &Session, kinds: BTreeSet<i8>) -> Result<Vec<ConfigResource>, Refusal> {
    session.check_cluster_operation(&READ_BROKER_CONFIGS).await?;
    let gateway = &session.gateway;
    let may_see_group = |group: &String| session.check_group(AccessAction::Observe, group, None).is_ok();
    let mut resources = Vec::new();
    for kind in kinds {
        let names: Vec<String> = match kind {
            TOPIC => {
                let topics = gateway.topics.list().await?;
                topics.iter().filter(|topic| session.may_see(topic)).map(|topic| topic.name.clone()).collect()
            }
            BROKER => {
                let view = gateway.brokers.view(session.network).await;
                view.brokers.iter().map(|broker| broker.id.to_string()).collect()
            }
            GROUP => gateway.group_configs.groups().await?.into_iter().filter(may_see_group).collect(),
            BROKER_LOGGER | CLIENT_METRICS => Vec::new(),
            _ => return Err(ErrorCode::UnsupportedVersion.into()),
        };
        resources.extend(
            names.into_iter().map(|name| ConfigResource { resource_name: name, resource_type: kind }),
        );
    }
    Ok(resources)
}

pub(super) async fn check_reads_broker(session: &Session, name: &str) -> Result<(), Refusal> {
    session.check_cluster_operation(&READ_BROKER_CONFIGS).await?;
    check_is_own(session, name)
}

/// Handles a change of broker configs. Brokers have no dynamic configs, so only deletions succeed. Tools
/// clear replication throttles by deleting them.
pub(super) async fn alter_broker(session: &Session, name: &str, only_deletes: bool) -> Result<(), Refusal> {
    session.check_cluster_operation(&ALTER_BROKER_CONFIGS).await?;
    check_is_own(session, name)?;
    if only_deletes { Ok(()) } else { Err(decline(BROKER)) }
}

/// The error for a resource type whose configs cannot be used. Its message says what to use instead.
pub(super) fn decline(kind: i8) -> Refusal {
    let advice = match kind {
        BROKER => {
            "Phalanx has no dynamic settings or throttles of brokers: change [gateway.kafka] on each node"
        }
        BROKER_LOGGER => "Phalanx has none of Kafka's loggers: start the node with PHALANX_LOG",
        CLIENT_METRICS => {
            "Phalanx collects no metrics from clients: read their own, and each node's /metrics"
        }
        _ => "only topics, groups and brokers have settings",
    };
    Refusal::new(ErrorCode::InvalidRequest, advice)
}

/// Checks that `name` is this broker's id, since a broker knows only its own configs. An empty name stands
/// for the cluster-wide defaults.
fn check_is_own(session: &Session, name: &str) -> Result<(), Refusal> {
    let id = session.gateway.settings.broker_id;
    if name.is_empty() || name.parse() == Ok(id) {
        return Ok(());
    }
    Err(Refusal::new(ErrorCode::InvalidRequest, format!("this is broker {id}, not {name}")))
}
