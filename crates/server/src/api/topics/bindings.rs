//! `phalanx.v1.Bindings`: administration of bindings.
//!
//! In the catalog, a binding is a queue of another kind, with the name `topic/binding`.

use phalanx_proto::v1;
use phalanx_proto::v1::bindings_server::Bindings;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{CreateQueue, QueueKind, UpdateQueue};
use tonic::{Request, Response, Status};

use super::{as_missing_topic, children};
use crate::api::admin_call::{AdminApi, ExpectedQueue, topic};
use crate::api::queues::peek;
use crate::auth::authorize;
use crate::convert;
use crate::convert::topics::{
    TARGET_DELETED, binding_info_to_proto, binding_to_proto, full_name, position_from_proto,
};
use crate::routing::node_state::NodeState;
use crate::routing::router;

#[tonic::async_trait]
impl Bindings for AdminApi {
    async fn create_binding(
        &self,
        request: Request<v1::CreateBindingRequest>,
    ) -> Result<Response<v1::Binding>, Status> {
        let call =
            self.admit(request, &authorize::CREATE_BINDING, |asked| topic(&asked.namespace, &asked.topic))?;
        let asked = &call.request;
        call.check_subscribing_not_denied(&asked.topic)?;
        call.admit_send_to(&asked.target)?;
        convert::queue_name("target", &asked.target)?;
        let name = full_name(&asked.topic, &asked.name)?;
        if !call.caller.is_forwarded {
            // A missing target is reported here, under its own name.
            router::find_queue_at_leader(call.state, &call.namespace, &asked.target).await?;
        }
        let create = CreateQueue {
            namespace: call.namespace.clone(),
            name,
            kind: QueueKind::Binding.into(),
            topic: asked.topic.clone(),
            pattern: asked.pattern.clone(),
            filter: asked.filter.clone(),
            start: asked.start.clone().map(|start| position_from_proto("start", Some(start))).transpose()?,
            target: asked.target.clone(),
            ..CreateQueue::default()
        };
        let create = convert::create_command(create, asked.annotations.clone(), None)?;
        let answer = call.change_catalog(create, binding_to_proto).await;
        answer.map_err(|error| as_missing_topic(error, &call.namespace, &asked.topic))
    }

    async fn update_binding(
        &self,
        request: Request<v1::UpdateBindingRequest>,
    ) -> Result<Response<v1::Binding>, Status> {
        let call =
            self.admit(request, &authorize::UPDATE_BINDING, |asked| topic(&asked.namespace, &asked.topic))?;
        let asked = &call.request;
        let name = full_name(&asked.topic, &asked.name)?;
        if !call.caller.is_forwarded {
            // Other conditions let other messages through, so the right to send to the target is checked
            // again.
            let binding = router::find_queue_at_leader(call.state, &call.namespace, &name).await?;
            call.admit_send_to(&binding.target)?;
        }
        let update = UpdateQueue {
            namespace: call.namespace.clone(),
            name,
            if_version: asked.if_version,
            uid: asked.uid,
            pattern: asked.pattern.clone(),
            filter: asked.filter.clone(),
            kind: QueueKind::Binding.into(),
            ..UpdateQueue::default()
        };
        let update = convert::update_command(update, asked.annotations.clone());
        call.change_catalog(update, binding_to_proto).await
    }

    async fn delete_binding(
        &self,
        request: Request<v1::DeleteBindingRequest>,
    ) -> Result<Response<v1::DeleteBindingResponse>, Status> {
        let call =
            self.admit(request, &authorize::DELETE_BINDING, |asked| topic(&asked.namespace, &asked.topic))?;
        let name = full_name(&call.request.topic, &call.request.name)?;
        call.delete(QueueKind::Binding, &name, call.request.uid).await
    }

    async fn get_binding(
        &self,
        request: Request<v1::GetBindingRequest>,
    ) -> Result<Response<v1::BindingInfo>, Status> {
        let call =
            self.admit(request, &authorize::GET_BINDING, |asked| topic(&asked.namespace, &asked.topic))?;
        let name = full_name(&call.request.topic, &call.request.name)?;
        call.read_queue(&name, ExpectedQueue::Kind(QueueKind::Binding), async |replica, entry| {
            let info = replica.group.read(|machine| machine.queue_info(entry.uid));
            let info = info.ok_or_else(peek::queue_gone)?;
            let binding = binding_with_state(call.state, &entry);
            Ok(binding_info_to_proto(binding, &info, replica.clock.now_ms()))
        })
        .await
    }

    async fn list_bindings(
        &self,
        request: Request<v1::ListBindingsRequest>,
    ) -> Result<Response<v1::ListBindingsResponse>, Status> {
        let call =
            self.admit(request, &authorize::LIST_BINDINGS, |asked| topic(&asked.namespace, &asked.topic))?;
        let v1::ListBindingsRequest { topic, page_size, page_token, .. } = &call.request;
        call.read_catalog(|replica| {
            let of = (QueueKind::Binding, call.namespace.as_str(), topic.as_str());
            let (rows, next_page_token) = children(&replica, of, page_token, *page_size)?;
            let bindings = rows.iter().map(|entry| binding_with_state(call.state, entry)).collect();
            Ok(v1::ListBindingsResponse { bindings, next_page_token })
        })
        .await
    }
}

/// The binding as clients read it: its state also says whether the target was deleted.
fn binding_with_state(state: &NodeState, entry: &QueueEntry) -> v1::Binding {
    let mut binding = binding_to_proto(entry);
    if (entry.state() == QueueState::Live || entry.is_arriving()) && is_target_deleted(state, entry) {
        TARGET_DELETED.clone_into(&mut binding.state);
    }
    binding
}

/// Whether a binding's target was deleted, according to this node's copy of the catalog.
fn is_target_deleted(state: &NodeState, binding: &QueueEntry) -> bool {
    let target = binding.source.as_ref().map_or(0, |source| source.target);
    state
        .catalog()
        .group
        .read(|machine| machine.catalog_state().is_some_and(|catalog| catalog.is_deleted(target)))
}
