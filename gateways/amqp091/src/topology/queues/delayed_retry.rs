//! The delayed retry of RabbitMQ 4.3: how long a message waits after it is requeued in a quorum queue.
//!
//! A queue's own back-off cannot distinguish a failure from other requeues, so each nack carries its delay.

use std::num::NonZeroU32;
use std::time::Duration;

use phalanx_gateway_amqp10_kit::rabbitmq::limit_retry_delay;

use super::{DeclaredQueue, Queues};
use crate::topology::arguments::Arguments;

/// What a declaration or a policy says. Policies are looked up each time, so they reach open consumers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DelayedRetry {
    kind: Option<RetryType>,
    min_ms: Option<NonZeroU32>,
    max_ms: Option<NonZeroU32>,
}

/// Which returns are delayed.
#[derive(Clone, Copy, Debug)]
enum RetryType {
    Disabled,
    All,
    Failed,
    Returned,
}

impl DelayedRetry {
    /// `None` unless it is a quorum queue.
    pub(super) fn of(declared: &DeclaredQueue) -> Option<Self> {
        // Earlier releases only stored the arguments, and refused the keys in a policy.
        let none = Arguments::new();
        let arguments = if declared.set_at_level.is_some() { &declared.arguments } else { &none };
        declared.is_quorum.then(|| Self::read(arguments, "x-"))
    }

    fn read(values: &Arguments, prefix: &str) -> Self {
        let value = |key: &str| values.get(&format!("{prefix}delayed-retry-{key}"));
        let time_ms = |key: &str| NonZeroU32::new(u32::try_from(value(key)?.as_u64()?).unwrap_or(u32::MAX));
        let kind = value("type").map(|kind| match kind.as_str() {
            Some("all") => RetryType::All,
            Some("failed") => RetryType::Failed,
            Some("returned") => RetryType::Returned,
            _ => RetryType::Disabled,
        });
        Self { kind, min_ms: time_ms("min"), max_ms: time_ms("max") }
    }

    /// Returns the delay of a requeue. As in RabbitMQ, the policy's type wins, and the lower of two times.
    fn delay(self, policy: Self, is_failure: bool, earlier_failures: u32) -> Option<Duration> {
        let is_delayed = match policy.kind.or(self.kind)? {
            RetryType::Disabled => return None,
            RetryType::All => true,
            RetryType::Failed => is_failure,
            RetryType::Returned => !is_failure,
        };
        let min_ms = self.min_ms.into_iter().chain(policy.min_ms).min()?;
        let max_ms = self.max_ms.into_iter().chain(policy.max_ms).min().unwrap_or(min_ms);
        let failures = earlier_failures.saturating_add(u32::from(is_failure));
        let delay_ms = min_ms.get().saturating_mul(failures.max(1)).min(max_ms.get());
        Some(if is_delayed { Duration::from_millis(u64::from(delay_ms)) } else { Duration::ZERO })
    }
}

impl Queues<'_> {
    /// How long a message waits that returns now. `None`: its queue delays no kind of return.
    pub(crate) fn retry_delay(
        self,
        name: &str,
        declared: DelayedRetry,
        is_failure: bool,
        earlier_failures: u32,
    ) -> Option<Duration> {
        let policy = self.session.host.records.read().policies.definition(name, true);
        let delay = declared.delay(DelayedRetry::read(&policy, ""), is_failure, earlier_failures)?;
        Some(limit_retry_delay(name, delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry(kind: &str, min_ms: u64, max_ms: u64) -> DelayedRetry {
        let mut values = Arguments::new();
        values.insert("delayed-retry-type".to_owned(), kind.into());
        values.insert("delayed-retry-min".to_owned(), min_ms.into());
        values.insert("delayed-retry-max".to_owned(), max_ms.into());
        DelayedRetry::read(&values, "")
    }

    /// The delays after the first, second and tenth failure, and after a requeue that is not a failure.
    fn delays_ms(declared: DelayedRetry, policy: DelayedRetry) -> [u128; 4] {
        [(true, 0), (true, 1), (true, 9), (false, 0)]
            .map(|(is_failure, earlier)| declared.delay(policy, is_failure, earlier).unwrap_or_default())
            .map(|delay| delay.as_millis())
    }

    #[test]
    fn the_delay_grows_with_failures_and_a_policy_sets_the_type_and_lowers_the_times() {
        let none = DelayedRetry::read(&Arguments::new(), "");
        assert_eq!(delays_ms(retry("all", 10, 35), none), [10, 20, 35, 10]);
        assert_eq!(delays_ms(retry("returned", 10, 35), none), [0, 0, 0, 10]);
        assert_eq!(delays_ms(none, retry("failed", 10, 0)), [10, 10, 10, 0]);
        assert_eq!(delays_ms(retry("all", 10, 35), retry("failed", 5, 99)), [5, 10, 35, 0]);
        assert_eq!(delays_ms(retry("all", 10, 35), retry("disabled", 0, 0)), [0; 4]);
    }
}
