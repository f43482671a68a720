//! `phalanx.v1.Queues`: administration of queues.
//!
//! The catalog's leader makes changes to the catalog, and responds once the queue's shard has applied them.
//! Reads are linearizable.

mod by_sequence;
mod consumers;
mod end_leases;
mod groups;
mod info;
mod pages;
pub mod peek;
mod peek_by_id;
pub mod policies;
mod purge;
pub mod schedules;
pub mod selection;
pub mod selection_job;

use phalanx_proto::v1;
use phalanx_proto::v1::queues_server::Queues;
use phalanx_state_machine::command::{
    CommandKind, CreateQueue, DeletePolicy, DropSchedule, PauseSchedule, QueueKind, UpdateQueue,
};
use phalanx_state_machine::reply::Reply;
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, ExpectedQueue, RequestTarget, queue};
use super::page::{cut_page, page_size};
use super::retry::time_left;
use crate::auth::{authorize, guards};
use crate::net::forward::CallKind;
use crate::routing::catalog_reader;
use crate::{convert, status};

#[tonic::async_trait]
impl Queues for AdminApi {
    async fn create_queue(
        &self,
        request: Request<v1::CreateQueueRequest>,
    ) -> Result<Response<v1::Queue>, Status> {
        let call =
            self.admit(request, &authorize::CREATE_QUEUE, |asked| queue(&asked.namespace, &asked.name))?;
        if call.request.redeclared_uid != 0 {
            return call.redeclare().await;
        }
        convert::new_queue_name("name", &call.request.name)?;
        let settings = convert::settings_from_proto(call.request.settings.clone());
        call.admit_settings(&settings)?;
        if !call.request.owner.is_empty() {
            catalog_reader::check_option_level(call.state, "owner")?;
        }
        let create = CreateQueue {
            namespace: call.namespace.clone(),
            name: call.request.name.clone(),
            settings,
            colocate_with: call.request.colocate_with.clone(),
            owner: call.request.owner.clone(),
            ..CreateQueue::default()
        };
        let create = convert::create_command(
            create,
            call.request.annotations.clone(),
            call.request.declaration.as_ref(),
        )?;
        call.change_catalog(create, convert::queue_to_proto).await
    }

    async fn update_queue(
        &self,
        mut request: Request<v1::UpdateQueueRequest>,
    ) -> Result<Response<v1::Queue>, Status> {
        request.get_mut().known = Some(self.known_settings(request.get_ref().known, request.metadata()));
        let call =
            self.admit(request, &authorize::UPDATE_QUEUE, |asked| queue(&asked.namespace, &asked.name))?;
        let settings = convert::settings_from_proto(call.request.settings.clone());
        let mut chosen = settings.clone();
        // The caller only sends back what it has read, and may lack the right to send to a gateway's queue.
        if catalog_reader::has_added_target(
            call.state,
            &call.namespace,
            &call.request.name,
            &chosen.dead_letter,
        ) {
            chosen.dead_letter.clear();
        }
        call.admit_settings(&chosen)?;
        let update = UpdateQueue {
            namespace: call.namespace.clone(),
            name: call.request.name.clone(),
            settings,
            if_version: call.request.if_version,
            uid: call.request.uid,
            ..UpdateQueue::default()
        };
        call.update(update, call.request.annotations.as_ref(), call.request.known, convert::queue_to_proto)
            .await
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let call =
            self.admit(request, &authorize::DELETE_QUEUE, |asked| queue(&asked.namespace, &asked.name))?;
        if call.request.if_empty || call.request.if_unused {
            return call.delete_if().await;
        }
        call.delete(QueueKind::Queue, &call.request.name, call.request.uid).await
    }

    async fn purge_queue(
        &self,
        request: Request<v1::PurgeQueueRequest>,
    ) -> Result<Response<v1::PurgeQueueResponse>, Status> {
        let call =
            self.admit(request, &authorize::PURGE_QUEUE, |asked| queue(&asked.namespace, &asked.name))?;
        purge::run(&call).await
    }

    async fn delete_messages(
        &self,
        request: Request<v1::DeleteMessagesRequest>,
    ) -> Result<Response<v1::DeleteMessagesResponse>, Status> {
        let call =
            self.admit(request, &authorize::DELETE_MESSAGES, |asked| queue(&asked.namespace, &asked.name))?;
        by_sequence::delete(&call).await
    }

    async fn redrive(
        &self,
        request: Request<v1::RedriveRequest>,
    ) -> Result<Response<v1::RedriveResponse>, Status> {
        let call = self.admit(request, &authorize::REDRIVE, |asked| queue(&asked.namespace, &asked.name))?;
        by_sequence::redrive(&call).await
    }

    async fn sift(&self, request: Request<v1::SiftRequest>) -> Result<Response<v1::SiftResponse>, Status> {
        let call = self.admit(request, &authorize::SIFT, |asked| queue(&asked.namespace, &asked.name))?;
        if call.caller.is_guarded {
            guards::check_not_internal(&call.request.target)?;
        }
        if call.request.selection.as_ref().is_some_and(selection::needs_take_level) {
            catalog_reader::check_take_level(call.state, "a selection by state or by a part of the body")?;
        }
        let expected = ExpectedQueue::Uid(call.request.uid);
        call.at_queue(&call.request.name, expected, CallKind::Write, async |replica, entry| {
            catalog_reader::linearize(&replica, time_left(call.deadline)).await?;
            call.run_page(&replica, &entry).await
        })
        .await
    }

    async fn put_schedule(
        &self,
        request: Request<v1::PutScheduleRequest>,
    ) -> Result<Response<v1::PutScheduleResponse>, Status> {
        let call =
            self.admit(request, &authorize::PUT_SCHEDULE, |asked| queue(&asked.namespace, &asked.queue))?;
        let level = catalog_reader::known_level(call.state).unwrap_or(0);
        let put = |uid| schedules::put_command(&call.request, uid, level);
        call.change_queue(&call.request.queue, ExpectedQueue::Any, put, expect_done).await
    }

    async fn pause_schedule(
        &self,
        request: Request<v1::PauseScheduleRequest>,
    ) -> Result<Response<v1::PauseScheduleResponse>, Status> {
        let call =
            self.admit(request, &authorize::PAUSE_SCHEDULE, |asked| queue(&asked.namespace, &asked.queue))?;
        let pause = |uid| {
            let name = call.request.name.clone();
            let paused = call.request.paused;
            Ok(CommandKind::PauseSchedule(PauseSchedule { uid, name, paused }))
        };
        call.change_queue(&call.request.queue, ExpectedQueue::Any, pause, expect_done).await
    }

    async fn delete_schedule(
        &self,
        request: Request<v1::DeleteScheduleRequest>,
    ) -> Result<Response<v1::DeleteScheduleResponse>, Status> {
        let call =
            self.admit(request, &authorize::DELETE_SCHEDULE, |asked| queue(&asked.namespace, &asked.queue))?;
        let drop = |uid| Ok(CommandKind::DropSchedule(DropSchedule { uid, name: call.request.name.clone() }));
        call.change_queue(&call.request.queue, ExpectedQueue::Any, drop, expect_done).await
    }

    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let call = self.admit(request, &authorize::LIST_SCHEDULES, |asked| RequestTarget::Queue {
            namespace: &asked.namespace,
            name: &asked.queue,
            field: "queue",
        })?;
        call.read_queue(&call.request.queue, ExpectedQueue::Any, async |replica, entry| {
            let rows = replica.group.read(|machine| machine.schedules(entry.uid));
            schedules::schedules_to_proto(rows.ok_or_else(peek::queue_gone)?)
        })
        .await
        .or_else(|error| match status::has_reason(&error, status::Reason::QueuePartitioned) {
            true => Ok(Response::new(v1::ListSchedulesResponse::default())),
            false => Err(error),
        })
    }

    async fn put_policy(
        &self,
        mut request: Request<v1::PutPolicyRequest>,
    ) -> Result<Response<v1::PutPolicyResponse>, Status> {
        request.get_mut().known = Some(self.known_settings(request.get_ref().known, request.metadata()));
        let call =
            self.admit(request, &authorize::PUT_POLICY, |asked| RequestTarget::Namespace(&asked.namespace))?;
        let policy = policies::policy_from_proto(&call.namespace, call.request.policy.clone());
        call.admit_settings(&policy.settings)?;
        policies::change(&call, &policy.name.clone(), CommandKind::PutPolicy(policy), call.request.known)
            .await
    }

    async fn delete_policy(
        &self,
        request: Request<v1::DeletePolicyRequest>,
    ) -> Result<Response<v1::DeletePolicyResponse>, Status> {
        let call = self
            .admit(request, &authorize::DELETE_POLICY, |asked| RequestTarget::Namespace(&asked.namespace))?;
        let namespace = call.namespace.clone();
        let name = call.request.name.clone();
        let delete = CommandKind::DeletePolicy(DeletePolicy { namespace, name });
        policies::change(&call, &call.request.name, delete, None).await
    }

    async fn list_policies(
        &self,
        request: Request<v1::ListPoliciesRequest>,
    ) -> Result<Response<v1::ListPoliciesResponse>, Status> {
        let call = self
            .admit(request, &authorize::LIST_POLICIES, |asked| RequestTarget::Namespace(&asked.namespace))?;
        call.read_catalog(|replica| Ok(policies::list(&replica, &call.namespace))).await
    }

    async fn lookup(
        &self,
        request: Request<v1::LookupRequest>,
    ) -> Result<Response<v1::LookupResponse>, Status> {
        let call = self.admit(request, &authorize::LOOKUP, |asked| queue(&asked.namespace, &asked.name))?;
        call.read_catalog(|replica| {
            let namespace = &call.namespace;
            let name = &call.request.name;
            let found = replica.group.read(|machine| {
                let catalog = machine.catalog_state()?;
                let entry = catalog.lookup(namespace, name)?;
                // Clients check the kind before a deletion, and `queue delete` discards whatever is draining.
                let kind =
                    if entry.is_draining() { QueueKind::Queue } else { entry.kind() }.noun().to_owned();
                Some(v1::LookupResponse {
                    uid: entry.uid,
                    version: entry.version,
                    kind,
                    feature_level: catalog.level(),
                    parts: if entry.is_partitioned() { entry.settings.parts } else { 0 },
                    declaration: Some(convert::declaration_to_proto(entry)),
                })
            });
            found.ok_or_else(|| status::queue_not_found(namespace, name))
        })
        .await
    }

    async fn get_queue(
        &self,
        request: Request<v1::GetQueueRequest>,
    ) -> Result<Response<v1::QueueInfo>, Status> {
        let call =
            self.admit(request, &authorize::GET_QUEUE, |asked| queue(&asked.namespace, &asked.name))?;
        let mut response = info::get(&call).await?;
        let annotations = response.get_mut().queue.as_mut().and_then(|queue| queue.annotations.as_mut());
        call.mask(&call.namespace, &call.request.name, annotations);
        Ok(response)
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let call =
            self.admit(request, &authorize::LIST_QUEUES, |asked| RequestTarget::Namespace(&asked.namespace))?;
        let size = page_size(call.request.page_size);
        call.read_catalog(|replica| {
            let of = (QueueKind::Queue, &*call.namespace);
            let from = (&*call.request.page_token, size + 1);
            let is_visible = |name: &str| call.is_visible(name);
            let queues =
                catalog_reader::list_visible(&replica, of, from, convert::queue_to_proto, is_visible);
            let (queues, next_page_token) = cut_page(queues, size, |queue| &queue.name);
            Ok(v1::ListQueuesResponse { queues, next_page_token })
        })
        .await
    }

    async fn peek(&self, request: Request<v1::PeekRequest>) -> Result<Response<v1::PeekResponse>, Status> {
        let call = self.admit(request, &authorize::PEEK, |asked| queue(&asked.namespace, &asked.name))?;
        pages::peek(&call).await
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let call =
            self.admit(request, &authorize::LIST_GROUPS, |asked| queue(&asked.namespace, &asked.name))?;
        pages::list_groups(&call).await
    }
}

/// Converts the reply to a command that has no result into an empty response.
fn expect_done<A: Default>(reply: Reply) -> Result<A, Reply> {
    match reply {
        Reply::Done => Ok(A::default()),
        other => Err(other),
    }
}
