//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::Declaration;
use phalanx_gateway::Gateway as _;

use crate::IbmMqGateway;

pub(crate) fn queue() -> Declaration {
    IbmMqGateway::declaration("queue", &[])
}
