//! What this gateway declares its objects to be (ADR 0096).

use phalanx_client::{Declaration, Trait};
use phalanx_gateway::Gateway as _;

use crate::SqsGateway;

pub(crate) fn queue() -> Declaration {
    SqsGateway::declaration("queue", &[Trait::IgnoresPriority])
}

pub(crate) fn topic() -> Declaration {
    SqsGateway::declaration("topic", &[Trait::FeedsByName])
}

/// What waits for a subscription of SNS.
pub(crate) fn backlog() -> Declaration {
    SqsGateway::declaration("backlog", &[Trait::IgnoresPriority])
}

/// What still waits for a subscription whose topic was deleted.
pub(crate) fn last_backlog() -> Declaration {
    SqsGateway::declaration("backlog", &[Trait::Successor, Trait::IgnoresPriority])
}
