//! Handles a run: the publishes and acks from one socket read. Publishes with the same exchange and routing
//! key share a route, and consecutive ones share a publication.

use std::sync::Arc;

use phalanx_client::EncodedMessage;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::settle::Disposition;
use super::{Channel, Published};
use crate::codec::method::{BasicAck, BasicPublish};
use crate::codec::run::{PublishView, RunItem};
use crate::connection::Charge;
use crate::error::ReplyError;
use crate::limits::COMMAND_OVERHEAD_BYTES;
use crate::message::encode::PlainPublish;
use crate::publish::{ENTRY_BYTES, REPLY_TO, Target};

/// Routes that a run remembers.
const ROUTES_MAX: usize = 32;

/// The exchange, the routing key and the priority.
type RouteKey<'a> = (&'a str, &'a str, u8);

/// What the publishes of one read share.
struct Run<'a> {
    received_at: Instant,
    charge: Charge,
    /// `None`: each message has its own route.
    routes: Vec<(RouteKey<'a>, Option<Arc<[Target]>>)>,
    group: Option<Group<'a>>,
}

/// Publishes that follow each other on one route.
struct Group<'a> {
    key: RouteKey<'a>,
    is_mandatory: bool,
    targets: Arc<[Target]>,
    messages: Vec<EncodedMessage>,
    body_bytes: usize,
}

impl Run<'_> {
    fn new(received_at: Instant, charge: Charge) -> Self {
        Self { received_at, charge, routes: Vec::new(), group: None }
    }
}

impl Channel {
    pub(super) async fn execute_run(
        &mut self,
        mut frames: &[u8],
        received_at: Instant,
        charge: Charge,
    ) -> Result<(), ReplyError> {
        let mut run = Run::new(received_at, charge);
        let mut result = Ok(());
        while result.is_ok() && !frames.is_empty() {
            let (_, item, rest) = RunItem::read(frames, usize::MAX).expect("the connection has read it");
            frames = rest;
            result = match item {
                RunItem::Publish(publish) => {
                    self.current_method = BasicPublish::ID;
                    self.add_publish(&mut run, publish).await
                }
                RunItem::Ack(ack) => {
                    self.current_method = BasicAck::ID;
                    self.settle(ack.delivery_tag, ack.multiple, Disposition::Ack)
                }
            };
        }
        // What came before an error is stored.
        self.send_group(&mut run);
        result
    }

    /// A publish that was put together from its frames is a run of its own.
    pub(super) async fn publish(&mut self, published: &Published, charge: Charge) -> Result<(), ReplyError> {
        let Published { method, properties, body, received_at } = published;
        let publish = PublishView {
            exchange: &method.exchange,
            routing_key: &method.routing_key,
            mandatory: method.mandatory,
            immediate: method.immediate,
            properties,
            body,
        };
        let mut run = Run::new(*received_at, charge);
        self.add_publish(&mut run, publish).await?;
        self.send_group(&mut run);
        Ok(())
    }

    async fn add_publish<'a>(
        &mut self,
        run: &mut Run<'a>,
        publish: PublishView<'a>,
    ) -> Result<(), ReplyError> {
        if let Some(plain) = self.read_plain(&publish) {
            let key = (publish.exchange, publish.routing_key, plain.properties.priority.unwrap_or(0));
            let is_mandatory = publish.mandatory;
            if !run.group.as_ref().is_some_and(|group| group.key == key && group.is_mandatory == is_mandatory)
            {
                self.send_group(run);
                let targets = self.route_in(run, key).await?;
                run.group = targets.map(|targets| Group {
                    key,
                    is_mandatory,
                    targets,
                    messages: Vec::new(),
                    body_bytes: 0,
                });
            }
            if let Some(group) = &mut run.group {
                group.messages.push(plain.encode(Target::first_priority(&group.targets)));
                group.body_bytes += publish.body.len();
                return Ok(());
            }
        }
        self.send_group(run);
        let charge =
            run.charge.split_off(publish.properties.len() + publish.body.len() + COMMAND_OVERHEAD_BYTES);
        Box::pin(self.publish_decoded(publish, run.received_at, charge)).await
    }

    /// `None` if the channel must change, refuse or keep the message.
    fn read_plain<'a>(&self, publish: &PublishView<'a>) -> Option<PlainPublish<'a>> {
        if self.transaction.is_some() || publish.immediate || publish.routing_key.starts_with(REPLY_TO) {
            return None;
        }
        PlainPublish::read(publish).filter(|PlainPublish { properties, .. }| {
            properties.user_id.is_none_or(|claimed| claimed == self.connection.entry.user.as_bytes())
                && properties.reply_to != Some(REPLY_TO.as_bytes())
                && (properties.message_id.is_none()
                    || self.connection.session.features().has(Feature::RabbitHeaders))
        })
    }

    async fn route_in<'a>(
        &mut self,
        run: &mut Run<'a>,
        key: RouteKey<'a>,
    ) -> Result<Option<Arc<[Target]>>, ReplyError> {
        if let Some((_, targets)) = run.routes.iter().find(|(known, _)| *known == key) {
            return Ok(targets.clone());
        }
        let targets = match Target::find_by_key(&self.connection.session, key, run.received_at).await {
            // The way of a single message waits for the cluster.
            Err(error) if error.is_transient() => None,
            result => result?.map(Arc::from),
        };
        if run.routes.len() < ROUTES_MAX {
            run.routes.push((key, targets.clone()));
        }
        Ok(targets)
    }

    fn send_group(&mut self, run: &mut Run<'_>) {
        let Some(Group { key: (exchange, ..), is_mandatory, targets, messages, body_bytes }) =
            run.group.take()
        else {
            return;
        };
        let copies = messages.len() * targets.len();
        self.connection.session.exchanges().count_traffic(exchange, messages.len(), copies);
        self.count_published(messages.len(), body_bytes, copies);
        let bytes: usize = messages.iter().map(EncodedMessage::size).sum();
        let charge =
            run.charge.split_off(bytes + (messages.len() + copies) * ENTRY_BYTES + COMMAND_OVERHEAD_BYTES);
        self.send_encoded(&messages.into(), &targets, is_mandatory, charge);
    }
}
