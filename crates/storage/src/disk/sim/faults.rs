//! The faults of the simulated disk, all derived from one seed.

use crate::fail_point::FailPoint;

/// The injected faults and the disk's random numbers (splitmix64: one word of state, so runs can be
/// repeated).
pub(super) struct Faults {
    random: u64,
    /// Operations so far that change or sync something.
    pub(super) operations: u64,
    /// The operation at which the power fails.
    pub(super) power_cut_at: Option<u64>,
    /// The power has failed and is not back yet.
    pub(super) is_power_off: bool,
    /// Syncs to go until one fails.
    pub(super) fail_sync_in: Option<u64>,
    /// Whether syncs report success without doing anything.
    pub(super) lies: bool,
    /// The file system has no hard links.
    pub(super) refuses_links: bool,
    /// Bytes by which files may still grow.
    pub(super) free_bytes: Option<u64>,
    /// The fail point at which the process ends, and how often it is passed before.
    pub(super) fail_point: Option<(FailPoint, u64)>,
}

impl Faults {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: seed,
            operations: 0,
            power_cut_at: None,
            is_power_off: false,
            fail_sync_in: None,
            lies: false,
            refuses_links: false,
            free_bytes: None,
            fail_point: None,
        }
    }

    pub(super) fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Chance, in eighths, that an unsynced block survives this power cut: anything from none to all.
    pub(super) fn survival_eighths(&mut self) -> u64 {
        self.random() % 9
    }

    /// Counts an operation; true if the power fails during it.
    pub(super) fn count_operation(&mut self) -> bool {
        let number = self.operations;
        self.operations += 1;
        if self.power_cut_at == Some(number) {
            self.is_power_off = true;
            self.power_cut_at = None;
        }
        self.is_power_off
    }

    /// True if the process ends at this fail point.
    pub(super) fn ends_at(&mut self, point: FailPoint) -> bool {
        match &mut self.fail_point {
            Some((armed, 0)) if *armed == point => {
                self.fail_point = None;
                self.is_power_off = true;
            }
            Some((armed, passes)) if *armed == point => *passes -= 1,
            _ => {}
        }
        self.is_power_off
    }

    pub(super) fn sync_fails(&mut self) -> bool {
        match self.fail_sync_in {
            Some(0) => {
                self.fail_sync_in = None;
                true
            }
            Some(count) => {
                self.fail_sync_in = Some(count - 1);
                false
            }
            None => false,
        }
    }
}
