//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::IbmMqGateway;

/// `is_fifo` stands for `MSGDLVSQ(FIFO)`.
pub(crate) fn queue(is_fifo: bool) -> Declaration {
    IbmMqGateway::declaration("queue", if is_fifo { &[Trait::IgnoresPriority] } else { &[] })
}

pub(crate) fn feed() -> Declaration {
    IbmMqGateway::declaration("feed", &[])
}
