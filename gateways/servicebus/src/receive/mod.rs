//! A link on which a client receives. Its credit becomes that of a consumer, so a message is locked only when
//! the client has asked for it. Locks outlive the link.

mod encoder;
mod outcomes;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use phalanx_amqp10_wire::SenderSettleMode;
use phalanx_client::limits::CONSUMER_WINDOW_MESSAGES_MAX;
use phalanx_client::{AccessAction, Error as ClientError, GroupMode};
use phalanx_gateway::deliver::{Feed, Flow, Stall, Tenure};
use phalanx_gateway_amqp10_kit::delivery::{self, Encoder as _, LinkFeed, consumer_name};

use crate::address::Address;
use crate::connection::Link;
use crate::entity::{self, Entity, EntityKind};
use crate::locks::LockOwner;
use crate::message::DeliveryForm;
use crate::{Condition, Error, Scope, objects};
use encoder::LinkEncoder;
use outcomes::LinkOutcomes;
use phalanx_levels::Feature;

/// Serves a link that asks for no session.
pub(crate) async fn serve(scope: &Scope, address: &Address, link: &mut Link) -> Result<(), Error> {
    let entity = source(scope, address).await?;
    refuse_sessions(&entity)?;
    if let Some(source) = &link.attach().source {
        // Ignoring either would take messages that the client means to leave.
        let has_filter = source.filter.iter().any(|(_, filter)| !filter.is_null());
        if has_filter || source.distribution_mode.as_deref() == Some("copy") {
            let reason =
                "Only JMS clients with a login filter or browse. Use the rules of a subscription, or peek.";
            return Err(Error::new(Condition::NotImplemented, reason));
        }
    }
    link.accept(link.reply());
    if entity.kind == EntityKind::TransferDeadLetterQueue {
        while link.next_events(&mut Vec::new()).await {
            link.finish_drain();
        }
        return Ok(());
    }
    deliver(scope, link, entity, LockOwner::random(&scope.client)).await
}

/// The entity at this address, if the caller can receive from it.
pub(crate) async fn source(scope: &Scope, address: &Address) -> Result<Arc<Entity>, Error> {
    let entity = entity::authorized(scope, address, AccessAction::Receive, "servicebus.Receive").await?;
    check_source(&entity)?;
    if entity.kind == EntityKind::DeadLetterQueue {
        return Box::pin(entity::with_dead_letter_queue(scope, entity)).await;
    }
    Ok(entity)
}

/// Serves an accepted link until it ends. In an entity with sessions, `owner` must hold one. Afterwards all
/// dispositions are carried out, and what the client has not got is released.
pub(crate) async fn deliver(
    scope: &Scope,
    link: &Link,
    entity: Arc<Entity>,
    mut owner: LockOwner,
) -> Result<(), Error> {
    let attach = link.attach();
    let name = attach.properties.get("com.microsoft:receiver-name").and_then(|name| name.as_str());
    let name = consumer_name(name.unwrap_or(&attach.name));
    let mut encoder = encoder_for(scope, link, &entity, owner).await?;
    let mut feed =
        open_feed(scope, &entity, &name, owner).await.map_err(|error| encoder.stream_error(error))?;
    let mut has_warned = false;
    loop {
        let _listed = scope.listed().map(|listed| {
            scope.state.clients.receive(&listed.guard, objects::stored(&entity), &name, owner.id())
        });
        let source = LinkFeed {
            feed: &feed,
            client: &scope.client,
            features: &scope.state.features,
            queue: &entity.name,
            leases: None,
            encoder: Box::new(encoder),
            delivered: &scope.state.metrics.delivered,
        };
        let result =
            Box::pin(delivery::deliver(link, source, &LinkOutcomes { scope, link, entity: &entity })).await;
        let Some(stall) = feed.stall().filter(|_| result.is_err() && !has_warned) else {
            close_feed(feed);
            return result;
        };
        // A lock token names its owner, so the link can go on as another consumer. A session has only one.
        let next_owner = LockOwner::random(&scope.client);
        if stall == Stall::Consumer
            && !entity.properties.requires_session
            && let Ok(next) = open_feed(scope, &entity, &name, next_owner).await
        {
            close_feed(std::mem::replace(&mut feed, next));
            owner = next_owner;
        } else {
            has_warned = true;
            tracing::warn!(entity = %entity.name, %stall, "a receiver gets no more until locks end");
        }
        encoder = encoder_for(scope, link, &entity, owner).await?;
    }
}

async fn encoder_for<'a>(
    scope: &'a Scope,
    link: &Link,
    entity: &Arc<Entity>,
    owner: LockOwner,
) -> Result<LinkEncoder<'a>, Error> {
    let has_text_tags = scope.connection.is_legacy_java_sdk.load(Ordering::Relaxed)
        && scope.state.features.has(Feature::TextTags);
    Ok(LinkEncoder {
        scope,
        entity: Arc::clone(entity),
        form: Box::pin(DeliveryForm::of(scope, entity)).await?,
        owner,
        locks: link.attach().snd_settle_mode != SenderSettleMode::Settled,
        has_text_tags,
    })
}

async fn open_feed(
    scope: &Scope,
    entity: &Entity,
    name: &str,
    owner: LockOwner,
) -> Result<Feed, ClientError> {
    let consumer = scope
        .client
        .consumer(&entity.name)
        .consumer_id(owner.id())
        .name(name.to_owned())
        .client_address(scope.listed().and_then(|listed| listed.address))
        .window(CONSUMER_WINDOW_MESSAGES_MAX)
        // The gateway holds no locked message, so only the credit of the link limits them.
        .window_bytes(u64::MAX)
        .group_mode(GroupMode::KeepLeases)
        .held_group(entity.properties.requires_session);
    let feed = Feed::open(consumer, Flow::Credit, Tenure::Deadline, &scope.state.memory).await?;
    Ok(feed.reporting_stalls(scope.own_client(), &entity.name, None))
}

/// Closes a feed. In an outage its releases must outlast the link, or messages that nobody has seen would
/// stay locked.
fn close_feed(feed: Feed) {
    tokio::spawn(async move { feed.flush().await });
}

/// Rejects an entity that requires sessions, for a receiver that names none.
pub(crate) fn refuse_sessions(entity: &Entity) -> Result<(), Error> {
    let address = &entity.address;
    if entity.properties.requires_session {
        // Programs look for these words, to try again with a session.
        let reason = format!(
            "It is not possible for an entity that requires sessions to create a non-sessionful message \
             receiver. Accept a session of '{address}'."
        );
        return Err(Error::not_allowed(reason));
    }
    Ok(())
}

pub(crate) fn check_source(entity: &Entity) -> Result<(), Error> {
    let name = &entity.address;
    if entity.kind == EntityKind::Topic {
        return Err(Error::not_allowed(format!(
            "'{name}' is a topic. Receive from one of its subscriptions."
        )));
    }
    if let Some(target) = &entity.properties.forward_to {
        return Err(Error::not_allowed(format!(
            "'{name}' has auto-forwarding enabled. Receive from '{target}'."
        )));
    }
    if entity.is_receive_disabled() {
        let reason = format!("The messaging entity '{name}' is disabled for receiving.");
        return Err(Error::new(Condition::EntityDisabled, reason));
    }
    Ok(())
}
