//! Subscriptions. Each is the standalone subscription that has its id as the name, whoever has created it.

mod check;
mod create;
mod delete;
mod list;
pub(crate) mod object;
pub(crate) mod settings;
mod update;

use std::sync::Arc;

pub(crate) use create::create_subscription;
pub(crate) use delete::{delete_subscription, detach_subscription};
pub(crate) use list::{get_subscription, list_subscriptions, list_topic_subscriptions};
use phalanx_client::{AccessAction, Client, StandaloneSubscription};
use tonic::Status;
pub(crate) use update::{modify_push_config, update_subscription};

use crate::lookups::REFRESH_WAIT;
use crate::names::{SubscriptionName, queue_of};
use crate::resource::annotations::{self, PUSH_ID};
use crate::resource::{self, standalone};
use crate::{Call, State, api};

/// What a subscriber needs to know of a subscription.
pub(crate) struct Subscription {
    pub(crate) name: SubscriptionName,
    pub(crate) namespace: String,
    /// The queue name under which consumers attach.
    pub(crate) queue: String,
    pub(crate) uid: u64,
    /// The uid of the topic, even if that has been deleted.
    pub(crate) topic_uid: u64,
    pub(crate) push_id: String,
    /// The API resource, with its defaults filled in.
    pub(crate) resource: api::Subscription,
}

impl Subscription {
    pub(crate) fn new(
        state: &State,
        name: &SubscriptionName,
        row: &StandaloneSubscription,
    ) -> Result<Self, Status> {
        let resource = api::Subscription {
            name: name.to_string(),
            topic: standalone::topic_path(state, row),
            ..settings::load(state, &row.subscription)?
        };
        Ok(Self {
            name: name.clone(),
            namespace: row.subscription.namespace.clone(),
            queue: row.subscription.queue.clone(),
            uid: row.subscription.uid,
            topic_uid: row.topic_uid,
            push_id: annotations::text(&row.subscription.annotations, PUSH_ID),
            resource,
        })
    }

    pub(crate) fn check_attached(&self) -> Result<(), Status> {
        if self.resource.detached {
            return Err(Status::failed_precondition(format!("{} is detached from its topic.", self.name)));
        }
        Ok(())
    }
}

/// The subscription as it was a moment ago. A caller without permissions does not learn whether it exists.
pub(crate) async fn lookup(call: &Call, name: &SubscriptionName) -> Result<Arc<Subscription>, Status> {
    check_access(call, AccessAction::Observe, name)?;
    find(&call.state, name).await
}

pub(crate) async fn lookup_fresh(call: &Call, name: &SubscriptionName) -> Result<Arc<Subscription>, Status> {
    check_access(call, AccessAction::Observe, name)?;
    find_fresh(&call.state, name).await
}

/// Finds a subscription like [`lookup`], for the gateway's own work.
pub(crate) async fn find(state: &State, name: &SubscriptionName) -> Result<Arc<Subscription>, Status> {
    state.lookups.subscriptions.get_or_stale(name, REFRESH_WAIT, || load(state, name)).await
}

pub(crate) async fn find_fresh(state: &State, name: &SubscriptionName) -> Result<Arc<Subscription>, Status> {
    state.lookups.subscriptions.get_fresh(name, || load(state, name)).await
}

pub(crate) fn forget(call: &Call, name: &SubscriptionName) {
    call.state.lookups.subscriptions.forget(name);
}

pub(crate) async fn read(client: &Client, name: &SubscriptionName) -> Result<StandaloneSubscription, Status> {
    standalone::read(client, &name.native()).await?.ok_or_else(|| name.not_found())
}

pub(crate) fn check_access(call: &Call, action: AccessAction, name: &SubscriptionName) -> Result<(), Status> {
    resource::check_access(call, action, &name.project, &queue_of(&name.native()))
}

async fn load(state: &State, name: &SubscriptionName) -> Result<Arc<Subscription>, Status> {
    let client = state.callers.own().in_namespace(state.settings.namespace(&name.project)?);
    Subscription::new(state, name, &read(&client, name).await?).map(Arc::new)
}
