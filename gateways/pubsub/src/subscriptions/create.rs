//! `CreateSubscription`.

use phalanx_client::{AccessAction, Annotations, Client, SubscriptionStart};
use tonic::{Code, Status};

use super::check::{MUTABLE, complete};
use super::{Subscription, check_access, forget, settings};
use crate::declarations;
use crate::errors::OrStatus as _;
use crate::names::{self, SubscriptionName, TopicName};
use crate::resource::annotations::{self, PUSH_ID};
use crate::resource::mask::Mask;
use crate::resource::{self, standalone, wrote_nothing};
use crate::topics::{self, retention};
use crate::{Call, api, filter, push};

pub(crate) async fn create_subscription(
    call: &Call,
    mut request: api::Subscription,
) -> Result<api::Subscription, Status> {
    let topic = TopicName::parse(&request.topic)?;
    let name = if request.name.is_empty() {
        SubscriptionName::new(
            &topic.project,
            &format!("subscription-{}", call.state.callers.own().random_id()),
        )
    } else {
        SubscriptionName::parse(&request.name)?
    };
    check_access(call, AccessAction::Manage, &name)?;
    topics::check_may_subscribe(call, &topic)?;
    let filter = filter::translate(&request.filter, &topic.project)?;
    complete(call, &name, &mut request, &Mask::of(MUTABLE)).await?;
    let client = call.client(&name.project)?;
    // Many programs create their subscription at each start. That must write nothing.
    if standalone::read(&client, &name.native()).await?.is_some() {
        return Err(name_is_taken(&client, &name).await);
    }
    let push_id = push::register(call, &name, request.push_config.get_or_insert_default()).await?;
    let retains_acked = request.retain_acked_messages;
    let created = insert(call, &name, &topic, request, filter, &push_id).await;
    forget(call, &name);
    if created.as_ref().is_err_and(wrote_nothing) {
        push::unregister(call, &name, &push_id).await;
        if retains_acked {
            retention::release(call, &topic).await;
        }
    }
    let created = created?;
    confirm_retention(call, &topic, &created).await?;
    Ok(created)
}

async fn insert(
    call: &Call,
    name: &SubscriptionName,
    topic: &TopicName,
    mut resource: api::Subscription,
    filter: String,
    push_id: &str,
) -> Result<api::Subscription, Status> {
    let client = call.client(&name.project)?;
    resource.topic_message_retention_duration =
        retention::raise(call, topic, settings::acked_retention(&resource)).await?;

    let settings = settings::new(&resource, filter)?;
    let native = name.native();
    let mut annotations = Annotations::new();
    standalone::mark_new(&client, &native, &name.id, &mut annotations);
    annotations::set_text(&mut annotations, PUSH_ID, push_id);
    settings::store(&resource, &mut annotations)?;

    let source = phalanx_client::TopicName::new(call.namespace(&topic.project)?, &topic.id);
    let admin = client.admin().declaring(declarations::subscription());
    let creation = admin.create_standalone_subscription(
        &native,
        &source,
        settings,
        SubscriptionStart::Latest,
        annotations,
    );
    match creation.await.or_status() {
        Err(status) if status.code() == Code::AlreadyExists => Err(name_is_taken(&client, name).await),
        row => Ok(Subscription::new(&call.state, name, &row?)?.resource),
    }
}

/// Follows the write of a subscription: while that was under way, another gateway may have changed the
/// topic's retention without seeing it.
async fn confirm_retention(
    call: &Call,
    topic: &TopicName,
    written: &api::Subscription,
) -> Result<(), Status> {
    match retention::raise(call, topic, settings::acked_retention(written)).await {
        Ok(of_topic) if of_topic == written.topic_message_retention_duration => Ok(()),
        _ => retention::reconcile(call, topic).await,
    }
}

/// A program publishes as soon as it hears `ALREADY_EXISTS`. Another one may still be creating the
/// subscription, so this waits until the shard has it.
async fn name_is_taken(client: &Client, name: &SubscriptionName) -> Status {
    match resource::unless_missing(client.admin().queue_info(&names::queue_of(&name.native())).await) {
        Ok(Some(_)) => names::already_exists(&name.id),
        Ok(None) => Status::unavailable(format!("{name} is being deleted. Try again.")),
        Err(status) => status,
    }
}
