//! `UpdateSubscription` and `ModifyPushConfig`.

use phalanx_client::{AccessAction, StandaloneSubscription};
use phalanx_gateway::push::mask_url;
use tonic::Status;

use super::check::{MUTABLE, complete};
use super::settings::{self, acked_retention};
use super::{Subscription, check_access, forget, read};
use crate::api::push_config::AuthenticationMethod::OidcToken;
use crate::names::SubscriptionName;
use crate::resource::annotations::{self, PUSH_ID};
use crate::resource::mask::Mask;
use crate::resource::{retry_on_conflict, standalone, wrote_nothing};
use crate::topics::retention;
use crate::{Call, api, push};

pub(crate) async fn update_subscription(
    call: &Call,
    request: api::UpdateSubscriptionRequest,
) -> Result<api::Subscription, Status> {
    update(call, &request.subscription.unwrap_or_default(), &Mask::new(request.update_mask, MUTABLE)?).await
}

pub(crate) async fn modify_push_config(
    call: &Call,
    request: api::ModifyPushConfigRequest,
) -> Result<(), Status> {
    let api::ModifyPushConfigRequest { subscription: name, push_config } = request;
    let wanted = api::Subscription { name, push_config, ..api::Subscription::default() };
    update(call, &wanted, &Mask::of(&["push_config"])).await.map(drop)
}

async fn update(call: &Call, wanted: &api::Subscription, mask: &Mask) -> Result<api::Subscription, Status> {
    let name = SubscriptionName::parse(&wanted.name)?;
    check_access(call, AccessAction::Manage, &name)?;
    let changes_retention = mask.has("retain_acked_messages") || mask.has("message_retention_duration");
    retry_on_conflict(|| async {
        let row = read(&call.client(&name.project)?, &name).await?;
        let current = Subscription::new(&call.state, &name, &row)?;
        let mut merged = mask.merge(&current.resource, wanted)?;
        if let (Some(config), Some(stored)) = (&mut merged.push_config, &current.resource.push_config) {
            keep_secrets(config, stored);
        }
        complete(call, &name, &mut merged, mask).await?;
        let topic = standalone::topic(&call.state, &row).filter(|_| changes_retention);
        if let Some(topic) = &topic {
            retention::raise(call, topic, acked_retention(&merged)).await?;
        } else if acked_retention(&merged) > acked_retention(&current.resource) {
            return Err(Status::failed_precondition("A deleted topic cannot retain more messages."));
        }
        let written = if mask.has("push_config") {
            current.check_attached()?;
            write_with_push(call, &current, row, &mut merged, mask).await?
        } else {
            merged.state = push::state_of(&call.state, &current).await;
            write(call, &name, row, &merged, mask).await?
        };
        if let Some(topic) = written.and(topic) {
            retention::reconcile(call, &topic).await?;
        }
        Ok(written.map(|()| merged))
    })
    .await
}

/// A config that an observer has read has masks in place of the stored secrets.
fn keep_secrets(config: &mut api::PushConfig, stored: &api::PushConfig) {
    if config.push_endpoint == mask_url(&stored.push_endpoint) {
        config.push_endpoint.clone_from(&stored.push_endpoint);
    }
    if let Some(OidcToken(token)) = &mut config.authentication_method
        && let Some(OidcToken(stored)) = &stored.authentication_method
        && token.audience == mask_url(&stored.audience)
    {
        token.audience.clone_from(&stored.audience);
    }
}

async fn write_with_push(
    call: &Call,
    current: &Subscription,
    mut row: StandaloneSubscription,
    merged: &mut api::Subscription,
    mask: &Mask,
) -> Result<Option<()>, Status> {
    let push_id = push::register(call, &current.name, merged.push_config.get_or_insert_default()).await?;
    annotations::set_text(&mut row.subscription.annotations, PUSH_ID, &push_id);
    let written = write(call, &current.name, row, merged, mask).await;
    match &written {
        Ok(Some(())) => push::unregister(call, &current.name, &current.push_id).await,
        // Either registration may be in use now.
        Err(failure) if !wrote_nothing(failure) => {}
        Ok(None) | Err(_) => push::unregister(call, &current.name, &push_id).await,
    }
    written
}

async fn write(
    call: &Call,
    name: &SubscriptionName,
    mut row: StandaloneSubscription,
    merged: &api::Subscription,
    mask: &Mask,
) -> Result<Option<()>, Status> {
    let mut settings = row.subscription.settings();
    settings::apply(merged, mask, &mut settings)?;
    row.subscription.base.settings = settings.base;
    row.subscription.extra = settings.extra;
    settings::store(merged, &mut row.subscription.annotations)?;
    let written = standalone::write(&call.client(&name.project)?, &row).await;
    forget(call, name);
    written
}
