//! Routes and stores an AMQP 1.0 transfer in the same way as a `basic.publish`.

use std::sync::Arc;

use phalanx_client::Message;
use phalanx_client::headers::amqp10::SUBJECT;
use phalanx_gateway::publish::UnroutedOrigin;
use phalanx_gateway_amqp10_kit::Error;
use phalanx_gateway_amqp10_kit::message::{jms, text_header};
use phalanx_gateway_amqp10_kit::rabbitmq::Address;
use phalanx_gateway_amqp10_kit::send::{PendingTransfer, encoded_bytes};
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::Amqp10Session;
use crate::codec::SHORT_STRING_BYTES_MAX;
use crate::message::amqp10;
use crate::objects::exchange_name;
use crate::publish::{ENTRY_BYTES, ReplyAddress, Target};

enum Receivers {
    Queues(Vec<Target>),
    Requester(ReplyAddress),
}

impl Amqp10Session {
    pub(super) async fn send_to_queues(
        &self,
        address: &Address,
        mut message: Message,
        mut transfer: PendingTransfer,
    ) {
        let publisher = &self.gateway.publisher;
        let mut outage = publisher.outage();
        let receivers = loop {
            match self.find_receivers(address, &mut message).await {
                Ok(receivers) => break receivers,
                Err(error) if error.is_transient() && outage.wait().await => {}
                Err(error) => return transfer.refuse(error),
            }
        };
        let targets = if let Receivers::Queues(targets) = &receivers { &targets[..] } else { &[] };
        transfer.reserve(encoded_bytes([&message]) + targets.len() * ENTRY_BYTES).await;
        let publication = transfer.into_routed_publication(self.session.unrouted(), || {
            let subject = text_header(&message, SUBJECT).unwrap_or_default();
            let (exchange, key) = exchange_and_key(address, subject).unwrap_or_default();
            UnroutedOrigin::new(exchange_name(exchange), key, &self.session.caller.description())
        });
        if let Receivers::Requester(requester) = receivers {
            return self.gateway.replies.send(publisher, requester, publication, (&message).into());
        }
        message.priority = Target::first_priority(targets);
        let is_general = matches!(address, Address::ForeignQueue(_) | Address::OlderQueue(_));
        let sender = if is_general { &self.general_sender } else { &self.sender };
        Target::push_all(targets, (publisher, sender), &publication, &[(&message).into()].into());
    }

    pub(super) async fn copies(
        &self,
        address: &Address,
        mut message: Message,
    ) -> Result<Vec<(Arc<str>, Message)>, Error> {
        let Receivers::Queues(targets) = self.find_receivers(address, &mut message).await? else {
            return Err(Error::not_allowed(
                "A direct reply is not stored, so it cannot be in a transaction.",
            ));
        };
        let mut copies = Vec::new();
        for target in targets {
            // The binding of a queue that is gone would fail the commit.
            if target.is_delay_queue() || self.session.queues().exists_cached(&target.queue).await? {
                copies.push((Arc::clone(&target.queue), target.copy_of(&message)));
            }
        }
        Ok(copies)
    }

    async fn find_receivers(&self, address: &Address, message: &mut Message) -> Result<Receivers, Error> {
        let (exchange, key) = exchange_and_key(address, text_header(message, SUBJECT).unwrap_or_default())?;
        let mut published = amqp10::as_published(message, exchange, key);
        let mut receivers = match ReplyAddress::parse(key).filter(|_| exchange.is_empty()) {
            Some(requester) => self.session.check_reply().map(|()| Receivers::Requester(requester))?,
            None => Receivers::Queues(Target::find_all(&self.session, &mut published, Instant::now()).await?),
        };
        if let (Address::OlderQueue(name), Receivers::Queues(targets)) = (address, &mut receivers) {
            let drops_head = self.session.queues().drops_head(name).await?;
            // RabbitMQ would not drop it for its `absolute-expiry-time`.
            let has_ttl = published.properties.expiration.is_some_and(|digits| &digits[..] != b"0");
            message.ttl = message.ttl.filter(|_| has_ttl);
            targets.retain(|target| *target.queue == **name);
            // Nor for a priority that it ignores. Selectors must still see that.
            if drops_head {
                if self.session.features().has(Feature::IgnoredPriorities) {
                    jms::ignore_priority(message);
                }
                message.priority = Target::first_priority(targets);
            }
            targets.iter_mut().for_each(|target| target.keep_options_of(message));
            return Ok(receivers);
        }
        let ttl = message.ttl;
        let delay = message.delay;
        let deliver_at = message.deliver_at;
        let group = message.group.clone();
        amqp10::mark_routed(message, published)?;
        if let (Address::ForeignQueue(name), Receivers::Queues(targets)) = (address, &mut receivers) {
            // RabbitMQ ignores these, but the queue is not one of its own.
            message.ttl = ttl;
            message.delay = delay;
            message.deliver_at = deliver_at;
            message.group = group;
            for target in targets.iter_mut().filter(|target| *target.queue == **name) {
                target.keep_options_of(message);
            }
        }
        Ok(receivers)
    }
}

pub(super) fn exchange_and_key<'a>(
    address: &'a Address,
    subject: &'a str,
) -> Result<(&'a str, &'a str), Error> {
    let (exchange, key) = match address {
        Address::Queue(name)
        | Address::ForeignQueue(name)
        | Address::OlderQueue(name)
        | Address::DeclaredQueue(name) => ("", name.as_str()),
        Address::Exchange { name, key } => (name.as_str(), key.as_str()),
        Address::ExchangeV1 { name, key } => (name.as_str(), key.as_deref().unwrap_or(subject)),
    };
    if exchange.len().max(key.len()) > SHORT_STRING_BYTES_MAX {
        return Err(Error::argument(format!("Names and keys have at most {SHORT_STRING_BYTES_MAX} bytes.")));
    }
    Ok((exchange, key))
}
