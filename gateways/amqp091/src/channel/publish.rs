//! `basic.publish` and `confirm.select`.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_client::{EncodedMessage, Message};
use phalanx_gateway::publish::Publication;
use tokio::time::Instant;

use super::{Channel, not_implemented, precondition_failed};
use crate::codec::Properties;
use crate::codec::method::ConfirmSelectOk;
use crate::codec::run::PublishView;
use crate::connection::{Charge, Connection};
use crate::error::ReplyError;
use crate::message::AmqpMessage;
use crate::publish::{ENTRY_BYTES, REPLY_TO, ReplyAddress, Target};
use crate::statistics::Event;

/// A message and where it goes.
pub(super) struct RoutedMessage {
    pub(super) message: Message,
    pub(super) targets: Vec<Target>,
    requester: Option<ReplyAddress>,
    is_mandatory: bool,
    pub(super) charge: Charge,
}

impl Channel {
    pub(super) fn select_confirms(&mut self, no_wait: bool) -> Result<(), ReplyError> {
        if self.transaction.is_some() {
            return Err(precondition_failed("cannot switch from tx to confirm mode"));
        }
        self.confirms.select();
        self.answer(no_wait, ConfirmSelectOk {});
        Ok(())
    }

    /// Publishes a message of any form.
    pub(super) async fn publish_decoded(
        &mut self,
        publish: PublishView<'_>,
        received_at: Instant,
        mut charge: Charge,
    ) -> Result<(), ReplyError> {
        if publish.immediate {
            return Err(not_implemented("immediate=true"));
        }
        let mut message = AmqpMessage {
            exchange: publish.exchange.to_owned(),
            routing_key: publish.routing_key.to_owned(),
            blind_keys: Vec::new(),
            properties: self
                .check_properties(Properties::decode(Bytes::copy_from_slice(publish.properties))?)?,
            body: Bytes::new(),
        };
        let session = &self.connection.session;
        let requester = ReplyAddress::parse(&message.routing_key).filter(|_| message.exchange.is_empty());
        let targets = if requester.is_some() {
            session.check_reply()?;
            Vec::new()
        } else {
            find_targets(&self.connection, &mut message, received_at).await?
        };
        let mut message = message.into_stored(session.features())?;
        if targets.iter().any(|target| target.frees_id) {
            // An ack that came before this message may free its id.
            self.flush_settles().await;
        }
        // Only now, so that no second copy is held while routing waits.
        message.body = Bytes::copy_from_slice(publish.body);
        self.count_published(1, publish.body.len(), targets.len());
        charge.add((targets.len() + message.headers.len()) * ENTRY_BYTES + publish.properties.len());
        let routed = RoutedMessage { message, targets, requester, is_mandatory: publish.mandatory, charge };
        match &mut self.transaction {
            Some(transaction) => transaction.add_publish(routed)?,
            None => self.send_to_queues(routed),
        }
        Ok(())
    }

    pub(super) fn send_to_queues(&mut self, routed: RoutedMessage) {
        let RoutedMessage { mut message, targets, requester, is_mandatory, charge } = routed;
        message.priority = Target::first_priority(&targets);
        let messages = Arc::from([EncodedMessage::from(&message)]);
        let publication = self.send_encoded(&messages, &targets, is_mandatory, charge);
        if let Some(address) = requester {
            let gateway = &self.connection.gateway;
            gateway.replies.send(&gateway.publisher, address, publication, messages[0].clone());
        }
    }

    /// The messages are confirmed when all their queues, and the caller, have dropped the publication.
    pub(super) fn send_encoded(
        &mut self,
        messages: &Arc<[EncodedMessage]>,
        targets: &[Target],
        is_mandatory: bool,
        charge: Charge,
    ) -> Arc<Publication> {
        let publication = self.confirms.add(messages, is_mandatory, charge);
        let Connection { gateway, sender, .. } = &*self.connection;
        Target::push_all(targets, (&gateway.publisher, sender), &publication, messages);
        publication
    }

    pub(super) fn count_published(&self, messages: usize, body_bytes: usize, copies: usize) {
        self.count(Event::Received, messages);
        self.count(Event::BodyByteReceived, body_bytes);
        self.count(Event::ReceivedConfirm, if self.confirms.is_selected() { messages } else { 0 });
        self.count(Event::Routed, copies);
    }

    /// Verifies `user_id`, and fills in the address for a direct reply.
    fn check_properties(&self, mut properties: Properties) -> Result<Properties, ReplyError> {
        let user = &self.connection.entry.user;
        if let Some(claimed) = properties.user_id.as_ref().filter(|claimed| *claimed != user) {
            let claimed = String::from_utf8_lossy(claimed);
            return Err(precondition_failed(format!(
                "user_id property set to '{claimed}' but authenticated user was '{user}'"
            )));
        }
        if properties.reply_to.as_deref() == Some(REPLY_TO.as_bytes()) {
            let Some((_, inbox)) = &self.reply_consumer else {
                return Err(precondition_failed("fast reply consumer does not exist"));
            };
            properties.reply_to = Some(inbox.address.to_string().into());
        }
        Ok(properties)
    }
}

/// Waits through an outage. Closing the connection would lose what it has published without confirms.
async fn find_targets(
    connection: &Arc<Connection>,
    message: &mut AmqpMessage,
    received_at: Instant,
) -> Result<Vec<Target>, ReplyError> {
    let mut outage = connection.gateway.publisher.outage();
    let mut blocked = None;
    loop {
        match Target::find_all(&connection.session, message, received_at).await {
            Err(error) if error.is_transient() && outage.wait().await => {
                blocked.get_or_insert_with(|| connection.block());
            }
            result => return result,
        }
    }
}
