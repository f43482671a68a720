//! `Seek`: replaces the backlog of a subscription.

use std::time::SystemTime;

use phalanx_client::{AccessAction, Error, Peek, StandaloneSubscription};
use phalanx_levels::Feature;
use tonic::Status;

use super::{check_same_project, read};
use crate::api::seek_request::Target;
use crate::errors::OrStatus as _;
use crate::names::{SnapshotName, SubscriptionName};
use crate::resource::standalone::{self, NO_TOPIC};
use crate::subscriptions::{self, Subscription};
use crate::topics::{self, retention};
use crate::{Call, api};

pub(crate) async fn seek(call: &Call, request: api::SeekRequest) -> Result<api::SeekResponse, Status> {
    let name = SubscriptionName::parse(&request.subscription)?;
    let target =
        request.target.ok_or_else(|| Status::invalid_argument("Seek needs a time or a snapshot."))?;
    subscriptions::check_access(call, AccessAction::Manage, &name)?;
    let row = subscriptions::read(&call.client(&name.project)?, &name).await?;
    let subscription = Subscription::new(&call.state, &name, &row)?;
    subscription.check_attached()?;
    match target {
        Target::Snapshot(snapshot) => {
            to_snapshot(call, &subscription, &SnapshotName::parse(&snapshot)?).await?
        }
        Target::Time(time) => {
            let time = time.try_into().map_err(|_| Status::invalid_argument("time is out of range."))?;
            to_time(call, &subscription, &row, time).await?;
        }
    }
    Ok(api::SeekResponse {})
}

async fn to_snapshot(call: &Call, subscription: &Subscription, name: &SnapshotName) -> Result<(), Status> {
    check_same_project(name, &subscription.name)?;
    let client = call.client(&name.project)?;
    let snapshot = read(&client, name).await?;
    if snapshot.topic_uid != subscription.topic_uid {
        return Err(Status::invalid_argument("The snapshot and the subscription have different topics."));
    }
    let admin = client.admin();
    let holder = &snapshot.subscription.queue;
    let name = subscription.name.native();
    if call.state.features.has(Feature::Ends) {
        return repeat_if_lost(|| admin.restore_backlog_of(NO_TOPIC, &name, holder)).await;
    }
    let oldest_age = admin.queue_info(holder).await.or_status()?.oldest_age.unwrap_or_default();
    if subscriptions::settings::ttl(&subscription.resource).is_some_and(|ttl| ttl <= oldest_age) {
        return Err(Status::failed_precondition(
            "Messages of the snapshot would expire at once. Raise message_retention_duration first.",
        ));
    }
    repeat_if_lost(|| admin.seek_to_backlog_of(NO_TOPIC, &name, holder)).await
}

async fn to_time(
    call: &Call,
    subscription: &Subscription,
    row: &StandaloneSubscription,
    mut time: SystemTime,
) -> Result<(), Status> {
    let project = &subscription.name.project;
    let topic_retains = topic_retains(call, subscription, row).await?;
    let with_acked = topic_retains || subscription.resource.retain_acked_messages;
    let created = row.subscription.created;
    if with_acked && !topic_retains && time < created {
        // The log may reach further back for other subscriptions. This one has older messages only from a
        // snapshot, and keeps those.
        let first = Peek { max_messages: 1, ..Peek::default() };
        let page = call.own_client(project)?.admin().peek(&subscription.queue, first).await.or_status()?;
        time = time.max(page.messages.first().map_or(created, |oldest| oldest.enqueued.min(created)));
    }
    let admin = call.client(project)?.admin();
    repeat_if_lost(|| admin.seek_backlog_since(NO_TOPIC, &row.subscription.name, time, with_acked)).await
}

/// The native client does not repeat a seek whose response a stopping leader has lost. Google's clients do.
async fn repeat_if_lost<T, F>(seek: impl Fn() -> F) -> Result<(), Status>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut outcome = seek().await.map(drop);
    if outcome.as_ref().is_err_and(Error::is_outcome_unknown) {
        outcome = seek().await.map(drop);
    }
    outcome.or_status()
}

/// Whether the topic retains messages for all its subscriptions.
async fn topic_retains(
    call: &Call,
    subscription: &Subscription,
    row: &StandaloneSubscription,
) -> Result<bool, Status> {
    let known = subscription.resource.topic_message_retention_duration;
    let Some(name) = standalone::topic(&call.state, row) else { return Ok(known.is_some()) };
    let topic = topics::read(&call.own_client(&name.project)?, &name).await?;
    let current = retention::of_topic(&topic)?;
    if current != known {
        // An operator has changed it, or an update was cut short. What comes back must not expire at once.
        retention::reconcile(call, &name).await?;
    }
    Ok(current.is_some() || retention::is_unlimited(&topic))
}
