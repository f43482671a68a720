//! Group states: a few bytes that a consumer stores with an ordering group, like the session state of Service
//! Bus. It sets them in the transaction that acknowledges one of the group's messages, or while it has a hold
//! on the group.
//!
//! Every delivery of the group carries the state, unless its consumer has a hold.
//!
//! Messages without an ordering key share one state. A state stays until a consumer empties it or the queue
//! is deleted, even when the group has no messages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use crate::command::{HeldState, Settle};
use crate::digest;
use crate::ids::{TimestampMs, Token};
use crate::invariants::ensure;
use crate::limits::{
    GROUP_KEY_BYTES_MAX, GROUP_STATE_BYTES_MAX, GROUP_STATE_OVERHEAD_BYTES, GROUP_STATES_ALLOWANCE,
    GROUP_STATES_BYTES_ALLOWANCE, HELD_STATE_BYTES_MAX, MessageLimits,
};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::queue::collections::lazy::shared_default;
use crate::queue::persist::rows::RowWriter;
use crate::queue::room::{MemoryQuota, Shortage};
use crate::reply::Rejection;
use crate::rows::{GroupStateRow, Table};
use crate::wall_clock::ApplyTime;

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct GroupStates {
    by_key: BTreeMap<Bytes, GroupStateRow>,
    /// The total size of all keys and states.
    bytes: u64,
    /// Sum of the hashes of all.
    hash_sum: u64,
    /// Keys of those that changed since the last checkpoint.
    dirty: BTreeSet<Bytes>,
}

shared_default!(GroupStates);

fn hash(key: &[u8], row: &GroupStateRow) -> u64 {
    let hash = digest::words(53, &[digest::bytes(key), digest::bytes(&row.state)]);
    if row.updated_ms == 0 { hash } else { digest::mix(hash, row.updated_ms) }
}

fn size(key: &[u8], state: &[u8]) -> u64 {
    (key.len() + state.len()) as u64
}

/// What so many states count beyond the allowances.
fn excess_bytes(count: u64, bytes: u64) -> u64 {
    count.saturating_sub(GROUP_STATES_ALLOWANCE) * GROUP_STATE_OVERHEAD_BYTES
        + bytes.saturating_sub(GROUP_STATES_BYTES_ALLOWANCE)
}

/// What so many states count in the node's memory.
fn memory_bytes(count: u64, bytes: u64) -> u64 {
    count * GROUP_STATE_OVERHEAD_BYTES + bytes
}

impl GroupStates {
    pub(in crate::queue) fn memory_bytes(&self) -> u64 {
        memory_bytes(self.by_key.len() as u64, self.bytes)
    }

    /// What they count in the queue's size.
    pub(in crate::queue) fn excess_bytes(&self) -> u64 {
        excess_bytes(self.by_key.len() as u64, self.bytes)
    }

    pub(in crate::queue) fn hash_sum(&self) -> u64 {
        self.hash_sum
    }

    #[inline]
    pub(in crate::queue) fn get(&self, key: &[u8]) -> Option<Box<Bytes>> {
        if self.by_key.is_empty() {
            None
        } else {
            self.by_key.get(key).map(|row| Box::new(row.state.clone()))
        }
    }

    /// The keys following `after`, each with the time of its state.
    pub(in crate::queue) fn keys_after(&self, after: &[u8]) -> impl Iterator<Item = (&Bytes, TimestampMs)> {
        let later = self.by_key.range::<[u8], _>((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(key, row)| (key, row.updated_ms))
    }

    /// Sets the state of a key; an empty one removes it.
    fn put(&mut self, key: Bytes, state: &[u8], updated_ms: TimestampMs) {
        if let Some(before) = self.by_key.remove(&key) {
            self.hash_sum = self.hash_sum.wrapping_sub(hash(&key, &before));
            self.bytes -= size(&key, &before.state);
        }
        self.dirty.insert(key.clone());
        if !state.is_empty() {
            // A copy: the state is a slice of a whole entry or row.
            let row = GroupStateRow { state: Bytes::copy_from_slice(state), updated_ms };
            self.hash_sum = self.hash_sum.wrapping_add(hash(&key, &row));
            self.bytes += size(&key, state);
            self.by_key.insert(key, row);
        }
    }

    /// How many rows changed.
    pub(in crate::queue) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }

    /// Writes the rows that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for key in std::mem::take(&mut self.dirty) {
            match self.by_key.get(&key) {
                Some(row) => rows.put(Table::GroupStates, &[&key], row),
                None => rows.delete(Table::GroupStates, &[&key]),
            }
        }
    }

    /// Loads a state from the checkpoint; `key` is the end of the row's key.
    pub(in crate::queue) fn load_row(&mut self, key: &[u8], row: &GroupStateRow) -> Result<(), LoadError> {
        let is_bounded =
            key.len() <= GROUP_KEY_BYTES_MAX && (1..=HELD_STATE_BYTES_MAX).contains(&row.state.len());
        ensure(is_bounded, "a group's state beyond all bounds")?;
        self.put(Bytes::copy_from_slice(key), &row.state, row.updated_ms);
        self.dirty.clear();
        Ok(())
    }

    /// What keeps these states from replacing the earlier ones. There is always room for states that do not
    /// grow. Messages take none of it, since a consumer may have to set a state before it removes one.
    fn shortage(&self, updates: &GroupStateUpdates<'_>, room: MemoryQuota, level: u32) -> Option<Shortage> {
        let before = (self.by_key.len() as u64, self.bytes);
        let (mut count, mut bytes) = before;
        for (key, state) in updates {
            if !state.is_empty() {
                count += 1;
                bytes += size(key, state);
            }
        }
        for (key, old) in updates.keys().filter_map(|key| self.by_key.get_key_value(key)) {
            count -= 1;
            bytes -= size(key, &old.state);
        }
        if count <= before.0 && bytes <= before.1 {
            return None;
        }
        let is_allowed = count <= before.0.max(GROUP_STATES_ALLOWANCE)
            && bytes <= before.1.max(GROUP_STATES_BYTES_ALLOWANCE);
        let shortage = if is_allowed { None } else { room.shortage(excess_bytes(count, bytes), false) };
        shortage.or_else(|| room.memory_shortage(memory_bytes(count, bytes), level))
    }

    /// Bytes that a delivery of the group carries.
    pub(in crate::queue) fn bytes_of(&self, key: &[u8]) -> u64 {
        self.by_key.get(key).map_or(0, |row| row.state.len() as u64)
    }

    pub(in crate::queue) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(in crate::queue) fn pop(&mut self) -> bool {
        self.by_key.pop_first().is_some()
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(in crate::queue) fn check(&self) -> Result<(), String> {
        let mut expected = Self::default();
        self.by_key.iter().for_each(|(key, row)| expected.put(key.clone(), &row.state, row.updated_ms));
        let counts = (expected.by_key.len(), expected.bytes, expected.hash_sum);
        if counts == (self.by_key.len(), self.bytes, self.hash_sum) {
            Ok(())
        } else {
            Err("states of groups are wrong".into())
        }
    }
}

/// The states that a transaction sets in one queue, by ordering key.
pub(crate) type GroupStateUpdates<'a> = BTreeMap<Bytes, &'a Bytes>;

impl Queue {
    /// Collects the states that a part of a transaction sets. The part must have passed `check_settle`.
    ///
    /// # Errors
    /// `Invalid` if a state is too long, or belongs to more than one delivery.
    pub(crate) fn collect_group_states<'a>(
        &self,
        settle: &'a Settle,
        all: &mut GroupStateUpdates<'a>,
    ) -> Result<(), Rejection> {
        for item in &settle.items {
            let Some(state) = &item.group_state else { continue };
            let [range] = item.tokens.as_slice() else {
                return Err(Rejection::Invalid("a state goes with a single delivery".into()));
            };
            if state.len() > GROUP_STATE_BYTES_MAX {
                let text = format!("a state of {} bytes, at most {GROUP_STATE_BYTES_MAX}", state.len());
                return Err(Rejection::Invalid(text));
            }
            all.insert(self.key_of_lease(range.first), state);
        }
        Ok(())
    }

    /// The key of the group whose state a holder sets in a transaction.
    ///
    /// # Errors
    /// `HoldLost`, or `Invalid` if the state is too long.
    pub(crate) fn check_held_state(&self, held: &HeldState, now: ApplyTime) -> Result<Bytes, Rejection> {
        let bytes_max = MessageLimits::at(now.level).held_state_bytes;
        if held.state.len() > bytes_max {
            let text = format!("a state of {} bytes, at most {bytes_max}", held.state.len());
            return Err(Rejection::Invalid(text));
        }
        Ok(self.live_hold(held.consumer, now.ms)?.1.group.clone())
    }

    pub(crate) fn set_held_state(&mut self, held: &HeldState, now: ApplyTime) {
        if let Ok(key) = self.check_held_state(held, now) {
            self.group_states.put(key, &held.state, now.wall.wall_ms(now.ms).max(1));
        }
    }

    /// Whether there is room for all states that a transaction sets here.
    ///
    /// # Errors
    /// `QueueFull`.
    pub(crate) fn check_room_for_group_states(
        &self,
        updates: &GroupStateUpdates<'_>,
        room: MemoryQuota,
        level: u32,
    ) -> Result<(), Rejection> {
        let Some(shortage) = self.group_states.shortage(updates, room, level) else { return Ok(()) };
        Err(Rejection::QueueFull(shortage.describe(
            "group states",
            format_args!(
                "it keeps states of at most {GROUP_STATES_ALLOWANCE} groups and \
                 {GROUP_STATES_BYTES_ALLOWANCE} bytes"
            ),
        )))
    }

    /// Sets the state of a group: that of the message that is leased under a token.
    pub(in crate::queue) fn set_group_state(&mut self, token: Token, state: &Bytes) {
        let key = self.key_of_lease(token);
        self.group_states.put(key, state, 0);
    }

    /// Bytes that the state adds to a delivery.
    pub(in crate::queue) fn group_state_bytes(&self, group: u32) -> u64 {
        if self.group_states.is_empty() {
            0
        } else {
            self.group_states.bytes_of(&self.messages.groups().key(group))
        }
    }

    fn key_of_lease(&self, token: Token) -> Bytes {
        let slot = self.messages.leases().get(token).and_then(|lease| self.messages.get(lease.sequence));
        slot.map_or_else(Bytes::new, |slot| self.messages.key_of(&slot))
    }
}
