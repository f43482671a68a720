//! The limits of a batcher.
//!
//! They bound the commands that a group's leader holds: those that wait in the queue, and those that are *in
//! flight*, which means proposed but not yet applied. Committed entries are still in flight, since an entry
//! counts until its replies arrive.

use std::time::Duration;

/// Size up to which an entry is filled, bytes. A single larger command gets an entry of its own, since
/// commands are not split.
pub const ENTRY_BYTES_TARGET: usize = 256 * 1024;
/// Upper bound on the framing that an entry adds to a single command, bytes.
pub const ENTRY_FRAME_BYTES: usize = 256;
/// Waiting bytes that justify another entry although several are already in flight.
pub const ENTRY_BYTES_WORTHWHILE: usize = 64 * 1024;
/// Maximum bytes of an entry that go to settles and other small commands while sends are waiting too.
pub const ENTRY_SMALL_BYTES_SHARE: usize = ENTRY_BYTES_TARGET / 2;
/// Maximum number of commands in one entry. Bounds the work of one `apply`.
pub const ENTRY_COMMANDS_MAX: usize = 4_096;

/// Maximum number of entries in flight. More would only lengthen the queue in front of later commands, such
/// as acknowledgements during heavy sending.
pub const IN_FLIGHT_ENTRIES_MAX: usize = 4;
/// Maximum number of entries in flight while less than [`ENTRY_BYTES_WORTHWHILE`] is waiting. Two keep the
/// log busy; more would only make entries smaller.
pub const IN_FLIGHT_SMALL_ENTRIES_MAX: usize = 2;
/// Maximum bytes in flight. A single larger command is proposed alone.
pub const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bound for entries that are committed and not applied yet, bytes.
pub const UNAPPLIED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Maximum bytes of waiting commands for one group. A single larger command is admitted when nothing else
/// waits.
pub const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Additional budget for commands that free memory (settles, detaches, deletes, purges, ticks), bytes. Other
/// small commands, such as attaches, have a reserve of the same size, so that they do not wait behind sends.
pub const WAITING_BYTES_RESERVED: usize = 2 * 1024 * 1024;
/// Minimum bytes that a command is charged, so that the limits in bytes also limit the number of commands.
pub const COMMAND_BYTES_MIN: usize = 256;
/// Number of tokens of a settle that are charged as one byte. A few bytes can extend all leases of the
/// largest window, and an entry must not consist of thousands of such commands.
pub const TOKENS_PER_BYTE: usize = 16;

/// Longest time that a command waits for others to share an entry with.
pub const LINGER: Duration = Duration::from_millis(2);

/// Longest time that a command waits for the entries of other groups, under load. See [`super::Pacer`].
pub const PACE_INTERVAL_MAX: Duration = Duration::from_millis(8);

/// Interval at which the batcher decides which queues have starving consumers.
pub const STARVATION_PERIOD: Duration = Duration::from_millis(100);
/// Longest time that a send yields to starving consumers. It is well below the timeout after which clients
/// try another node.
pub const YIELD_TIME_MAX: Duration = Duration::from_millis(500);
/// Maximum bytes of yielding sends, so that they leave room for sends to other queues.
pub const YIELDING_BYTES_MAX: usize = WAITING_BYTES_MAX / 2;

/// Default timeout of a command.
pub const COMMAND_DEADLINE: Duration = Duration::from_secs(10);

const _: () = assert!(ENTRY_BYTES_WORTHWHILE <= ENTRY_BYTES_TARGET);
const _: () = assert!(ENTRY_BYTES_TARGET <= IN_FLIGHT_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_BYTES_MAX <= UNAPPLIED_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_SMALL_ENTRIES_MAX < IN_FLIGHT_ENTRIES_MAX);
