//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::Amqp10Gateway;

/// A queue that a link has created.
pub(crate) fn queue() -> Declaration {
    Amqp10Gateway::declaration("queue", &[Trait::ParksRejected])
}

/// The topic that sorts dead letters. No topic string names it, so it need not wait for publishers.
pub(crate) fn dead_letter_topic() -> Declaration {
    Amqp10Gateway::declaration("dead-letter topic", &[Trait::ComesInBulk])
}

/// A subscription or queue that passes the dead letters of that topic on, in the order in which they came.
pub(crate) fn dead_letter_route() -> Declaration {
    Amqp10Gateway::declaration("dead-letter route", &[Trait::IgnoresPriority, Trait::AwaitsTarget])
}

pub(crate) fn temporary_queue() -> Declaration {
    Amqp10Gateway::declaration("temporary queue", &[Trait::ParksRejected])
}

pub(crate) fn subscription() -> Declaration {
    Amqp10Gateway::declaration("subscription", &[Trait::ParksRejected])
}

/// It brings a subscription the messages of a second topic.
pub(crate) fn feed() -> Declaration {
    Amqp10Gateway::declaration("feed", &[])
}
