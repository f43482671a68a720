//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::PubSubGateway;

pub(crate) fn topic() -> Declaration {
    PubSubGateway::declaration("topic", &[])
}

pub(crate) fn subscription() -> Declaration {
    PubSubGateway::declaration("subscription", &[Trait::RetriesInTarget, Trait::IgnoresPriority])
}

/// It only keeps a second reference to messages.
pub(crate) fn snapshot() -> Declaration {
    PubSubGateway::declaration("snapshot", &[Trait::Housekeeping])
}
