//! The expiry times of messages. `timers::ttl` has the rules.
//!
//! `times` has the expiry of every message that has one. `due` is the timer index: it has only the messages
//! that can expire now.
//!
//! Invariant: `due` has every message with an expiry, unless it is leased, is deferred, or waits for a
//! wall-clock time (its time to live has not started then). In a topic, `due` is empty.

use super::Messages;
use crate::digest;
use crate::ids::{Sequence, TimestampMs};
use crate::queue::collections::due::DueSet;
use crate::queue::collections::run::Run;
use crate::queue::collections::seq_map::PackedMap;

#[derive(Debug, Default)]
pub(super) struct Expiries {
    times: PackedMap<TimestampMs, ()>,
    due: DueSet,
    /// Sum of the hashes of all times.
    pub(super) hash_sum: u64,
}

fn hash(sequence: Sequence, expires_ms: TimestampMs) -> u64 {
    digest::words(38, &[sequence, expires_ms])
}

impl Expiries {
    pub(super) fn is_empty(&self) -> bool {
        self.times.len() == 0
    }

    /// When a message expires, if it does.
    pub(super) fn of(&self, sequence: Sequence) -> Option<TimestampMs> {
        self.times.get(sequence)
    }

    /// Sets the expiry of a new message. Messages must come in sequence order. `is_running` starts its timer.
    pub(super) fn set(&mut self, sequence: Sequence, expires_ms: TimestampMs, is_running: bool) {
        self.times.push(sequence, expires_ms);
        self.hash_sum = self.hash_sum.wrapping_add(hash(sequence, expires_ms));
        if is_running {
            self.due.insert(expires_ms, sequence);
        }
    }

    /// Replaces a message's stored time with `begun(stored)`, and starts its timer. This starts the time to
    /// live of a message that waited for a wall-clock time.
    pub(super) fn start(&mut self, sequence: Sequence, begun: impl FnOnce(TimestampMs) -> TimestampMs) {
        let Some(time) = self.times.get_mut(sequence) else { return };
        let before = std::mem::replace(time, begun(*time));
        let sum = self.hash_sum.wrapping_sub(hash(sequence, before));
        self.hash_sum = sum.wrapping_add(hash(sequence, *time));
        self.due.insert(*time, sequence);
    }

    /// Stops the timer of a message that was leased or deferred. Its expiry time does not move.
    pub(super) fn pause(&mut self, sequence: Sequence) {
        if let Some(expires_ms) = self.of(sequence) {
            self.due.remove(expires_ms, sequence);
        }
    }

    /// Stops the timers of a run of messages that were leased.
    pub(super) fn pause_run(&mut self, run: Run) {
        if self.times.len() != 0 {
            run.iter().for_each(|sequence| self.pause(sequence));
        }
    }

    /// Restarts the timer of a message that is no longer leased or deferred.
    pub(super) fn resume(&mut self, sequence: Sequence) {
        if let Some(expires_ms) = self.of(sequence) {
            self.due.insert(expires_ms, sequence);
        }
    }

    /// Removes the expiry of a message that is gone, or can no longer expire. `was_running` says that it had
    /// a timer.
    #[inline]
    pub(super) fn forget(&mut self, sequence: Sequence, was_running: bool) {
        if self.times.len() == 0 {
            return;
        }
        let Some(removed) = self.times.remove(sequence, |()| ()) else { return };
        let expires_ms = removed.value;
        if was_running {
            self.due.remove(expires_ms, sequence);
        }
        self.hash_sum = self.hash_sum.wrapping_sub(hash(sequence, expires_ms));
    }

    /// Compresses the times of one chunk of 64 messages.
    pub(super) fn pack(&mut self, chunk: u64) {
        self.times.pack(chunk);
    }

    /// The next message to expire, with its time.
    pub(super) fn first(&self) -> Option<(TimestampMs, Sequence)> {
        self.due.first()
    }

    pub(super) fn first_from(&self, from_ms: TimestampMs) -> Option<(TimestampMs, Sequence)> {
        self.due.first_from(from_ms)
    }

    /// Frees a few entries during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.times.drop_first_chunk() | self.due.pop()
    }

    /// Whether both have the same messages and times. For tests.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.times.iter().eq(other.times.iter()) && self.due == other.due && self.hash_sum == other.hash_sum
    }
}

impl Messages {
    pub(in crate::queue) fn has_expiries(&self) -> bool {
        !self.table.expiries.is_empty()
    }

    /// Replaces the expiry of a message that has one. With `None`, the message never expires.
    pub(in crate::queue) fn replace_expiry(&mut self, sequence: Sequence, expires_ms: Option<TimestampMs>) {
        if self.expires_ms(sequence).is_none() {
            return;
        }
        // The empty change marks the message's checkpoint row as dirty, because that row stores the expiry.
        let is_running = self.table.change(sequence, |_| {}).is_some_and(|slot| slot.state.ttl_runs());
        let expiries = &mut self.table.expiries;
        expiries.pause(sequence);
        match expires_ms {
            // At least 1, because 0 means "never" in a checkpoint row.
            Some(expires_ms) => expiries.start(sequence, |_| expires_ms.max(1)),
            None => expiries.forget(sequence, false),
        }
        if !is_running {
            expiries.pause(sequence);
        }
    }
}
