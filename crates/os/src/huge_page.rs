//! Memory that can be physically contiguous, so that a disk gets one piece instead of hundreds.

use std::io;

use memmap2::MmapMut;

/// See [`System::huge_page`](crate::System::huge_page).
pub struct HugePage(pub(crate) MmapMut);

impl HugePage {
    /// The size of a transparent huge page where ordinary ones have 4 KiB.
    pub const BYTES: usize = 2 * 1024 * 1024;

    /// Maps twice the size, so that an aligned part fits. The rest is never touched, and takes no memory.
    pub(crate) fn map() -> io::Result<Self> {
        MmapMut::map_anon(2 * Self::BYTES).map(Self)
    }

    /// [`Self::BYTES`] at an address that is a multiple of that.
    pub fn bytes(&mut self) -> &mut [u8] {
        let gap = self.0.as_ptr().addr().wrapping_neg() % Self::BYTES;
        &mut self.0[gap..][..Self::BYTES]
    }
}
