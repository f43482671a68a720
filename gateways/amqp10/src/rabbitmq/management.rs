//! The link pair to `/management`: two links of one name, for requests and for responses.

use parking_lot::Mutex;
use phalanx_amqp10_wire::{Attach, DeliveryState, Message, Role, SenderSettleMode, Value};
use phalanx_gateway_amqp10_kit::connection::{Incoming, Link, LinkEvent, LinkHandle};
use phalanx_gateway_amqp10_kit::rabbitmq::Session;
use phalanx_gateway_amqp10_kit::send::refuse;

use super::token;
use crate::{Condition, Error, Scope};

const ADDRESS: &str = "/management";
/// Requests that a link may send ahead. They are carried out in order.
const CREDIT: u32 = 64;
const REQUEST_BYTES_MAX: u64 = 128 * 1024;
const REQUEST_VALUE_COUNT_MAX: usize = 4096;

/// The response links, with their names.
pub(super) type ResponseLinks = Mutex<Vec<(String, LinkHandle)>>;

pub(crate) fn is_addressed(attach: &Attach) -> bool {
    let address = if attach.role == Role::Sender { attach.target_address() } else { attach.source_address() };
    address == Some(ADDRESS) && attach.properties.get("paired").and_then(Value::as_bool) == Some(true)
}

pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let session = super::session(scope).await?;
    let response_links = &scope.connection.rabbitmq.response_links;
    let mut reply = link.reply();
    reply.properties.push(Value::symbol("paired"), true);
    if link.attach().role == Role::Receiver {
        reply.snd_settle_mode = SenderSettleMode::Settled;
        response_links.lock().push((link.attach().name.clone(), link.handle()));
        link.accept(reply);
        while link.next_events(&mut Vec::new()).await {
            link.finish_drain();
        }
        response_links.lock().retain(|(_, link)| !link.has_ended());
        return Ok(());
    }
    reply.max_message_size = Some(REQUEST_BYTES_MAX);
    link.accept(reply);
    link.add_credit(CREDIT);
    let mut events = Vec::new();
    while link.next_events(&mut events).await {
        for event in std::mem::take(&mut events) {
            let LinkEvent::Transfer(request) = event else { continue };
            link.ready_for_response().await;
            let response_link = partner_of(link, response_links);
            match answer(scope, &*session, &request, response_link).await {
                Ok(()) => link.settle(request.delivery, DeliveryState::Accepted),
                Err(error) => refuse(link, &request, error),
            }
            link.add_credit(1);
        }
    }
    Ok(())
}

/// Clients give all their pairs one name, so the session decides between several.
fn partner_of(link: &Link, response_links: &ResponseLinks) -> Option<LinkHandle> {
    let links = response_links.lock();
    let named = links.iter().filter(|(name, _)| *name == link.attach().name).map(|(_, other)| other);
    named.max_by_key(|other| other.channel() == link.channel()).cloned()
}

async fn answer(
    scope: &Scope,
    session: &dyn Session,
    request: &Incoming,
    link: Option<LinkHandle>,
) -> Result<(), Error> {
    let link =
        link.ok_or_else(|| Error::not_allowed("Attach a receiver with the name of this link first."))?;
    if matches!(request.state, Some(DeliveryState::Transactional { .. })) {
        return Err(Error::not_allowed("A request to /management cannot be in a transaction."));
    }
    let message = Message::decode_at_most(&request.payload, REQUEST_VALUE_COUNT_MAX)?;
    let response = if token::is_renewal(&message) {
        Box::pin(token::respond(scope, message)).await
    } else {
        session.manage(message).await
    };
    let tag = request.delivery.id.to_be_bytes().to_vec();
    if link.transfer_or_wait(tag.into(), response.to_bytes()).is_err() {
        link.end(Error::new(Condition::ResourceLimitExceeded, "The link cannot take a response."));
    }
    Ok(())
}
