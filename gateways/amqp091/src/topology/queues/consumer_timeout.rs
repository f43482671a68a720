//! How long the consumers of a queue may hold a delivery.

use std::time::Duration;

use serde_json::Value;

use super::{DeclaredQueue, Queues};

/// What a declaration contributes. Policies are looked up each time, so they reach open consumers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeclaredTimeout {
    argument_ms: Option<u64>,
    is_quorum: bool,
}

impl DeclaredTimeout {
    pub(super) fn of(declared: &DeclaredQueue) -> Self {
        let argument_ms = declared.arguments.get("x-consumer-timeout").and_then(Value::as_u64);
        Self { argument_ms, is_quorum: declared.is_quorum }
    }
}

impl Queues<'_> {
    /// The lower of argument and policy. A queue of another protocol has neither.
    pub(crate) fn consumer_timeout(self, name: &str, declared: Option<DeclaredTimeout>) -> Option<Duration> {
        let DeclaredTimeout { argument_ms, is_quorum } = declared?;
        let policy = self.session.host.records.read().policies.definition(name, is_quorum);
        let policy_ms = policy.get("consumer-timeout").and_then(Value::as_u64);
        argument_ms.into_iter().chain(policy_ms).min().map(Duration::from_millis)
    }
}
