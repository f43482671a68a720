//! Finds the caller and the handler of a link.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Attach, Role, Value};
use phalanx_client::AccessAction;
use phalanx_gateway::metrics::GaugeGuard;

use super::requests::Node;
use super::{Router, requests};
use crate::address::{Address, path_of};
use crate::auth::Need;
use crate::connection::{Link, LinkHandle};
use crate::entity::{self, Right};
use crate::{Condition, Error, Scope, receive, send, sessions, transactions};

/// Links to `$cbs` and the coordinator that a connection can attach without a token.
pub(super) const ANONYMOUS_LINK_COUNT_MAX: usize = 16;
/// The real target of a sender that sends via another entity. Transactions here need no such detour.
const TRANSFER_DESTINATION: &str = "com.microsoft:transfer-destination-address";

pub(super) async fn serve(router: Arc<Router>, mut link: Link) {
    let _counted = GaugeGuard::new(&router.state.metrics.links);
    if let Err(error) = route(&router, &mut link).await {
        end(&router, &link, error);
    }
}

async fn route(router: &Router, link: &mut Link) -> Result<(), Error> {
    let handle = link.handle();
    let text = address_of(link.attach());
    let is_coordinator = link.attach().is_coordinator();
    // .NET declares a transaction before it puts a token. Each step needs the token of its own link.
    if is_coordinator || text.is_some_and(|text| path_of(text).eq_ignore_ascii_case("$cbs")) {
        let grants = &router.grants;
        let slot = router.cbs_slots.try_acquire();
        if slot.is_err() && !grants.has_any() {
            let reason = format!("Without a token, {ANONYMOUS_LINK_COUNT_MAX} links are the most.");
            return Err(Error::new(Condition::ResourceLimitExceeded, reason));
        }
        if is_coordinator {
            return Box::pin(transactions::serve(&grants.anonymous, link, &|caller| grants.proves(caller)))
                .await;
        }
        return requests::serve(router, &Node::Cbs, link).await;
    }
    let text = text.ok_or_else(|| Error::not_allowed("A link needs the address of an entity."))?;
    let via_destination = management_destination(link.attach());
    let text = via_destination.unwrap_or(text);
    let mut address = Address::parse(text).ok_or_else(|| Error::not_found(text))?;
    address.is_management |= via_destination.is_some();
    if address.is_management {
        router.grants.authorize(Some(&Need::new(&address, None)))?;
        return requests::serve(router, &Node::Management(address), link).await;
    }
    let is_sender = link.attach().role == Role::Sender;
    let need = Need::new(&address, Some(if is_sender { Right::Send } else { Right::Listen }));
    let scope = router.grants.authorize(Some(&need))?;
    let handler: BoxFuture<'_, _> = if is_sender {
        Box::pin(send::serve(&scope, &address, link))
    } else if sessions::is_asked_for(link.attach()) {
        Box::pin(sessions::serve(&scope, &address, link))
    } else {
        Box::pin(receive::serve(&scope, &address, link))
    };
    let lost = async {
        tokio::select! {
            biased;
            error = router.grants.lost(Some(&need), &scope.caller) => error,
            error = closed_to_new_roles(&scope, &address), if !is_sender => error,
        }
    };
    while_authorized(router, &handle, Box::pin(lost), handler).await
}

pub(super) fn address_of(attach: &Attach) -> Option<&str> {
    match attach.role {
        Role::Sender => {
            attach.properties.get(TRANSFER_DESTINATION).and_then(Value::as_str).or(attach.target_address())
        }
        Role::Receiver => attach.source_address(),
    }
}

/// Returns the destination of a link that carries management requests. To schedule via another entity, a
/// sender attaches both links to the `$management` of that one. Its requests are for the destination's
/// `$management`, and must not be stored as messages.
fn management_destination(attach: &Attach) -> Option<&str> {
    let destination = attach.properties.get(TRANSFER_DESTINATION)?.as_str()?;
    let node = match attach.role {
        Role::Sender => attach.target_address(),
        Role::Receiver => attach.source_address(),
    };
    Address::parse(node?)?.is_management.then_some(destination)
}

/// Resolves when a receiver has got other roles, and these may not receive. The node checks each send by the
/// newest roles, but a consumer only by those that it began with.
async fn closed_to_new_roles(scope: &Scope, address: &Address) -> Error {
    let callers = &scope.state.callers;
    callers.wait_for_denial_of(&scope.caller, || !scope.caller.have_roles_changed()).await;
    let source = match Box::pin(entity::resolve(scope, address)).await {
        Ok(source) => source,
        Err(error) => return error,
    };
    callers.wait_for_denial_of(&scope.caller, || scope.allows(AccessAction::Receive, &source.name)).await;
    Error::unauthorized(format!("Unauthorized access: the new token may not receive from '{address}'."))
}

/// Ends the link when its token or its right is `lost`. The handler still finishes: it may have locks to
/// release.
async fn while_authorized(
    router: &Router,
    link: &LinkHandle,
    lost: BoxFuture<'_, Error>,
    mut handler: BoxFuture<'_, Result<(), Error>>,
) -> Result<(), Error> {
    tokio::select! {
        biased;
        error = lost => end(router, link, error),
        outcome = &mut handler => return outcome,
    }
    handler.await
}

fn end(router: &Router, link: &LinkHandle, error: Error) {
    if !link.has_ended() {
        router.state.metrics.link_errors.with_label_values(&[crate::errors::symbol(error.condition)]).inc();
        link.end(error);
    }
}
