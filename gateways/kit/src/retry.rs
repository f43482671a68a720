//! Retries: which errors are transient, and the back-off between attempts.

use std::time::Duration;

use phalanx_client::Error;

/// Whether the error comes from a state of the cluster that passes without anybody's help: an election, an
/// outage, overload. Such an error must not end a producer or a consumer.
///
/// It includes an unknown outcome, so retry only what is safe to do twice. It excludes a queue that is full
/// or in use, which lasts as long as its clients like, and which each protocol reports in its own way.
#[must_use]
pub fn is_transient(error: &Error) -> bool {
    matches!(
        error,
        Error::Unavailable { .. }
            | Error::NotLeader { .. }
            | Error::OutcomeUnknown { .. }
            | Error::Overloaded { .. }
            | Error::DedupFull { .. }
            | Error::Other { retry_after: Some(_), .. }
    )
}

/// Exponential back-off: pauses that double, up to a limit.
#[derive(Clone, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    /// Begins with `min`, and never exceeds `max`.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, next: min }
    }

    /// The next pause.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.next.min(self.max);
        self.next = pause.saturating_mul(2);
        pause
    }

    /// Sleeps for the next pause.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_pause()).await;
    }

    /// Begins again with the shortest pause, after a success.
    pub fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use phalanx_client::QueueSettings;
    use phalanx_memory::MemoryCluster;

    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_begin_again_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_secs(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_errors_of_an_outage_are_transient_and_a_missing_queue_is_not() {
        let mut cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let send = async || client.send("q", ["m"]).await.map(drop).map_err(|error| is_transient(&error));
        assert_eq!(send().await, Err(false));
        client.admin().create_queue("q", QueueSettings::default()).await.unwrap();
        cluster.move_leader(1).await;
        cluster.isolate(1);
        assert_eq!(send().await, Err(true));
        cluster.heal().await;
        assert_eq!(send().await, Ok(()));
        cluster.lose_majority().await;
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert_eq!(send().await, Err(true));
        cluster.heal().await;
        assert_eq!(send().await, Ok(()));
    }
}
