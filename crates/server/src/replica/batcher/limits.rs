//! The limits of a batcher.
//!
//! They bound the commands that a group may have on its leader: those that wait, and those that were proposed
//! but not applied. The second bound includes committed entries, since an entry counts until its replies are
//! there.

use std::time::Duration;

/// Largest size of an entry, bytes. A single larger command gets an entry of its own, since commands are not
/// split.
pub const ENTRY_BYTES_TARGET: usize = 256 * 1024;
/// More than an entry with one command needs beside that, bytes.
pub const ENTRY_FRAME_BYTES: usize = 256;
/// When this much waits, another entry is proposed although several are being written. Bytes.
pub const ENTRY_BYTES_WORTHWHILE: usize = 64 * 1024;
/// Largest part of an entry for settles and other small commands, while sends wait too. Bytes.
pub const ENTRY_SMALL_BYTES_SHARE: usize = ENTRY_BYTES_TARGET / 2;
/// Most commands in one entry. Bounds the work of one `apply`.
pub const ENTRY_COMMANDS_MAX: usize = 4_096;

/// Most entries that are proposed and not applied yet. More would only lengthen the queue in front of later
/// commands, such as acknowledgements during heavy sending.
pub const IN_FLIGHT_ENTRIES_MAX: usize = 4;
/// Most of these that may be proposed although little waits. Two keep the log busy; more would only make
/// entries smaller.
pub const IN_FLIGHT_SMALL_ENTRIES_MAX: usize = 2;
/// Most bytes that are proposed and not applied yet. A single larger command is proposed alone.
pub const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bound for entries that are committed and not applied yet, bytes.
pub const UNAPPLIED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Most bytes that wait for one group's log. A single larger command is admitted when nothing else waits.
pub const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Reserve for commands that free memory: settles, detaches, deletes, purges, ticks. Bytes, in addition.
/// Other small commands, such as attaches, have a reserve of the same size, so that they do not wait behind
/// sends.
pub const WAITING_BYTES_RESERVED: usize = 2 * 1024 * 1024;
/// Least number of bytes that a command counts for, so that the limits in bytes also limit the number of
/// commands.
pub const COMMAND_BYTES_MIN: usize = 256;
/// So many tokens of a settle count as one byte. A few bytes can extend all leases of the largest window, and
/// an entry must not consist of thousands of such commands.
pub const TOKENS_PER_BYTE: usize = 16;

/// Longest time that a command waits for others to share an entry with.
pub const LINGER: Duration = Duration::from_millis(2);

/// Longest time that a command waits for the entries of other groups, under load. See [`super::Pacer`].
pub const PACE_INTERVAL_MAX: Duration = Duration::from_millis(8);

/// How often it is decided which queues have starving consumers.
pub const STARVATION_PERIOD: Duration = Duration::from_millis(100);
/// Longest time that a send yields to them. It is well below the time after which clients try another node.
pub const YIELD_TIME_MAX: Duration = Duration::from_millis(500);
/// Most bytes of sends that yield, so that they leave room for the sends to other queues.
pub const YIELDING_BYTES_MAX: usize = WAITING_BYTES_MAX / 2;

/// Deadline of a command whose submitter sets none.
pub const COMMAND_DEADLINE: Duration = Duration::from_secs(10);

const _: () = assert!(ENTRY_BYTES_WORTHWHILE <= ENTRY_BYTES_TARGET);
const _: () = assert!(ENTRY_BYTES_TARGET <= IN_FLIGHT_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_BYTES_MAX <= UNAPPLIED_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_SMALL_ENTRIES_MAX < IN_FLIGHT_ENTRIES_MAX);
