//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::AmqpGateway;
use crate::topology::DeclaredQueue;

pub(crate) fn stream() -> Declaration {
    AmqpGateway::declaration("stream", &[])
}

/// The queue itself limits priorities, so that the limit holds for the senders of all protocols.
pub(crate) fn queue(declared: &DeclaredQueue) -> Declaration {
    let mut declaration = AmqpGateway::declaration("queue", &[]);
    // An operator may take the dead-letter target away from a queue whose consumers count on it.
    let has_exchange = declared.arguments.contains_key("x-dead-letter-exchange");
    let traits = declaration.traits.with(Trait::ParksRejected, has_exchange);
    declaration.traits = match declared.arguments.get("x-max-priority").and_then(|max| max.as_u64()) {
        Some(max) => traits.with_priority_max(u8::try_from(max).unwrap_or(u8::MAX)),
        None if declared.is_quorum => traits.with(Trait::TwoPriorities, true),
        None => traits.with(Trait::IgnoresPriority, true),
    };
    declaration
}
