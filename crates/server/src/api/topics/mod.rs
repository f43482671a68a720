//! `phalanx.v1.Topics`: administration of topics and their subscriptions.
//!
//! In the catalog, both are queues of other kinds. A subscription's row has the name `topic/subscription`.

pub mod bindings;
mod seek;
mod standalone;

use phalanx_proto::v1;
use phalanx_proto::v1::topics_server::Topics;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{CommandKind, CreateQueue, Mark, QueueKind, UpdateQueue};
use phalanx_state_machine::reply::Reply;
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, ExpectedQueue, RequestTarget, refuse_masks, subscription, topic, unmask};
use super::page::{cut_page, page_size};
use super::queues::peek;
use crate::auth::authorize;
use crate::convert::topics::{self, full_name, subscription_settings_from_proto, topic_settings_from_proto};
use crate::replica::Replica;
use crate::routing::catalog_reader;
use crate::{convert, status};

/// The kind of queue that a call about a topic is for.
const TOPIC: ExpectedQueue = ExpectedQueue::Kind(QueueKind::Topic);
/// The kind of queue that a call about a subscription is for.
const SUBSCRIPTION: ExpectedQueue = ExpectedQueue::Kind(QueueKind::Subscription);

#[tonic::async_trait]
impl Topics for AdminApi {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::Topic>, Status> {
        let call =
            self.admit(request, &authorize::CREATE_TOPIC, |asked| topic(&asked.namespace, &asked.name))?;
        convert::new_queue_name("name", &call.request.name)?;
        let create = CreateQueue {
            namespace: call.namespace.clone(),
            name: call.request.name.clone(),
            settings: topic_settings_from_proto(call.request.settings.clone().unwrap_or_default()),
            kind: QueueKind::Topic.into(),
            colocate_with: call.request.colocate_with.clone(),
            ..CreateQueue::default()
        };
        call.admit_settings(&create.settings)?;
        let create = convert::create_command(
            create,
            call.request.annotations.clone(),
            call.request.declaration.as_ref(),
        )?;
        call.change_catalog(create, topics::topic_to_proto).await
    }

    async fn update_topic(
        &self,
        mut request: Request<v1::UpdateTopicRequest>,
    ) -> Result<Response<v1::Topic>, Status> {
        request.get_mut().known = Some(self.known_settings(request.get_ref().known, request.metadata()));
        let call =
            self.admit(request, &authorize::UPDATE_TOPIC, |asked| topic(&asked.namespace, &asked.name))?;
        let update = UpdateQueue {
            namespace: call.namespace.clone(),
            name: call.request.name.clone(),
            settings: topic_settings_from_proto(call.request.settings.clone().unwrap_or_default()),
            if_version: call.request.if_version,
            uid: call.request.uid,
            kind: QueueKind::Topic.into(),
            ..UpdateQueue::default()
        };
        call.admit_settings(&update.settings)?;
        call.update(update, call.request.annotations.as_ref(), call.request.known, topics::topic_to_proto)
            .await
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let call =
            self.admit(request, &authorize::DELETE_TOPIC, |asked| topic(&asked.namespace, &asked.name))?;
        call.delete(QueueKind::Topic, &call.request.name, call.request.uid).await
    }

    async fn get_topic(
        &self,
        request: Request<v1::GetTopicRequest>,
    ) -> Result<Response<v1::TopicInfo>, Status> {
        let call =
            self.admit(request, &authorize::GET_TOPIC, |asked| topic(&asked.namespace, &asked.name))?;
        call.read_queue(&call.request.name, TOPIC, async |replica, entry| {
            let info = replica.group.read(|machine| machine.queue_info(entry.uid));
            let info = info.ok_or_else(peek::queue_gone)?;
            Ok(topics::topic_info_to_proto(&entry, &info, replica.clock.now_ms(), call.state.node()))
        })
        .await
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let call =
            self.admit(request, &authorize::LIST_TOPICS, |asked| RequestTarget::Namespace(&asked.namespace))?;
        let size = page_size(call.request.page_size);
        call.read_catalog(|replica| {
            let of = (QueueKind::Topic, &*call.namespace);
            let from = (&*call.request.page_token, size + 1);
            let is_visible = |name: &str| call.is_visible(name);
            let topics = catalog_reader::list_visible(&replica, of, from, topics::topic_to_proto, is_visible);
            let (topics, next_page_token) = cut_page(topics, size, |topic| &topic.name);
            Ok(v1::ListTopicsResponse { topics, next_page_token })
        })
        .await
    }

    async fn create_subscription(
        &self,
        request: Request<v1::CreateSubscriptionRequest>,
    ) -> Result<Response<v1::Subscription>, Status> {
        let call = self.admit(request, &authorize::CREATE_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        let asked = &call.request;
        let settings = subscription_settings_from_proto(asked.settings.clone().unwrap_or_default());
        call.admit_settings(&settings)?;
        refuse_masks(asked.annotations.as_ref())?;
        let source = standalone::admit_source(&call)?;
        let start = match &asked.start {
            Some(start) => Some(seek::position(&call, "start", start, "").await?),
            None => None,
        };
        let create = CreateQueue {
            namespace: call.namespace.clone(),
            name: full_name(&asked.topic, &asked.name)?,
            settings,
            kind: QueueKind::Subscription.into(),
            topic: source.name.clone(),
            topic_namespace: source.namespace.clone(),
            pattern: asked.pattern.clone(),
            filter: asked.filter.clone(),
            start,
            ..CreateQueue::default()
        };
        let create = convert::create_command(create, asked.annotations.clone(), asked.declaration.as_ref())?;
        let answer = call.change_catalog(create, topics::subscription_to_proto).await;
        let namespace = if source.namespace.is_empty() { &call.namespace } else { &source.namespace };
        answer.map_err(|error| as_missing_topic(error, namespace, &source.name))
    }

    async fn update_subscription(
        &self,
        mut request: Request<v1::UpdateSubscriptionRequest>,
    ) -> Result<Response<v1::Subscription>, Status> {
        request.get_mut().known = Some(self.known_settings(request.get_ref().known, request.metadata()));
        let mut call = self.admit(request, &authorize::UPDATE_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        let asked = &call.request;
        let settings = subscription_settings_from_proto(asked.settings.clone().unwrap_or_default());
        call.admit_settings(&settings)?;
        let mut update = UpdateQueue {
            namespace: call.namespace.clone(),
            name: full_name(&asked.topic, &asked.name)?,
            settings,
            if_version: asked.if_version,
            uid: asked.uid,
            pattern: asked.pattern.clone(),
            filter: asked.filter.clone(),
            kind: QueueKind::Subscription.into(),
        };
        if asked.topic.is_empty() {
            standalone::admit_conditions(&call, &mut update).await?;
        }
        // Unmask in the request itself, because an older leader would store a mask that is forwarded to it.
        unmask(call.state, (&update.namespace, &update.name), call.request.annotations.as_mut()).await?;
        let asked = &call.request;
        call.update(update, asked.annotations.as_ref(), asked.known, topics::subscription_to_proto).await
    }

    async fn delete_subscription(
        &self,
        request: Request<v1::DeleteSubscriptionRequest>,
    ) -> Result<Response<v1::DeleteSubscriptionResponse>, Status> {
        let call = self.admit(request, &authorize::DELETE_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        let name = full_name(&call.request.topic, &call.request.name)?;
        call.delete(QueueKind::Subscription, &name, call.request.uid).await
    }

    async fn get_subscription(
        &self,
        request: Request<v1::GetSubscriptionRequest>,
    ) -> Result<Response<v1::Subscription>, Status> {
        let call = self.admit(request, &authorize::GET_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        let name = full_name(&call.request.topic, &call.request.name)?;
        let read = call.read_catalog(|replica| {
            let found = replica.group.read(|machine| {
                let entry = machine.catalog_state()?.lookup(&call.namespace, &name)?;
                let is_there = entry.kind() == QueueKind::Subscription && !entry.is_deleted();
                is_there.then(|| topics::subscription_to_proto(entry))
            });
            found.ok_or_else(|| status::queue_not_found(&call.namespace, &name))
        });
        let mut response = read.await?;
        call.mask(&call.namespace, &name, response.get_mut().annotations.as_mut());
        Ok(response)
    }

    async fn list_subscriptions(
        &self,
        request: Request<v1::ListSubscriptionsRequest>,
    ) -> Result<Response<v1::ListSubscriptionsResponse>, Status> {
        let call = if request.get_ref().topic.is_empty() {
            self.admit(request, &authorize::LIST_STANDALONE, |asked| {
                RequestTarget::Namespace(&asked.namespace)
            })?
        } else {
            self.admit(request, &authorize::LIST_SUBSCRIPTIONS, |asked| {
                topic(&asked.namespace, &asked.topic)
            })?
        };
        let v1::ListSubscriptionsRequest { topic, page_size, page_token, .. } = &call.request;
        let read = call.read_catalog(|replica| {
            if topic.is_empty() {
                return Ok(standalone::of_namespace(&call, &replica));
            }
            if call.request.standalone {
                return standalone::of_topic(&call, &replica);
            }
            let of = (QueueKind::Subscription, call.namespace.as_str(), topic.as_str());
            let (rows, next_page_token) = children(&replica, of, page_token, *page_size)?;
            let subscriptions = rows.iter().map(topics::subscription_to_proto).collect();
            Ok(v1::ListSubscriptionsResponse { subscriptions, next_page_token })
        });
        let mut response = read.await?;
        for one in &mut response.get_mut().subscriptions {
            call.mask(&one.namespace, &one.queue, one.annotations.as_mut());
        }
        Ok(response)
    }

    async fn seek_subscription(
        &self,
        request: Request<v1::SeekSubscriptionRequest>,
    ) -> Result<Response<v1::SeekSubscriptionResponse>, Status> {
        let call = self.admit(request, &authorize::SEEK_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        seek::seek(&call).await
    }

    async fn mark_subscription(
        &self,
        request: Request<v1::MarkSubscriptionRequest>,
    ) -> Result<Response<v1::MarkSubscriptionResponse>, Status> {
        let call = self.admit(request, &authorize::MARK_SUBSCRIPTION, |asked| {
            subscription(&asked.namespace, &asked.topic, &asked.name)
        })?;
        let asked = &call.request;
        let name = full_name(&asked.topic, &asked.name)?;
        convert::queue_name("mark", &asked.mark)?;
        let mark = |uid| Ok(CommandKind::Mark(Mark { uid, name: asked.mark.clone(), remove: asked.remove }));
        call.change_queue(&name, SUBSCRIPTION, mark, |reply| match reply {
            Reply::Position { sequence } => Ok(v1::MarkSubscriptionResponse { sequence }),
            other => Err(other),
        })
        .await
    }

    async fn read_log(
        &self,
        request: Request<v1::ReadLogRequest>,
    ) -> Result<Response<v1::ReadLogResponse>, Status> {
        let call = self.admit(request, &authorize::READ_LOG, |asked| topic(&asked.namespace, &asked.name))?;
        call.read_queue(&call.request.name, TOPIC, async |replica, entry| {
            peek::read_log(&replica, entry.uid, &call.request).await
        })
        .await
    }
}

/// Reports a missing queue as a missing topic.
pub(super) fn as_missing_topic(error: Status, namespace: &str, topic: &str) -> Status {
    if status::has_reason(&error, status::Reason::QueueNotFound) {
        status::topic_not_found(namespace, topic)
    } else {
        error
    }
}

/// A page of the subscriptions or bindings of a topic, and the token of the next page.
pub(super) fn children(
    replica: &Replica,
    (kind, namespace, topic): (QueueKind, &str, &str),
    after: &str,
    size: u32,
) -> Result<(Vec<QueueEntry>, String), Status> {
    let size = page_size(size);
    let found = replica.group.read(|machine| {
        let catalog = machine.catalog_state()?;
        let topic = catalog.lookup(namespace, topic).filter(|entry| entry.kind() == QueueKind::Topic)?;
        let all = catalog.subscriptions(topic).filter(|entry| entry.kind() == kind && !entry.is_draining());
        let all = all.filter(|entry| !entry.is_standalone() && entry.name.as_str() > after);
        Some(all.take(size + 1).cloned().collect::<Vec<_>>())
    });
    let rows = found.ok_or_else(|| status::topic_not_found(namespace, topic))?;
    Ok(cut_page(rows, size, |row| &row.name))
}
