//! The classic group protocol: `JoinGroup`, `SyncGroup`, `Heartbeat` and `LeaveGroup`.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::AccessAction;
use phalanx_gateway::Reservation;
use tokio::time::{Instant, timeout};

use super::{code_of, subscriptions};
use crate::codec::messages::*;
use crate::codec::{ErrorCode, RequestHeader};
use crate::connection::Session;
use crate::coordinator::{Coordinator, Join, Joiner, MemberClaim};

/// How long a heartbeat waits for the catalog. After the timeout, the member keeps its current topics.
const LOOKUP_WAIT_MAX: Duration = Duration::from_millis(500);

/// Checks that the caller may be a member of this group, and returns the coordinator.
pub(super) async fn coordinator_for(session: &Session, group: &str) -> Result<Arc<Coordinator>, ErrorCode> {
    session.check_group(AccessAction::Receive, group, Some("kafka/group.read"))?;
    session.check_id_bytes(group.len(), ErrorCode::InvalidGroupId)?;
    if let Some(listing) = &session.listing {
        listing.note_group(group);
    }
    session.gateway.coordinator().await
}

/// Like [`coordinator_for`], but rejects the empty group id, which can have offsets but no members.
async fn coordinator_for_member(session: &Session, group: &str) -> Result<Arc<Coordinator>, ErrorCode> {
    if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { coordinator_for(session, group).await }
}

/// `JoinGroup`. The request's `memory` is released before waiting for the other members, which may need it to
/// join. The group accounts for what it keeps of the request.
pub(crate) async fn join(
    session: &Session,
    header: &RequestHeader,
    memory: Option<Arc<Reservation>>,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let group = request.group_id.clone();
    let member = request.member_id.clone();
    let joined = async {
        let coordinator = coordinator_for_member(session, &group).await?;
        // The reason is meant for the broker's log (KIP-800).
        tracing::debug!(group, member, reason = request.reason, "a member joins its group");
        let joiner = Joiner {
            client_id: header.client_id.clone(),
            client_host: session.client_host(),
            version: header.version,
        };
        let join = Join::new(request, &joiner, &session.gateway.settings)?;
        let mut topics = None;
        if let Some(names) = coordinator.topics_to_join(&join) {
            if !subscriptions::can_mix(session) {
                return Err(ErrorCode::InconsistentGroupProtocol);
            }
            topics = Some(subscriptions::look_up_visible(session, names).await?);
        }
        let held = coordinator.join(join, topics)?;
        drop(memory);
        session.while_member(&group, coordinator.when_stored(held)).await
    };
    let mut response = joined.await.unwrap_or_else(|error| JoinGroupResponse {
        error_code: error,
        member_id: member,
        ..Default::default()
    });
    // Only from version 7 on may the protocol be null.
    if header.version < 7 {
        response.protocol_name.get_or_insert_default();
    }
    response
}

pub(crate) async fn sync(
    session: &Session,
    memory: Option<Arc<Reservation>>,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let SyncGroupRequest {
        group_id: group,
        generation_id: generation,
        member_id: member,
        group_instance_id: instance,
        protocol_type,
        protocol_name: protocol,
        assignments,
    } = request;
    let synced = async {
        let coordinator = coordinator_for_member(session, &group).await?;
        let claim = MemberClaim { member: &member, instance: instance.as_deref(), generation };
        let held = coordinator.with_members(&group, |group| {
            group.sync(claim, [protocol_type, protocol], assignments, Instant::now())
        })?;
        drop(memory);
        session.while_member(&group, coordinator.when_stored(held)).await
    };
    synced.await.unwrap_or_else(|error| SyncGroupResponse { error_code: error, ..Default::default() })
}

pub(crate) async fn heartbeat(session: &Session, request: HeartbeatRequest) -> HeartbeatResponse {
    let HeartbeatRequest {
        group_id: group,
        generation_id: generation,
        member_id: member,
        group_instance_id: instance,
    } = request;
    let claim = MemberClaim { member: &member, instance: instance.as_deref(), generation };
    let heard = async {
        let coordinator = coordinator_for_member(session, &group).await?;
        let mut topics = None;
        if let Some(names) = coordinator.topics_to_watch(&group, &member) {
            topics = timeout(LOOKUP_WAIT_MAX, subscriptions::look_up_visible(session, names))
                .await
                .ok()
                .and_then(Result::ok);
        }
        coordinator.heartbeat(&group, claim, topics)
    };
    HeartbeatResponse { error_code: code_of(heard.await), ..Default::default() }
}

pub(crate) async fn leave(session: &Session, version: i16, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let LeaveGroupRequest { group_id: group, member_id: member, mut members } = request;
    if version < 3 {
        members.push(MemberIdentity { member_id: member, ..Default::default() });
    }
    let left = async {
        let coordinator = coordinator_for_member(session, &group).await?;
        let leave = |MemberIdentity { member_id: member, group_instance_id: instance, reason }| {
            tracing::debug!(group, member, instance, reason, "a member leaves its group");
            let left = coordinator
                .with_members(&group, |group| group.leave(&member, instance.as_deref(), Instant::now()));
            MemberResponse { member_id: member, group_instance_id: instance, error_code: code_of(left) }
        };
        let members: Vec<MemberResponse> = members.into_iter().map(leave).collect();
        coordinator.flush().await?;
        let error = members.first().filter(|_| version < 3).map_or(ErrorCode::None, |only| only.error_code);
        Ok(LeaveGroupResponse { error_code: error, members, ..Default::default() })
    };
    left.await.unwrap_or_else(|error| LeaveGroupResponse { error_code: error, ..Default::default() })
}
