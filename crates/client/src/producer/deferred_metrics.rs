//! Buffers metric events, so that the application's hooks are never called while the window is locked.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;

pub(super) enum MetricEvent {
    /// The given number of messages left the window.
    LeftWindow(usize),
    Sent {
        messages: usize,
        latency: Duration,
    },
    Failed {
        messages: usize,
        latency: Duration,
        error: Error,
    },
}

/// The events since the last change of the window. The buffer is drained after each change, so its size is
/// bounded by the size of the window.
#[derive(Default)]
pub(super) struct DeferredMetrics {
    /// Whether the application has registered metrics. If not, no events are buffered.
    pub(super) is_enabled: bool,
    pub(super) entries: Vec<MetricEvent>,
}

impl DeferredMetrics {
    pub(super) fn add(&mut self, entry: MetricEvent) {
        if self.is_enabled {
            self.entries.push(entry);
        }
    }

    pub(super) fn add_outcome(&mut self, messages: usize, since: Instant, error: Option<&Error>) {
        if self.is_enabled {
            let latency = since.elapsed();
            self.entries.push(match error.cloned() {
                None => MetricEvent::Sent { messages, latency },
                Some(error) => MetricEvent::Failed { messages, latency, error },
            });
        }
    }
}
