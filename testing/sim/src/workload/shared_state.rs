//! What the clients share with the world outside.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::Backup;

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The queues are being created.
    Prepare,
    /// Clients send, consume and misbehave.
    Work,
    /// No client sends any more, and consumers take everything.
    Drain,
    /// Clients stop.
    Stopped,
}

/// What the clients share with the world outside. Clones share it, too.
#[derive(Clone, Default)]
pub struct SharedState {
    phase: Arc<AtomicU8>,
    /// All queues exist.
    pub prepared: Arc<AtomicBool>,
    /// Clients that still send, or wait for an outcome.
    pub sending: Arc<AtomicUsize>,
    /// The clients have failed over to a restored backup.
    pub is_restored: Arc<AtomicBool>,
    /// The last backup that was made.
    pub backup: Arc<Mutex<Option<Backup>>>,
    messages: Arc<AtomicU64>,
    identities: Arc<AtomicU64>,
}

impl SharedState {
    /// The current phase.
    pub fn phase(&self) -> Phase {
        match self.phase.load(Relaxed) {
            0 => Phase::Prepare,
            1 => Phase::Work,
            2 => Phase::Drain,
            _ => Phase::Stopped,
        }
    }

    /// Begins a phase.
    pub fn begin_phase(&self, stage: Phase) {
        self.phase.store(stage as u8, Relaxed);
    }

    /// A new id for a consumer, producer or request, unique in this run.
    pub(super) fn new_id(&self) -> u64 {
        self.identities.fetch_add(1, Relaxed) + 1
    }

    /// A new message number, unique in this run.
    pub(super) fn new_message_number(&self) -> u64 {
        self.messages.fetch_add(1, Relaxed) + 1
    }
}
