//! The WAL's size limits, and the validation of how they relate to each other.

use crate::error::Error;
use crate::format::BLOCK_BYTES;

/// How large the log may grow and what it keeps in memory. Defaults suit a node with 8 to 64 groups.
#[derive(Debug, Clone)]
pub struct WalOptions {
    /// Size of one segment, bytes; fixed when the log is created. A multiple of 4 KiB, at least 64 KiB.
    pub segment_bytes: u64,
    /// The target size of the log, in bytes. Segments are preallocated up to this size, and above five
    /// eighths of it [`super::Wal::pressure`] asks for checkpoints. At twice this size the log is full,
    /// and grows only for what frees it. [`super::Wal::shrink_step`] gives the excess back.
    pub budget_bytes: u64,
    /// The size at which a batch takes no further entries, in bytes. A single record may be larger.
    pub batch_bytes_max: usize,
    /// The size of the cache of recent entry bodies, in bytes. Bodies that are waiting for their sync do not
    /// count.
    pub cache_bytes: usize,
    /// The limit on bodies that are waiting for their sync, in bytes. Beyond it, `append` fails with
    /// [`Error::Overloaded`].
    pub pending_bytes_max: usize,
    /// The most that one [`super::Wal::prepare_step`] writes, in bytes. A commit may have to wait for one
    /// such step.
    pub prepare_bytes: usize,
    /// The free disk space that must remain for a segment to be preallocated before it is needed, in bytes.
    pub free_bytes_min: u64,
    /// Whether segments are sparse files, of which only the beginnings are used while checkpoints keep up.
    /// This is just as durable and takes little disk space, but a full disk then also blocks the records that
    /// would free space.
    pub is_sparse: bool,
}

/// The minimum segment size, in bytes: enough for a head, a data batch and a mark.
pub const SEGMENT_BYTES_MIN: u64 = 64 * 1024;
/// The minimum number of segments in the budget: one in use, three free (see `slots`), and one pinned by old
/// entries.
pub const SEGMENTS_MIN: u64 = 5;

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 * 1024 * 1024,
            budget_bytes: 512 * 1024 * 1024,
            batch_bytes_max: 8 * 1024 * 1024,
            cache_bytes: 8 * 1024 * 1024,
            pending_bytes_max: 256 * 1024 * 1024,
            prepare_bytes: 1024 * 1024,
            free_bytes_min: 0,
            is_sparse: false,
        }
    }
}

impl WalOptions {
    /// Small segments and caches, for tests and simulations.
    pub fn small() -> Self {
        Self {
            segment_bytes: 64 * 1024,
            budget_bytes: 8 * 64 * 1024,
            batch_bytes_max: 16 * 1024,
            cache_bytes: 32 * 1024,
            pending_bytes_max: 1024 * 1024,
            prepare_bytes: 32 * 1024,
            free_bytes_min: 0,
            is_sparse: false,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        let fail = |option, why: String| Err(Error::InvalidOption { option, why });
        if self.segment_bytes < SEGMENT_BYTES_MIN || !self.segment_bytes.is_multiple_of(BLOCK_BYTES as u64) {
            return fail("segment_bytes", format!("a multiple of 4096, at least {SEGMENT_BYTES_MIN}"));
        }
        if self.segment_bytes > u64::from(u32::MAX) {
            return fail("segment_bytes", "less than 4 GiB".into());
        }
        if self.budget_bytes < SEGMENTS_MIN * self.segment_bytes {
            return fail("budget_bytes", format!("at least {SEGMENTS_MIN} segments"));
        }
        // A segment's head lists up to twice the budget's segments, and that list may take a sixteenth of the
        // segment.
        let manifest_bytes = 2 * self.budget_segments() * super::head::MANIFEST_SEGMENT_BYTES;
        if manifest_bytes as u64 > self.segment_bytes / 16 {
            return fail("budget_bytes", "too many segments for a head: raise segment_bytes".into());
        }
        if self.batch_bytes_max == 0 || self.batch_bytes_max as u64 > self.segment_bytes / 4 {
            return fail("batch_bytes_max", "1 byte to a quarter of a segment".into());
        }
        if self.prepare_bytes == 0 || !self.prepare_bytes.is_multiple_of(BLOCK_BYTES) {
            return fail("prepare_bytes", "a multiple of 4096".into());
        }
        Ok(())
    }

    /// The number of segments that fit into the budget.
    pub(crate) fn budget_segments(&self) -> usize {
        (self.budget_bytes / self.segment_bytes) as usize
    }

    /// The number of segment files at which the log is full.
    pub(crate) fn segments_max(&self) -> usize {
        2 * self.budget_segments()
    }

    /// The number of segment files that a full log may have in order to free itself. The further ones hold
    /// what can wait for a sync, as far as a head can list them in another sixteenth of its segment.
    pub(crate) fn overflow_segments_max(&self) -> usize {
        let listed_max = self.segment_bytes as usize / 16 / super::head::MANIFEST_SEGMENT_BYTES;
        let further = self.pending_bytes_max / self.segment_bytes as usize;
        self.segments_max() + further.clamp(super::slots::RESERVE_ENTRIES, listed_max)
    }

    /// The maximum body size of one record, in bytes. It is just under half a segment, so that a head and a
    /// batch copied by recovery fit into one segment.
    pub fn record_bytes_max(&self) -> u64 {
        self.segment_bytes / 2 - 2 * BLOCK_BYTES as u64
    }

    /// The maximum number of groups. Every head repeats the state of all groups, in at most an eighth of a
    /// segment.
    pub(crate) fn groups_max(&self) -> u64 {
        self.segment_bytes / 8 / super::head::GROUP_RECORD_BYTES_MAX as u64
    }
}
