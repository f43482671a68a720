//! Divides `limits.memory_bytes` among the parts of a node (docs/adr/0079).

use super::Limits;

const MIB: u64 = 1024 * 1024;
/// The minimum of `limits.memory_bytes`. A smaller container is treated as this large, so that its node still
/// starts.
pub(super) const BUDGET_BYTES_MIN: u64 = 128 * MIB;
/// The budget if the system's limit was not detected, as in the simulation, or is unavailable.
const BUDGET_BYTES_ASSUMED: u64 = 4096 * MIB;
/// Memory for the program itself, the caches of the log and the checkpoint store, and changes that are not
/// checkpointed yet.
const BASE_BYTES: u64 = 192 * MIB;

impl Limits {
    /// Sets the budget to the memory limit of the container or machine, unless `limits.memory_bytes` is set.
    pub fn detect_memory(&mut self) {
        if self.memory_bytes == 0 {
            self.memory_bytes =
                phalanx_os::memory_limit_bytes().map_or(0, |bytes| bytes.max(BUDGET_BYTES_MIN));
        }
    }

    /// The memory budget of the whole node, in bytes.
    #[must_use]
    pub fn memory_budget_bytes(&self) -> u64 {
        if self.memory_bytes == 0 { BUDGET_BYTES_ASSUMED } else { self.memory_bytes }
    }

    /// The memory for the remembered ids, producers and states of all replicas of the node, bytes.
    #[must_use]
    pub fn id_memory_bytes(&self) -> u64 {
        // A quarter holds about as many ids as the whole budget did in release 0.2, so an upgrade rejects
        // none.
        self.memory_budget_bytes() / 4
    }

    /// The memory for responses that native clients have not read, bytes.
    #[must_use]
    pub fn response_memory_bytes(&self) -> u64 {
        self.memory_budget_bytes() / 16
    }

    /// The memory for all gateways and the console, in bytes. Whatever they and the engine leave over is for
    /// the indexes of backlogs, temporary copies, and allocator overhead.
    #[must_use]
    pub fn gateway_memory_bytes(&self) -> u64 {
        let budget = self.memory_budget_bytes();
        budget.saturating_sub(self.engine_memory_bytes()).clamp(budget / 4, budget / 3)
    }

    /// The memory that the node may use without its gateways, in bytes. In a small container it exceeds the
    /// budget.
    #[must_use]
    pub fn engine_memory_bytes(&self) -> u64 {
        self.engine_memory_parts().iter().fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// The parts of [`Self::engine_memory_bytes`], with their names in metrics.
    pub(crate) fn engine_memory_parts(&self) -> [(&'static str, u64); 5] {
        [
            ("base", BASE_BYTES),
            ("payloads", self.payload_memory_bytes),
            ("requests", self.request_memory_bytes),
            ("responses", self.response_memory_bytes()),
            ("ids", self.id_memory_bytes()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateways_get_less_when_the_engine_gets_more_but_never_nothing() {
        for (budget_mib, payload_mib, gateway_mib) in
            [(0, 64, 1365), (1024, 64, 341), (3072, 64, 1024), (3072, 1024, 832), (128, 1024, 32)]
        {
            let limits = Limits {
                memory_bytes: budget_mib * MIB,
                payload_memory_bytes: payload_mib * MIB,
                ..Limits::default()
            };
            assert_eq!(limits.gateway_memory_bytes() / MIB, gateway_mib);
        }
    }
}
