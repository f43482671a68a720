//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::KafkaGateway;

pub(crate) fn partition() -> Declaration {
    KafkaGateway::declaration("partition", &[Trait::LimitsOnlyBytes, Trait::ComesInBulk])
}
