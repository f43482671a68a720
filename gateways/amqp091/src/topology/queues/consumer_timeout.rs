//! How long the consumers of a queue may hold a delivery.

use std::time::Duration;

use phalanx_client::{Extended, QueueInfo};
use phalanx_levels::Feature;
use serde_json::Value;

use super::{DeclaredQueue, Queues};
use crate::topology::upgrade::{CONSUMER_TIMEOUT, has_dormant_timeout};

/// What a declaration contributes. Policies are looked up each time, so they reach open consumers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeclaredTimeout {
    argument_ms: Option<u64>,
    is_quorum: bool,
    /// The queue is from a version that only stored the timeouts.
    is_dormant: bool,
}

impl DeclaredTimeout {
    pub(super) fn of(info: &Extended<QueueInfo>) -> Option<Self> {
        let declared = DeclaredQueue::of(&info.queue)?;
        let argument_ms = declared.arguments.get("x-consumer-timeout").and_then(Value::as_u64);
        let is_dormant = has_dormant_timeout(&info.queue, &info.extra, &declared);
        Some(Self { argument_ms, is_quorum: declared.is_quorum, is_dormant })
    }

    pub(crate) fn is_quorum(self) -> bool {
        self.is_quorum
    }
}

impl Queues<'_> {
    /// The lower of argument and policy. A queue of another protocol has neither.
    pub(crate) fn consumer_timeout(
        self,
        name: &str,
        declared: Option<DeclaredTimeout>,
        of_node: Option<Duration>,
    ) -> Option<Duration> {
        let DeclaredTimeout { argument_ms, is_quorum, is_dormant } = declared?;
        let policy_ms = |level| {
            let policy = self.session.host.records.read().policies.definition_since(name, is_quorum, level);
            policy.get(CONSUMER_TIMEOUT).and_then(Value::as_u64)
        };
        let stored = argument_ms.into_iter().chain(policy_ms(0)).min().map(Duration::from_millis);
        if !is_dormant {
            return stored;
        }
        // A dormant timeout still protects its consumers from a shorter default.
        let longer = stored.filter(|stored| of_node.is_some_and(|default| *stored > default));
        policy_ms(Feature::DormantMarks.level()).map(Duration::from_millis).or(longer)
    }
}
