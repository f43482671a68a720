//! All limits and defaults of a comparison, with their units.

use std::time::Duration;

pub use phalanx_bench::limits::{
    BODY_BYTES, CLIENTS, LOOK_PAUSE, QUEUES, STALL_DEADLINE, STAMP_BYTES, WARM_UP, WINDOW,
};

/// Counted time of a timed workload, seconds.
pub const SECONDS: u64 = 10;
/// The same with `--quick`, seconds.
pub const QUICK_SECONDS: u64 = 3;
/// Body size of the workload with large messages, bytes.
pub const LARGE_BODY_BYTES: usize = 1024;

/// Number of messages of W4.
pub const FILL_MESSAGES: u64 = 1_000_000;
/// The same with `--quick`.
pub const QUICK_FILL_MESSAGES: u64 = 100_000;
/// Largest body size that W4 accepts, bytes. Every system can take it.
pub const FILL_BODY_BYTES_MAX: i64 = 1024 * 1024;
/// W4: most bytes of bodies in the window of each client, but at least one body.
pub const FILL_WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// W5: part of the counted time after which the leader is killed.
pub const KILL_AFTER_SHARE: f64 = 0.3;
/// W5: shortest counted time, seconds. The slowest failover must end within it.
pub const KILL_SECONDS: u64 = 20;
/// The same with `--quick`, seconds.
pub const QUICK_KILL_SECONDS: u64 = 12;
/// W6: offered load, as a multiple of the throughput that was measured just before.
pub const OVERLOAD: f64 = 3.0;
/// W6: duration, seconds. With `--quick` it is [`QUICK_SECONDS`].
pub const OVERLOAD_SECONDS: u64 = 60;
/// W6: producers, each with a connection of its own.
pub const OVERLOAD_CLIENTS: usize = 16;
/// W6: window of each producer. Sends that do not fit are counted as held back.
pub const OVERLOAD_WINDOW: usize = 1024;
/// W7: idle connections, each with a consumer, in addition to the load.
pub const CONNECTIONS: usize = 5_000;
/// The same with `--quick`.
pub const QUICK_CONNECTIONS: usize = 500;
/// W7: queues of the idle consumers. Nothing is sent to them.
pub const QUIET_QUEUES: usize = 100;
/// W7: connections that are opened at the same time.
pub const CONNECTING_AT_ONCE: usize = 32;
/// W7: open files that this process may need for a connection: one for the given address, one for the leader.
pub const FILES_PER_CONNECTION: u64 = 2;
/// W7: open files for everything else.
pub const FILES_BESIDE: u64 = 1_000;
/// Idle: time that the servers get to settle before they are measured.
pub const IDLE_SETTLE: Duration = Duration::from_secs(5);

/// Time between the last acknowledgement and the measurement of the disk space.
pub const DISK_SETTLE: Duration = Duration::from_secs(3);

/// Number of writes of the fdatasync probe.
pub const PROBES: usize = 200;
/// Size of each write of the probe, bytes.
pub const PROBE_BYTES: usize = 4096;

/// Runs are dropped if other processes used more of the machine than this, percent.
pub const OTHER_PERCENT_MAX: f64 = 10.0;
/// Runs of each workload on each system.
pub const REPEATS: u32 = 3;
/// Nodes of each replicated system.
pub const NODES: usize = 3;
/// Time limit for a server to become ready.
pub const START_DEADLINE: Duration = Duration::from_secs(90);
/// Pause between two readiness checks.
pub const START_PAUSE: Duration = Duration::from_millis(200);
/// A new cluster is ready to be measured when its files have not grown for this long.
pub const SETTLED: Duration = Duration::from_secs(1);
/// Bytes at the end of a server's log that an error message shows.
pub const SHOWN_BYTES_MAX: usize = 400;
