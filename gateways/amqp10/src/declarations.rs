//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::Declaration;
use phalanx_gateway::Gateway as _;

use crate::Amqp10Gateway;

/// A queue that a link has created.
pub(crate) fn queue() -> Declaration {
    Amqp10Gateway::declaration("queue", &[])
}

pub(crate) fn temporary_queue() -> Declaration {
    Amqp10Gateway::declaration("temporary queue", &[])
}

pub(crate) fn subscription() -> Declaration {
    Amqp10Gateway::declaration("subscription", &[])
}

/// It brings a subscription the messages of a second topic.
pub(crate) fn feed() -> Declaration {
    Amqp10Gateway::declaration("feed", &[])
}
