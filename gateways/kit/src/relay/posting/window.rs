//! The adaptive concurrency of a relay. The window doubles with each round trip while the endpoint accepts
//! requests, and shrinks, with back-off, while it fails.
//!
//! Per-message retry delays alone would not relieve an endpoint that is down, since a backlog always has more
//! messages. Only failed first attempts slow a relay down: retries come first in the backlog, so a few
//! messages that always fail would otherwise starve the others.

use std::time::Duration;

use tokio::time::Instant;

use super::PostOptions;
use crate::Backoff;

/// Slow responses shrink a window that is larger than this. An endpoint that only queues its requests would
/// otherwise get more until they time out.
const SLOW_WINDOW_MAX: u32 = 64;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) struct Window {
    options: PostOptions,
    size: u32,
    /// The most requests that were open at once since the last failure. Single messages that succeed one
    /// after the other do not show that the endpoint takes thousands.
    proven: u32,
    /// Whether the last request has failed.
    has_failed: bool,
    backoff: Backoff,
    pub(super) paused_until: Option<Instant>,
}

impl Window {
    pub(super) fn new(options: PostOptions) -> Self {
        Self {
            options,
            size: options.window_min,
            proven: 0,
            has_failed: false,
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            paused_until: None,
        }
    }

    pub(super) fn size(&self) -> u32 {
        if self.paused_until.is_some() { 0 } else { self.size }
    }

    pub(super) fn note_success(&mut self, open_count: u32, is_slow: bool) {
        self.proven = self.proven.max(open_count);
        let size_max = self.options.window_max.min(if is_slow { SLOW_WINDOW_MAX } else { u32::MAX });
        if self.size > size_max {
            self.size -= 1;
        } else if self.size < size_max.min(2 * self.proven) {
            self.size += 1;
        }
        self.has_failed = false;
        self.backoff.reset();
        self.paused_until = None;
    }

    pub(super) fn note_failure(&mut self, attempt: u32) {
        if attempt == 1 {
            if self.options.pauses && self.has_failed && self.size == self.options.window_min {
                self.paused_until.get_or_insert_with(|| Instant::now() + self.backoff.next_pause());
            }
            self.size = self.options.window_min.max(self.size / 2);
            self.proven = 0;
        }
        self.has_failed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: PostOptions =
        PostOptions { is_ordered: false, window_min: 4, window_max: 3_000, pauses: true, copies: 2 };

    #[test]
    fn a_window_stays_within_the_maximum_of_its_protocol() {
        let mut window = Window::new(PostOptions { window_max: 16, ..OPTIONS });
        for is_slow in [false, true] {
            (0..100).for_each(|_| window.note_success(16, is_slow));
            assert_eq!(window.size(), 16);
        }
    }

    #[test]
    fn only_a_window_that_is_used_and_quickly_served_grows_to_the_maximum() {
        let mut window = Window::new(OPTIONS);
        for (open_count, is_slow, size) in
            [(1, false, 4), (10, false, 20), (2_000, false, 3_000), (2_000, true, 64)]
        {
            (0..5_000).for_each(|_| window.note_success(open_count, is_slow));
            assert_eq!(window.size(), size);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failures_shrink_the_window_and_then_pause_ever_longer() {
        let mut window = Window::new(OPTIONS);
        (0..100).for_each(|_| window.note_success(32, false));
        window.note_failure(2);
        assert_eq!(window.size(), 64, "a retry does not count");
        let pauses_ms = [(); 12].map(|()| {
            window.note_failure(1);
            window.paused_until.take().map_or(0, |until| (until - Instant::now()).as_millis())
        });
        assert_eq!(pauses_ms, [0, 0, 0, 0, 100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
        window.note_success(4, false);
        assert_eq!(window.size(), 5);
    }
}
