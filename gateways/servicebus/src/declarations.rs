//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::ServiceBusGateway;

pub(crate) fn queue() -> Declaration {
    ServiceBusGateway::declaration(
        "queue",
        &[Trait::IgnoresCase, Trait::IgnoresPriority, Trait::KeepsDeferred],
    )
}

pub(crate) fn topic() -> Declaration {
    ServiceBusGateway::declaration("topic", &[Trait::IgnoresCase])
}

pub(crate) fn subscription() -> Declaration {
    ServiceBusGateway::declaration(
        "subscription",
        &[Trait::IgnoresCase, Trait::IgnoresPriority, Trait::KeepsDeferred],
    )
}

pub(crate) fn dead_letter_queue() -> Declaration {
    ServiceBusGateway::declaration(
        "dead-letter queue",
        &[Trait::IgnoresCase, Trait::IgnoresPriority, Trait::KeepsDeferred],
    )
}
