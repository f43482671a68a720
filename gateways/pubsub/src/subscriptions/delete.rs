//! `DeleteSubscription` and `DetachSubscription`.

use phalanx_client::{AccessAction, StandaloneSubscription};
use phalanx_gateway::Resource;
use tonic::Status;

use super::{check_access, forget, read};
use crate::names::SubscriptionName;
use crate::resource::annotations::{self, Annotated as _, PUSH_ID};
use crate::resource::standalone::{self, NO_TOPIC};
use crate::resource::{retry_on_conflict, unless_missing};
use crate::topics::retention;
use crate::{Call, api, filter, push};

pub(crate) async fn delete_subscription(
    call: &Call,
    request: api::DeleteSubscriptionRequest,
) -> Result<(), Status> {
    let name = SubscriptionName::parse(&request.subscription)?;
    let client = call.client(&name.project)?;
    let row = read(&client, &name).await?;
    let admin = client.admin().only_uid(row.subscription.uid);
    let deleted = admin.delete_subscription(NO_TOPIC, &row.subscription.name).await;
    forget(call, &name);
    unless_missing(deleted)?.ok_or_else(|| name.not_found())?;
    release(call, &name, &row).await;
    Ok(())
}

/// This is how the owner of a topic gets rid of a subscriber, so it takes no right to the subscription.
/// But it purges the backlog, which a denial of `manage` there forbids.
pub(crate) async fn detach_subscription(
    call: &Call,
    request: api::DetachSubscriptionRequest,
) -> Result<api::DetachSubscriptionResponse, Status> {
    let name = SubscriptionName::parse(&request.subscription)?;
    let client = call.own_client(&name.project)?;
    let detached = retry_on_conflict(|| async {
        let row = standalone::read(&client, &name.native()).await?;
        if !row.as_ref().is_some_and(|row| call.allows(AccessAction::Manage, owner(row))) {
            // Strangers learn neither whether it exists, nor its topic.
            check_access(call, AccessAction::Observe, &name)?;
        }
        let row = row.ok_or_else(|| name.not_found())?;
        call.require(AccessAction::Manage, owner(&row))?;
        let own = Resource::Name { namespace: &row.subscription.namespace, name: &row.subscription.queue };
        if call.state.callers.denies(&call.caller, AccessAction::Manage, own) {
            check_access(call, AccessAction::Manage, &name)?;
        }
        let mut changed = row.clone();
        filter::NOTHING.clone_into(&mut changed.subscription.base.settings.filter);
        changed.subscription.annotations.remove(PUSH_ID);
        Ok(standalone::write(&client, &changed).await?.map(|()| row))
    })
    .await;
    forget(call, &name);
    let row = detached?;
    // After a crash before this, no client can pull the backlog, and it expires with its retention.
    unless_missing(client.admin().only_uid(row.subscription.uid).purge_queue(&row.subscription.queue).await)?;
    release(call, &name, &row).await;
    Ok(api::DetachSubscriptionResponse {})
}

/// Whose managers may detach it: its topic's, or its own once that is deleted.
fn owner(row: &StandaloneSubscription) -> Resource<'_> {
    match &row.topic {
        Some(topic) => Resource::Name { namespace: &topic.namespace, name: &topic.name },
        None => Resource::Name { namespace: &row.subscription.namespace, name: &row.subscription.queue },
    }
}

/// Gives up what was kept elsewhere for a subscription. A failure does not undo the call.
async fn release(call: &Call, name: &SubscriptionName, row: &StandaloneSubscription) {
    let annotations = &row.subscription.annotations;
    push::unregister(call, name, &annotations::text(annotations, PUSH_ID)).await;
    if api::Subscription::load(annotations).is_ok_and(|stored| stored.retain_acked_messages)
        && let Some(topic) = standalone::topic(&call.state, row)
    {
        retention::release(call, &topic).await;
    }
}
