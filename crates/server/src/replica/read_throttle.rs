//! Throttles readers that are far behind while their disk reads would delay the node's writers
//! (docs/adr/0093).
//!
//! While writers queue, such readers share one rate limit, [`SHARED_BYTES_PER_SECOND`]. A fetch gets its
//! whole page, only the first message, or nothing.
//!
//! The risk of throttling is that retention deletes messages before the reader gets to them. No node knows
//! a reader's future pace, so the throttle is off unless `limits.throttle_replays` is set. These rules keep
//! the risk small:
//!
//! - A reader is throttled only while it has *slack*, the time that it can safely lose
//!   (`LogView::retention_slack_ms`). Slack depends on the position alone, so it also protects readers that
//!   are slow, pause, restart or follow a new leader.
//! - A reader may always advance [`CATCH_UP_FACTOR`] times as fast as its topic grows.
//! - An application may have other topics to read afterwards, which the node cannot know. So the node delays
//!   readers for at most 1/[`DELAY_SHARE`] of the time, after an initial burst of that fraction of the slack.

use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;
use parking_lot::Mutex;
use phalanx_state_machine::ids::{Offset, QueueUid};
use tokio::time::Instant;

use super::log_load::{BUSY_BYTES_PER_SECOND, LogLoad};

/// A reader is far behind if its next message is at least this old, ms.
const FAR_BEHIND_MS: u64 = 5_000;
/// The rate that all throttled readers of a node share. It is a small part of a cloud volume's 125 MB/s.
const SHARED_BYTES_PER_SECOND: u32 = 8 * 1024 * 1024;
/// Unused rate accumulates for up to this long, because throttled readers retry only occasionally.
const BURST: Duration = Duration::from_millis(250);
/// A reader that got nothing for this long gets one message. Many applications treat one second without
/// messages as the end of the topic.
const SILENCE_MAX: Duration = Duration::from_millis(350);
/// Limit on the debt that later readers repay, since those single messages can exceed the shared rate.
const DEBT_MAX: Duration = Duration::from_secs(1);
/// A node that leads no busy shard cannot see whether writers queue. It assumes that they do if its log is
/// written faster than this.
const FOLLOWER_BUSY_BYTES_PER_SECOND: u128 = 8 * 1024 * 1024;
/// How long the throttle stays on after writers were last seen to queue. The throttle itself ends their
/// queueing, so without this it would switch off immediately.
const LINGER: Duration = Duration::from_secs(5);
/// A reader may always read this many records for each one that is appended to its topic.
const CATCH_UP_FACTOR: u64 = 2;
/// In the long run, readers are delayed for at most 1/`DELAY_SHARE` of the time.
const DELAY_SHARE: u32 = 20;
/// Maximum slack, also for topics with unlimited retention: half of Kafka's default retention.
const SLACK_MAX: Duration = Duration::from_secs(84 * 60 * 60);
/// Maximum number of reader positions that are remembered.
const READERS_MAX: NonZeroUsize = NonZeroUsize::new(16 * 1024).expect("it is not zero");
/// A reader that returns after this time gets credit for one page and no more, because it may be a different
/// reader at the same offset.
const READER_IDLE_MAX: Duration = Duration::from_secs(60);

/// A fetch whose first message must be read from disk.
#[derive(Clone, Copy)]
pub(crate) struct DiskFetch {
    pub(crate) topic: QueueUid,
    /// The offset that the reader requested.
    pub(crate) offset: Offset,
    /// The offset after the first message.
    pub(crate) second_offset: Offset,
    /// The offset after the last message of the page.
    pub(crate) next_offset: Offset,
    /// The end of the topic.
    pub(crate) end_offset: Offset,
    /// The size of the first message's payload.
    pub(crate) first_bytes: u64,
    /// The size of the page's payloads.
    pub(crate) bytes: u64,
    /// The age of the first message, ms.
    pub(crate) age_ms: u64,
    /// How long the reader can safely be delayed at the first message, ms.
    pub(crate) slack_ms: u64,
}

/// The current write load of a node.
#[derive(Clone, Copy)]
pub(crate) struct WriterLoad {
    /// The total size of all entries that the node has logged, bytes.
    pub(crate) logged_bytes: u64,
    /// Whether the entries of the shards that the node leads are queueing. `None` if there were no recent
    /// entries.
    pub(crate) is_queueing: Option<bool>,
}

/// How much of its page a fetch gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadGrant {
    WholePage,
    FirstMessage,
    Nothing,
}

/// The throttle that all readers of a node share.
pub(crate) struct ReadThrottle(Mutex<State>);

struct State {
    log: LogLoad,
    /// When the throttle switches off.
    active_until: Instant,
    /// The time at which the shared rate will have paid for all pages served so far. It runs ahead of the
    /// present while readers are in debt.
    paid_at: Instant,
    /// The end of the last interval in which a reader was delayed.
    delayed_until: Instant,
    /// The time at which all delays so far will amount to 1/[`DELAY_SHARE`] of the elapsed time.
    delays_paid_at: Instant,
    throttled_total: u64,
    /// Readers have no identity, so each is keyed by its topic and the offset at which it will continue.
    readers: LruCache<(QueueUid, Offset), ReaderProgress>,
}

#[derive(Clone, Copy)]
struct ReaderProgress {
    /// The end of the topic at the reader's last fetch.
    end_offset: Offset,
    /// Records that the reader may read because its topic has grown.
    credit: u64,
    /// When the reader reached this offset.
    arrived_at: Instant,
}

impl ReadThrottle {
    pub(crate) fn new(logged_bytes: u64) -> Self {
        let now = Instant::now();
        Self(Mutex::new(State {
            log: LogLoad::new(logged_bytes),
            active_until: now,
            paid_at: now,
            delayed_until: now,
            delays_paid_at: now,
            throttled_total: 0,
            readers: LruCache::sparse(READERS_MAX),
        }))
    }

    /// Decides how much of its page a fetch gets, and remembers where its reader will continue.
    pub(crate) fn admit(&self, fetch: DiskFetch, writers: WriterLoad) -> ReadGrant {
        if fetch.age_ms < FAR_BEHIND_MS || fetch.slack_ms == 0 {
            return ReadGrant::WholePage;
        }
        let now = Instant::now();
        let mut state = self.0.lock();
        let slack = Duration::from_millis(fetch.slack_ms).min(SLACK_MAX);
        // `delays_paid_at` is ahead by `DELAY_SHARE` times the outstanding delay, so the second condition
        // holds once readers have lost that fraction of this reader's slack.
        if !state.is_active(writers, now) || state.delays_paid_at >= now + slack {
            return ReadGrant::WholePage;
        }
        let reader = state.reader_at(fetch, now);
        let has_credit = reader.credit >= fetch.next_offset.saturating_sub(fetch.offset);
        let (grant, next_offset) = if has_credit {
            (ReadGrant::WholePage, fetch.next_offset)
        } else if state.paid_at <= now + BURST {
            state.charge(fetch.bytes, now);
            (ReadGrant::WholePage, fetch.next_offset)
        } else if now >= reader.arrived_at + SILENCE_MAX {
            state.charge(fetch.first_bytes, now);
            state.record_delay(now);
            (ReadGrant::FirstMessage, fetch.second_offset)
        } else {
            state.throttled_total += 1;
            state.record_delay(now);
            return ReadGrant::Nothing;
        };
        let credit = reader.credit.saturating_sub(next_offset.saturating_sub(fetch.offset));
        state.readers.put((fetch.topic, next_offset), ReaderProgress { credit, arrived_at: now, ..reader });
        grant
    }

    /// The number of fetches that were throttled to an empty page.
    pub(crate) fn throttled_total(&self) -> u64 {
        self.0.lock().throttled_total
    }
}

impl State {
    /// Whether the throttle is on: the log is busy, and writers have queued within the last [`LINGER`].
    fn is_active(&mut self, writers: WriterLoad, now: Instant) -> bool {
        let bytes_per_second = self.log.bytes_per_second(writers.logged_bytes);
        let is_log_busy = bytes_per_second > BUSY_BYTES_PER_SECOND;
        let do_writers_wait =
            writers.is_queueing.unwrap_or(bytes_per_second > FOLLOWER_BUSY_BYTES_PER_SECOND);
        if is_log_busy && do_writers_wait {
            self.active_until = now + LINGER;
        }
        is_log_busy && now < self.active_until
    }

    /// Looks up the reader of a fetch, and credits it for the records appended since its last fetch. The
    /// entry is kept after the fetch, because a gateway drops a page that does not fit into its response, and
    /// retries.
    fn reader_at(&mut self, fetch: DiskFetch, now: Instant) -> ReaderProgress {
        let new = ReaderProgress { end_offset: fetch.end_offset, credit: 0, arrived_at: now };
        let reader = self.readers.get_or_insert_mut((fetch.topic, fetch.offset), || new);
        if now >= reader.arrived_at + READER_IDLE_MAX {
            *reader = ReaderProgress { credit: fetch.next_offset.saturating_sub(fetch.offset), ..new };
        }
        let appended = fetch.end_offset.saturating_sub(reader.end_offset);
        reader.credit = reader.credit.saturating_add(appended.saturating_mul(CATCH_UP_FACTOR));
        reader.end_offset = fetch.end_offset;
        *reader
    }

    /// Accounts for the time until a reader that is throttled now gets its next message. Overlapping delays
    /// count once, because an application that waits for several partitions loses that time only once.
    fn record_delay(&mut self, now: Instant) {
        let until = now + SILENCE_MAX;
        let delay = until - self.delayed_until.max(now);
        self.delayed_until = self.delayed_until.max(until);
        self.delays_paid_at = self.delays_paid_at.max(now) + delay * DELAY_SHARE;
    }

    /// Charges `bytes` to the shared rate.
    fn charge(&mut self, bytes: u64, now: Instant) {
        let paid_at = self.paid_at.max(now) + Duration::from_secs(bytes) / SHARED_BYTES_PER_SECOND;
        self.paid_at = paid_at.min(now + DEBT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;
    /// Records in each page, which has 1 MiB.
    const PAGE: u64 = 1_000;
    /// Records in each message.
    const MESSAGE: u64 = 10;
    const RUN: Duration = Duration::from_secs(100);
    /// A reader that is never throttled takes this time for each page, and so reads 100 pages a second.
    const FETCH_TIME: Duration = Duration::from_millis(10);
    const RETRY_PAUSE: Duration = Duration::from_millis(200);

    /// Readers of one topic that compete with writers at constant rates.
    struct Scenario {
        readers: u64,
        /// The readers begin this many records apart.
        distance: u64,
        logged_mib_per_second: u64,
        is_queueing: Option<bool>,
        appended_pages_per_second: u64,
        age_ms: u64,
        /// The slack of all messages at the start.
        slack_ms: u64,
        /// The time that a reader takes for each page.
        page_time: Duration,
    }

    const BUSY: Scenario = Scenario {
        readers: 1,
        distance: 1 << 32,
        logged_mib_per_second: 50,
        is_queueing: Some(true),
        appended_pages_per_second: 0,
        age_ms: 86_400_000,
        slack_ms: u64::MAX,
        page_time: FETCH_TIME,
    };

    impl Scenario {
        /// The throughput of each reader, in pages per second.
        async fn rates(&self) -> Vec<f64> {
            let throttle = ReadThrottle::new(0);
            // The throttle knows the log's rate only after a while.
            tokio::time::advance(Duration::from_secs(1)).await;
            let readers = (0..self.readers).map(|reader| self.read(&throttle, reader * self.distance));
            futures::future::join_all(readers).await
        }

        async fn read(&self, throttle: &ReadThrottle, first_offset: Offset) -> f64 {
            let began = Instant::now();
            let mut served_at = began;
            let mut offset = first_offset;
            while began.elapsed() < RUN {
                let elapsed_ms = 1_000 + began.elapsed().as_millis() as u64;
                let appended = self.appended_pages_per_second * PAGE * elapsed_ms / 1_000;
                let fetch = DiskFetch {
                    topic: 1,
                    offset,
                    second_offset: offset + MESSAGE,
                    next_offset: offset + PAGE,
                    end_offset: (1 << 48) + appended,
                    first_bytes: MIB * MESSAGE / PAGE,
                    bytes: MIB,
                    age_ms: self.age_ms,
                    slack_ms: self.slack_ms.saturating_sub(elapsed_ms),
                };
                let logged_bytes = self.logged_mib_per_second * MIB * elapsed_ms / 1_000;
                let writers = WriterLoad { logged_bytes, is_queueing: self.is_queueing };
                offset = match throttle.admit(fetch, writers) {
                    ReadGrant::WholePage => fetch.next_offset,
                    ReadGrant::FirstMessage => fetch.second_offset,
                    ReadGrant::Nothing => {
                        assert!(served_at.elapsed() < SILENCE_MAX, "the reader starves");
                        tokio::time::sleep(RETRY_PAUSE).await;
                        continue;
                    }
                };
                served_at = Instant::now();
                tokio::time::sleep(self.page_time).await;
            }
            (offset - first_offset) as f64 / (PAGE * RUN.as_secs()) as f64
        }

        async fn total_rate(&self) -> f64 {
            self.rates().await.iter().sum::<f64>().round()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn readers_far_behind_share_one_rate_while_writers_wait() {
        assert_eq!(BUSY.total_rate().await, 8.0);
        assert_eq!(Scenario { readers: 3, ..BUSY }.total_rate().await, 8.0);
    }

    #[tokio::test(start_paused = true)]
    async fn each_of_very_many_readers_gets_a_message_after_two_pauses() {
        let rates = Scenario { readers: 500, ..BUSY }.rates().await;
        let messages_per_second = |pages: &f64| pages * (PAGE / MESSAGE) as f64;
        assert!(rates.iter().map(messages_per_second).all(|rate| rate > 2.3), "{rates:?}");
        assert!(rates.iter().sum::<f64>() < 13.0, "{rates:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_only_follows_throttles_only_under_a_heavy_load() {
        let follower = |logged_mib_per_second| Scenario { logged_mib_per_second, is_queueing: None, ..BUSY };
        assert_eq!(follower(2).total_rate().await, 100.0);
        assert_eq!(follower(50).total_rate().await, 8.0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_is_not_throttled_while_no_writer_waits() {
        assert_eq!(Scenario { logged_mib_per_second: 0, ..BUSY }.total_rate().await, 100.0);
        assert_eq!(Scenario { is_queueing: Some(false), ..BUSY }.total_rate().await, 100.0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_near_either_end_of_its_topic_is_not_throttled() {
        assert_eq!(Scenario { age_ms: FAR_BEHIND_MS - 1, ..BUSY }.total_rate().await, 100.0);
        assert_eq!(Scenario { slack_ms: 0, ..BUSY }.total_rate().await, 100.0);
    }

    #[tokio::test(start_paused = true)]
    async fn each_reader_advances_twice_as_fast_as_its_topic_grows_or_as_fast_as_it_can() {
        for (readers, distance) in [(1, 0), (20, BUSY.distance), (5, 0)] {
            let rates = Scenario { readers, distance, appended_pages_per_second: 20, ..BUSY }.rates().await;
            assert!(rates.iter().all(|rate| (39.5..50.0).contains(rate)), "{rates:?}");
            let rates = Scenario { readers, distance, appended_pages_per_second: 90, ..BUSY }.rates().await;
            assert!(rates.iter().all(|rate| *rate > 99.0), "{rates:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_asks_less_than_once_a_minute_gets_whole_pages() {
        let rare = Scenario { readers: 500, page_time: READER_IDLE_MAX, ..BUSY };
        let rates = rare.rates().await;
        assert!(rates.iter().all(|rate| rate * RUN.as_secs_f64() > 1.0), "{rates:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn readers_lose_at_most_a_twentieth_of_their_slack_and_of_the_time_since() {
        let rate = Scenario { slack_ms: 300_000, ..BUSY }.total_rate().await;
        assert!((80.0..90.0).contains(&rate), "{rate}");
    }
}
