//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::IbmMqGateway;

/// `is_fifo` stands for `MSGDLVSQ(FIFO)`.
pub(crate) fn queue(is_fifo: bool) -> Declaration {
    let traits: &[Trait] =
        if is_fifo { &[Trait::ParksRejected, Trait::IgnoresPriority] } else { &[Trait::ParksRejected] };
    IbmMqGateway::declaration("queue", traits)
}

pub(crate) fn feed() -> Declaration {
    IbmMqGateway::declaration("feed", &[])
}
