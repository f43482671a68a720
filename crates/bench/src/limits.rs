//! All limits and defaults of the load generator, with their units.

use std::time::Duration;

/// The warm-up time, which is not measured, while connections, caches and elections settle.
pub const WARM_UP: Duration = Duration::from_secs(1);
/// Size of a message body, bytes.
pub const BODY_BYTES: usize = 256;
/// Size of the stamp at the beginning of each body, which holds the number and the send time of the message,
/// bytes. No body is shorter.
pub const STAMP_BYTES: usize = 16;

/// Number of producers, and of consumers, of one queue.
pub const CLIENTS: usize = 4;
/// Window of each producer and each consumer, messages.
pub const WINDOW: usize = 256;
/// The number of queues in the many-queues workload (W3).
pub const QUEUES: usize = 16;
/// The window in W3, chosen so that its queues together have as many messages in flight as the single queue
/// of W2.
pub const MANY_QUEUES_WINDOW: usize = CLIENTS * WINDOW / QUEUES;
/// Pause of a producer that is ahead of its schedule.
pub const SCHEDULE_PAUSE: Duration = Duration::from_millis(1);
/// The minimum pause after a rejected send, for a producer that keeps its window full.
pub const REFUSED_PAUSE: Duration = Duration::from_millis(5);
/// The maximum pause after a rejected send, whatever retry delay the server asks for.
pub const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Most messages of one producer in one run. This limits the memory of the checker to 32 MiB for each
/// producer and consumer.
pub const MESSAGES_PER_PRODUCER_MAX: u64 = 1 << 28;
/// Most producers of one run.
pub const PRODUCERS_MAX: usize = 1_024;
/// Time limit for the sends that are in flight when a run ends.
pub const FLUSH_DEADLINE: Duration = Duration::from_secs(60);
/// If no send is confirmed for this long after the time is over, the producers hang and the run fails.
pub const HANG_DEADLINE: Duration = Duration::from_secs(120);
const _: () = assert!(HANG_DEADLINE.as_secs() > FLUSH_DEADLINE.as_secs());
/// Missing messages count as lost once none has arrived for this long. It is longer than the redelivery
/// timeout of any system that is compared.
pub const STALL_DEADLINE: Duration = Duration::from_secs(45);
/// After a kill, consumers run until nothing has arrived for this long, so that duplicates are seen.
pub const QUIET: Duration = Duration::from_secs(2);
/// Pause between two checks whether all messages have arrived.
pub const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// Longest latency that is recorded exactly, µs. Longer ones count as this.
pub const LATENCY_US_MAX: u64 = 120_000_000;
/// Significant digits of a recorded latency.
pub const LATENCY_DIGITS: u8 = 3;
