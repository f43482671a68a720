//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::start::LineGateway;

pub(crate) fn queue() -> Declaration {
    LineGateway::declaration("queue", &[Trait::IgnoresPriority])
}
