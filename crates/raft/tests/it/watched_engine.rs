//! An engine that counts what passes, and lets a test decide when a copy or a checkpoint may store its rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, RwLock};
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, MemoryEngine, ValueHead};
use phalanx_storage::fail_point::{FailPoint, WriteKind, WriteStep};

use crate::cluster::eventually;

/// See the module.
#[derive(Default)]
pub struct WatchedEngine {
    rows: MemoryEngine,
    /// Values that were read by their keys, as the sender of a copy does, bytes.
    pub read_bytes: AtomicUsize,
    pub written_bytes: AtomicUsize,
    /// What the last hint asked to read ahead, bytes.
    pub read_ahead_bytes: AtomicUsize,
    /// No checkpoint is written while a test holds this for writing.
    pub checkpoints: RwLock<()>,
    /// No read-ahead ends while a test holds this for writing.
    pub read_aheads: RwLock<()>,
    gate: Mutex<Gate>,
    gate_changed: Condvar,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Gate {
    #[default]
    Open,
    Closed,
    /// Rows wait at it.
    Holding,
    Passing,
    Failing,
}

impl WatchedEngine {
    pub fn close_gate(&self) {
        self.set(Gate::Closed);
    }

    pub fn open_gate(&self) {
        self.set(Gate::Open);
    }

    pub fn holds_rows(&self) -> bool {
        *self.gate.lock() == Gate::Holding
    }

    pub fn wait_for_rows(&self) {
        eventually("rows of a copy", || self.holds_rows().then_some(()));
    }

    /// Lets the next rows be stored.
    pub fn pass_rows(&self) {
        self.wait_for_rows();
        self.set(Gate::Passing);
    }

    /// Fails the next rows, which ends their call.
    pub fn fail_rows(&self) {
        self.wait_for_rows();
        self.set(Gate::Failing);
    }

    fn set(&self, gate: Gate) {
        *self.gate.lock() = gate;
        self.gate_changed.notify_all();
    }
}

impl Engine for WatchedEngine {
    fn write(&self, batch: Vec<(Vec<u8>, Option<Bytes>)>) -> Result<(), Error> {
        let bytes = batch.iter().filter_map(|(_, value)| value.as_ref()).map(Bytes::len).sum();
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.rows.write(batch)
    }

    fn flush(&self) -> Result<(), Error> {
        self.rows.flush()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let value = self.rows.get(key)?;
        self.read_bytes.fetch_add(value.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        Ok(value)
    }

    fn get_head(&self, key: &[u8]) -> Result<Option<ValueHead>, Error> {
        self.rows.get_head(key)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        self.rows.scan(start, end, rows_max, bytes_max)
    }

    fn read_ahead(&self, _: &[u8], _: &[u8], bytes: usize) {
        drop(self.read_aheads.read());
        self.read_ahead_bytes.store(bytes, Ordering::Relaxed);
    }

    fn disk_bytes(&self) -> u64 {
        self.rows.disk_bytes()
    }

    fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        if point == FailPoint::new(WriteKind::Checkpoint, WriteStep::Before) {
            drop(self.checkpoints.read());
        }
        let mut gate = self.gate.lock();
        if point != FailPoint::new(WriteKind::Install, WriteStep::Before) {
            return Ok(());
        }
        self.gate_changed.wait_while(&mut gate, |gate| !matches!(gate, Gate::Open | Gate::Closed));
        if *gate == Gate::Closed {
            *gate = Gate::Holding;
            self.gate_changed.wait_while(&mut gate, |gate| *gate == Gate::Holding);
        }
        let verdict = *gate;
        if verdict != Gate::Open {
            *gate = Gate::Closed;
            self.gate_changed.notify_all();
        }
        if verdict == Gate::Failing {
            let source = Arc::new(std::io::Error::other("planted"));
            return Err(Error::Io { operation: "write", path: "rows".into(), source });
        }
        Ok(())
    }
}
