//! The memory that connections may hold.

use phalanx_gateway::metrics::IntGauge;
use phalanx_gateway::{MemoryPool, MemoryShare, Reservation};

/// What the handlers of one connection may hold of its input before it stops reading, bytes.
const CONNECTION_INPUT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The budgets that all connections of a listener share.
#[derive(Clone)]
pub struct Budgets {
    /// Whole messages that handlers hold. While it is full, each connection reads one at a time.
    pub input: MemoryPool,
    /// Messages whose last frame is missing. Waiting would free none, so it closes who exceeds it.
    pub unfinished: MemoryPool,
    /// What peers have not read yet.
    pub output: MemoryPool,
}

/// Counts a message until it is dropped. The connection may stop reading meanwhile, so it must not be kept
/// for something that needs more frames, such as the end of a transaction.
pub struct InputMemory {
    _of_connection: Reservation,
    _of_listener: Reservation,
}

/// The input of one connection.
pub(super) struct InputBudget {
    pub(super) connection: MemoryPool,
    pub(super) listener: MemoryPool,
}

impl Budgets {
    pub fn new(memory: &MemoryShare, send_bytes: &IntGauge, output: &MemoryPool) -> Self {
        let send_pool = |name| memory.pool(name, Some(send_bytes));
        Self { input: send_pool("input"), unfinished: send_pool("arriving"), output: output.clone() }
    }
}

impl InputBudget {
    pub(super) fn new(listener: &MemoryPool) -> Self {
        Self { connection: MemoryPool::new(CONNECTION_INPUT_BYTES_MAX, None), listener: listener.clone() }
    }

    pub(super) fn count(&self, bytes: usize) -> InputMemory {
        let count = |pool: &MemoryPool| {
            let mut reservation = pool.empty_reservation();
            reservation.grow(bytes);
            reservation
        };
        InputMemory { _of_connection: count(&self.connection), _of_listener: count(&self.listener) }
    }

    pub(super) fn has_room(&self) -> bool {
        self.connection.used_bytes() < self.level_bytes()
    }

    pub(super) async fn wait_for_room(&self) {
        self.connection.wait_below(self.level_bytes()).await;
    }

    fn level_bytes(&self) -> usize {
        if self.listener.is_full() { 1 } else { CONNECTION_INPUT_BYTES_MAX }
    }
}
