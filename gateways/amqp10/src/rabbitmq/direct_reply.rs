//! The receiver of direct reply-to. It has an address, but no queue, and gets each reply at most once.

use bytes::Bytes;
use futures::StreamExt as _;
use phalanx_amqp10_wire::{Attach, Map, SenderSettleMode};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::delivery::check_refusal;
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::rabbitmq::{Replies, encode_segment};

use crate::{Error, Scope};

const CAPABILITY: &str = "rabbitmq:volatile-queue";

/// A receiver that wants to settle or to filter gets an ordinary temporary queue.
pub(crate) fn is_requested(scope: &Scope, attach: &Attach) -> bool {
    let Some(source) = &attach.source else { return false };
    scope.state.rabbitmq.as_ref().is_some_and(|broker| broker.offers_direct_reply_to())
        && attach.snd_settle_mode == SenderSettleMode::Settled
        && source.dynamic
        && source.filter.is_empty()
        && source.capabilities.iter().any(|capability| *capability == CAPABILITY)
}

pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let session = super::session(scope).await?;
    let Replies { queue, mut messages } = session.attach_requester().await?;
    let mut reply = link.reply();
    if let Some(source) = &mut reply.source {
        source.address = Some(format!("/queues/{}", encode_segment(&queue)));
        source.dynamic_node_properties = Map::new();
    }
    link.accept(reply);
    let mut events = Vec::new();
    loop {
        let next_reply = async {
            link.writable().await;
            messages.next().await
        };
        tokio::select! {
            biased;
            Some(message) = next_reply, if link.credit() > 0 && !link.has_ended() => {
                let mut shown = jms::restore(&message);
                shown.header.get_or_insert_default().first_acquirer = true;
                session.convert(&queue, &message, &mut shown);
                link.transfer_or_wait(Bytes::new(), shown.to_bytes()).or_else(check_refusal)?;
                scope.state.metrics.delivered.inc();
            }
            is_open = link.next_events(&mut events) => {
                if !is_open {
                    return Ok(());
                }
                link.finish_drain();
            }
        }
        events.clear();
    }
}
