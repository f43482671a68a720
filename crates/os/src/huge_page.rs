//! A buffer that can be backed by a huge page, so that a direct write reaches the disk as one contiguous
//! piece instead of hundreds.

use std::io;

use memmap2::MmapMut;

/// A 2 MiB buffer for direct I/O, from [`System::huge_page`](crate::System::huge_page).
pub struct HugePage(pub(crate) MmapMut);

impl HugePage {
    /// The size of a transparent huge page where ordinary ones have 4 KiB.
    pub const BYTES: usize = 2 * 1024 * 1024;

    /// Maps twice the size, so that an aligned part fits. The rest is never touched, and takes no memory.
    pub(crate) fn map() -> io::Result<Self> {
        MmapMut::map_anon(2 * Self::BYTES).map(Self)
    }

    /// The buffer: [`Self::BYTES`] long, and aligned to that size.
    pub fn bytes(&mut self) -> &mut [u8] {
        let gap = self.0.as_ptr().addr().wrapping_neg() % Self::BYTES;
        &mut self.0[gap..][..Self::BYTES]
    }
}
