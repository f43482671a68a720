//! `phalanx.v1.Holds`: locks one ordering group for one consumer, like a session lock of Service Bus, and
//! reads the state that is stored with groups.

mod hold;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_proto::v1::holds_server::Holds;
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::reply::HeldGroup;
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, AdminCall, RequestTarget};
use super::messages::limits::{GROUPS_PAGE_DEFAULT, GROUPS_PAGE_MAX};
use super::messages::receive::wait_times;
use super::messages::{pull_waiting, queue_target};
use super::queues::peek::queue_gone;
use super::retry::time_left;
use crate::auth::authorize::{self, Rule};
use crate::convert;
use crate::net::forward::CallKind;
use crate::routing::catalog_reader::{check_supported, linearize};
use crate::routing::router::LocalQueue;

#[tonic::async_trait]
impl Holds for AdminApi {
    async fn hold_group(
        &self,
        request: Request<v1::HoldGroupRequest>,
    ) -> Result<Response<v1::HoldGroupResponse>, Status> {
        let rule = &authorize::HOLD_GROUP;
        let mut call = self.admit(request, rule, |asked| target(&asked.namespace, &asked.queue))?;
        check_supported(call.state, Feature::Holds, "holding a group")?;
        let command = hold::acquire_command(&call.request)?;
        let (wait_until, deadline) = wait_times(&call.caller, call.request.wait_ms)?;
        call.deadline = deadline;
        let queue = &call.request.queue;
        let serve = |local| hold::acquire(call.state, local, &command, wait_until, deadline);
        let answer = call.at_known_queue(queue, CallKind::Write, serve);
        let target = queue_target(&call.namespace, queue);
        call.state.respond_while_allowed((&call.caller, rule), &target, answer).await
    }

    async fn renew_hold(&self, request: Request<v1::HoldRequest>) -> Result<Response<v1::GroupHold>, Status> {
        let (call, consumer) = admit_holder(self, request, &authorize::RENEW_HOLD)?;
        let allowance = call.state.access.allowance(&call.caller.principal);
        let serve = |local| hold::renew(local, consumer, &allowance, call.deadline);
        call.at_known_queue(&call.request.queue, CallKind::IdempotentWrite, serve).await
    }

    async fn get_hold(&self, request: Request<v1::HoldRequest>) -> Result<Response<v1::GroupHold>, Status> {
        let (call, consumer) = admit_holder(self, request, &authorize::GET_HOLD)?;
        let serve = |local| hold::read(local, consumer, call.deadline);
        call.at_known_queue(&call.request.queue, CallKind::Read, serve).await
    }

    async fn release_hold(
        &self,
        request: Request<v1::HoldRequest>,
    ) -> Result<Response<v1::ReleaseHoldResponse>, Status> {
        let (call, consumer) = admit_holder(self, request, &authorize::RELEASE_HOLD)?;
        let allowance = call.state.access.allowance(&call.caller.principal);
        let serve = |local| hold::release(local, consumer, &allowance, call.deadline);
        call.at_known_queue(&call.request.queue, CallKind::IdempotentWrite, serve).await
    }

    async fn get_group_state(
        &self,
        request: Request<v1::GetGroupStateRequest>,
    ) -> Result<Response<v1::GroupState>, Status> {
        let call =
            self.admit(request, &authorize::GET_GROUP_STATE, |asked| target(&asked.namespace, &asked.queue))?;
        check_supported(call.state, Feature::Holds, "reading a group's state")?;
        let serve = async |local: LocalQueue| {
            linearize(&local.replica, time_left(call.deadline)).await?;
            local.check_not_moved()?;
            let found =
                local.replica.group.read(|machine| machine.group_state(local.uid, &call.request.group));
            let (state, holder) = found.ok_or_else(|| not_here(&local))?;
            Ok(v1::GroupState {
                state,
                holder: holder.map_or(Bytes::new(), |holder| convert::id_bytes(holder.consumer)),
            })
        };
        call.at_known_queue(&call.request.queue, CallKind::Read, serve).await
    }

    async fn list_group_keys(
        &self,
        request: Request<v1::ListGroupKeysRequest>,
    ) -> Result<Response<v1::ListGroupKeysResponse>, Status> {
        let call =
            self.admit(request, &authorize::LIST_GROUP_KEYS, |asked| target(&asked.namespace, &asked.queue))?;
        check_supported(call.state, Feature::Holds, "listing the keys of groups")?;
        let v1::ListGroupKeysRequest { page_size, page_token, state_updated_after_ms, .. } = &call.request;
        let size = if *page_size == 0 { GROUPS_PAGE_DEFAULT } else { GROUPS_PAGE_MAX.min(*page_size) };
        let serve = async |local: LocalQueue| {
            linearize(&local.replica, time_left(call.deadline)).await?;
            local.check_not_moved()?;
            if page_token.is_empty() && state_updated_after_ms.is_none() {
                pull_waiting(&local, call.deadline).await?;
            }
            let page =
                local.replica.group.read(|machine| machine.group_keys(local.uid, page_token, size as usize));
            let page = page.ok_or_else(|| not_here(&local))?;
            let wanted = page.keys.into_iter().filter(|group| {
                state_updated_after_ms.is_none_or(|after_ms| group.state_updated_ms > after_ms)
            });
            Ok(v1::ListGroupKeysResponse {
                keys: wanted.map(|group| group.key).collect(),
                next_page_token: page.next.unwrap_or_default(),
            })
        };
        call.at_known_queue(&call.request.queue, CallKind::Read, serve).await
    }
}

fn target<'a>(namespace: &'a str, name: &'a str) -> RequestTarget<'a> {
    RequestTarget::Queue { namespace, name, field: "queue" }
}

fn admit_holder<'a>(
    api: &'a AdminApi,
    request: Request<v1::HoldRequest>,
    rule: &'static Rule,
) -> Result<(AdminCall<'a, v1::HoldRequest>, Id128), Status> {
    let call = api.admit(request, rule, |asked| target(&asked.namespace, &asked.queue))?;
    check_supported(call.state, Feature::Holds, "holding a group")?;
    let consumer = convert::id("consumer_id", &call.request.consumer_id)?;
    Ok((call, consumer))
}

/// The error for a queue that was moved or deleted after its name was looked up.
fn not_here(local: &LocalQueue) -> Status {
    local.check_not_moved().err().unwrap_or_else(queue_gone)
}

fn hold_to_proto(local: &LocalQueue, held: HeldGroup) -> v1::GroupHold {
    let (now_ms, wall) = local.replica.clock.now();
    v1::GroupHold {
        group: held.group,
        deadline_ms: wall.wall_ms(held.deadline_ms),
        lease_left_ms: held.deadline_ms.saturating_sub(now_ms),
        state: held.state,
    }
}
