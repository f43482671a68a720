//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::Declaration;
use phalanx_gateway::Gateway as _;

use crate::AmqpGateway;

pub(crate) fn queue() -> Declaration {
    AmqpGateway::declaration("queue", &[])
}
