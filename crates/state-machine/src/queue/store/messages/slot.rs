//! The `Slot`: the metadata and state of one message, without its payload.
//!
//! Every message of a backlog has a slot in memory, so it has a small fixed size. It shrinks further while
//! the payload is only on disk (see `packing`). `tests/it/memory.rs` enforces a limit on the memory per
//! waiting message.

use super::delayed::DueTime;
use super::groups::NO_GROUP;
use crate::digest;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{PRIORITY_MAX, PRIORITY_MIN};
use crate::queue::collections::columns::{Columns, Row};
use crate::queue::collections::seq_map::Pack;
use crate::queue::delivery::suspects::LossRecord;
use crate::reply::ParkReason;

/// The state of a live message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub(in crate::queue) enum SlotState {
    /// Deliverable, after the earlier messages of its group.
    #[default]
    Ready,
    /// Leased to a consumer. `state_value` is the token.
    Leased,
    /// Delayed. `state_value` is the machine time at which it is due.
    Delayed,
    /// Delayed. `state_value` is the wall-clock time at which it is due.
    DelayedByWallClock,
    /// Delivered to nobody. `state_value` says why: see [`Slot::park_reason`].
    Parked,
    /// On its way to another queue. `state_value` is its number in the outbox.
    Leaving,
}

impl SlotState {
    /// The reverse of `as u8`.
    fn from_byte(byte: u8) -> Self {
        let others = [Self::Leased, Self::Delayed, Self::DelayedByWallClock, Self::Parked, Self::Leaving];
        others.into_iter().find(|state| *state as u8 == byte).unwrap_or(Self::Ready)
    }

    /// Whether a message can expire in this state.
    pub(in crate::queue) fn ttl_runs(self) -> bool {
        !matches!(self, Self::Leased | Self::DelayedByWallClock | Self::Parked)
    }
}

/// The priority and three flags of a message. The first byte has two flags and the low five bits of the
/// priority. The second has the high three bits and `SEEN`, which share a byte with the state in a packed
/// slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SlotFlags(u8, u8);

impl SlotFlags {
    const PRIORITY: u8 = 0x1f;
    const HIGH_PRIORITY: u8 = !Self::PRIORITY;
    /// The sign of the priority, whose other bits are its magnitude.
    const NEGATIVE: u8 = 1 << 5;
    /// Later messages of the group may overtake this one: see `overtaken`. In a topic, this applies in each
    /// subscription.
    const OVERTAKEN: u8 = 1 << 6;
    /// The message deletes its key. Only in a compacted topic.
    const TOMBSTONE: u8 = 1 << 7;
    /// In the second byte: an application has seen the message, and released it.
    const SEEN: u8 = 1 << 4;

    pub(super) fn new(priority: i32, is_tombstone: bool, is_overtaken: bool) -> Self {
        let tombstone = if is_tombstone { Self::TOMBSTONE } else { 0 };
        let sign = if priority < 0 { Self::NEGATIVE } else { 0 };
        let priority = priority.max(PRIORITY_MIN).unsigned_abs().min(PRIORITY_MAX) as u8;
        let flags = Self((priority & Self::PRIORITY) | sign | tombstone, priority & Self::HIGH_PRIORITY);
        if is_overtaken { flags.with_overtaken() } else { flags }
    }

    pub(super) fn with_overtaken(self) -> Self {
        Self(self.0 | Self::OVERTAKEN, self.1)
    }

    pub(super) fn is_overtaken(self) -> bool {
        self.0 & Self::OVERTAKEN != 0
    }

    pub(super) fn with_seen(self, is_seen: bool) -> Self {
        Self(self.0, if is_seen { self.1 | Self::SEEN } else { self.1 & !Self::SEEN })
    }

    pub(super) fn is_seen(self) -> bool {
        self.1 & Self::SEEN != 0
    }

    pub(super) fn priority(self) -> i32 {
        let magnitude = i32::from((self.0 & Self::PRIORITY) | (self.1 & Self::HIGH_PRIORITY));
        if self.0 & Self::NEGATIVE == 0 { magnitude } else { -magnitude }
    }
}

/// The metadata and state of one message. Only [`Messages`](super::Messages) changes it.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Slot {
    /// Hash of the immutable part: sequence, payload, group and enqueue time.
    pub(in crate::queue) base_hash: u64,
    pub(in crate::queue) enqueued_ms: TimestampMs,
    /// A token, due time, outbox number or park reason, depending on `state`.
    pub(in crate::queue) state_value: u64,
    /// The next and the previous message in the group's chain; 0 = none.
    pub(in crate::queue) next: Sequence,
    pub(super) prev: Sequence,
    pub(in crate::queue) payload_bytes: u32,
    /// The part of `payload_bytes` that is the body. 0 in a subscription, which has no limit on body bytes.
    pub(in crate::queue) body_bytes: u32,
    /// The index of the interned ordering key, or [`NO_GROUP`].
    pub(in crate::queue) group: u32,
    /// Deliveries that were attempts, or may have been: see [`Slot::proven_attempts`].
    pub(in crate::queue) attempts: u32,
    pub(in crate::queue) state: SlotState,
    pub(in crate::queue) losses: LossRecord,
    /// Whether the payload is only in the checkpoint or in the topic, and not in memory here.
    pub(super) spilled: bool,
    pub(super) flags: SlotFlags,
}

impl Default for Slot {
    fn default() -> Self {
        Self {
            base_hash: 0,
            enqueued_ms: 0,
            state_value: 0,
            next: 0,
            prev: 0,
            payload_bytes: 0,
            body_bytes: 0,
            group: NO_GROUP,
            attempts: 0,
            state: SlotState::Ready,
            losses: LossRecord::default(),
            spilled: false,
            flags: SlotFlags::default(),
        }
    }
}

impl Pack for Slot {
    /// Encodes the slot so that the usual values of a message on disk become 0, which takes no space. Page
    /// indexes store this layout.
    fn to_row(&self) -> Row {
        let Self {
            base_hash,
            enqueued_ms,
            state_value,
            next,
            prev,
            payload_bytes,
            body_bytes,
            group,
            attempts,
            state,
            losses,
            spilled,
            flags,
        } = *self;
        let small = u32::from_le_bytes([flags.0, u8::from(!spilled), state as u8 | flags.1, losses.byte()]);
        let small = u64::from(attempts) << u32::BITS | u64::from(small);
        // `NO_GROUP` becomes 0, and every other group its index plus 1.
        let group = group.wrapping_sub(NO_GROUP);
        // Store the envelope (payload minus body), which varies less than the body. Add 1, so that 0 means no
        // body.
        let envelope = if body_bytes == 0 { 0 } else { u64::from(payload_bytes - body_bytes) + 1 };
        let mut sizes = u64::from(payload_bytes);
        // A ready message has no `state_value`, so the envelope can use that column, where it takes only the
        // bits that vary.
        let mut last = envelope;
        if state != SlotState::Ready {
            sizes |= envelope << u32::BITS;
            last = state_value;
        }
        [base_hash, enqueued_ms, sizes, small, group.into(), next, prev, last]
    }

    #[inline]
    fn from_row([base_hash, enqueued_ms, sizes, small, group, next, prev, last]: Row) -> Self {
        let [flags, is_resident, state, losses] = (small as u32).to_le_bytes();
        let flags = SlotFlags(flags, state & (SlotFlags::HIGH_PRIORITY | SlotFlags::SEEN));
        let state = state & !flags.1;
        let is_ready = state == SlotState::Ready as u8;
        let envelope = if is_ready { last } else { sizes >> u32::BITS } as u32;
        Self {
            base_hash,
            enqueued_ms,
            state_value: if is_ready { 0 } else { last },
            next,
            prev,
            payload_bytes: sizes as u32,
            body_bytes: envelope.checked_sub(1).map_or(0, |envelope| sizes as u32 - envelope),
            group: (group as u32).wrapping_add(NO_GROUP),
            attempts: (small >> u32::BITS) as u32,
            state: SlotState::from_byte(state),
            losses: LossRecord::from_byte(losses),
            spilled: is_resident == 0,
            flags,
        }
    }
}

/// Hash of the immutable part of a message.
pub(super) fn base_hash(
    sequence: Sequence,
    enqueued_ms: TimestampMs,
    payload: &[u8],
    group_hash: u64,
) -> u64 {
    digest::words(1, &[sequence, enqueued_ms, digest::bytes(payload), group_hash])
}

/// The length of the body in a payload, which is an encoded `phalanx.v1.Message`. Encoders write fields in
/// the order of their numbers, so the body comes first unless it is empty, and nothing else needs decoding.
#[inline]
pub(crate) fn body_bytes(payload: &[u8]) -> u32 {
    /// The protobuf key of field 1, length-delimited.
    const BODY_KEY: u8 = 0x0a;
    let Some(mut rest) = payload.strip_prefix(&[BODY_KEY]) else { return 0 };
    prost::encoding::decode_varint(&mut rest).map_or(0, |length| length.min(rest.len() as u64) as u32)
}

impl Slot {
    /// The column of a packed slot that holds its flags, state and attempts.
    const SMALL_COLUMN: usize = 3;
    /// The column of a packed slot that holds its group plus 1; 0 = none.
    pub(super) const GROUP_COLUMN: usize = 4;

    /// Whether all these packed slots are ready for their first delivery, without a group or a priority.
    pub(super) fn are_plain(columns: &Columns) -> bool {
        columns.is_zero(Self::SMALL_COLUMN) && columns.is_zero(Self::GROUP_COLUMN)
    }

    /// The slot as it would be loaded from its page alone: ready, and with the payload on disk.
    #[inline]
    pub(super) fn as_in_page(&self) -> Self {
        Self {
            base_hash: self.base_hash,
            enqueued_ms: self.enqueued_ms,
            payload_bytes: self.payload_bytes,
            body_bytes: self.body_bytes,
            group: self.group,
            spilled: self.payload_bytes != 0,
            flags: SlotFlags::new(self.priority(), self.is_tombstone(), false),
            ..Self::default()
        }
    }

    /// Whether a row is the packed form of what [`Self::as_in_page`] returns.
    #[inline]
    pub(super) fn is_as_in_page(&[_, _, sizes, small, _, next, prev, envelope]: &Row) -> bool {
        let is_resident = u64::from(sizes == 0) << u8::BITS;
        let flags = SlotFlags::PRIORITY | SlotFlags::NEGATIVE | SlotFlags::TOMBSTONE;
        let of_page = [flags, 0, SlotFlags::HIGH_PRIORITY, 0];
        small & !u64::from(u32::from_le_bytes(of_page)) == is_resident
            && next | prev | sizes >> u32::BITS == 0
            && envelope <= sizes
    }

    /// The bytes that this message counts towards `ready_bytes_max`.
    #[inline]
    pub(in crate::queue) fn ready_bytes(&self) -> u64 {
        if self.state == SlotState::Ready { self.body_bytes.into() } else { 0 }
    }

    /// The message's contribution to the digest. Its lease is hashed separately.
    #[inline]
    pub(super) fn hash(&self) -> u64 {
        let state_bit: u64 = match self.state {
            SlotState::Ready | SlotState::Leased | SlotState::Delayed => 0,
            SlotState::Parked => 1 << 41,
            SlotState::Leaving => 1 << 47,
            SlotState::DelayedByWallClock => 1 << 48,
        };
        let priority_bits = u64::from(self.flags.0 & SlotFlags::PRIORITY) << 42
            | u64::from(self.flags.0 & SlotFlags::NEGATIVE) << 44
            | u64::from(self.flags.1) << 51;
        let state_bits = state_bit | u64::from(self.is_overtaken()) << 40 | priority_bits;
        let changing = state_bits | (u64::from(self.attempts) << 8) | u64::from(self.losses.byte());
        let hash = digest::mix(self.base_hash, changing);
        if self.due_ms().is_some() { digest::mix(hash, self.state_value) } else { hash }
    }

    /// Whether the message needs an entry in the state row of its page.
    pub(super) fn needs_state_row(&self) -> bool {
        let has_own_state =
            !matches!(self.state, SlotState::Ready | SlotState::Leased) || self.is_overtaken();
        self.was_delivered() || self.losses != LossRecord::default() || has_own_state
    }

    /// Whether the next delivery is a redelivery. A release counts only if it says that the message was seen.
    #[inline]
    pub(in crate::queue) fn was_delivered(&self) -> bool {
        self.attempts != 0 || self.flags.is_seen()
    }

    pub(in crate::queue) fn is_tombstone(&self) -> bool {
        self.flags.0 & SlotFlags::TOMBSTONE != 0
    }

    pub(in crate::queue) fn is_overtaken(&self) -> bool {
        self.flags.is_overtaken()
    }

    pub(in crate::queue) fn priority(&self) -> i32 {
        self.flags.priority()
    }

    /// Marks a message that has left its group's chain as overtaken. Does nothing unless `is_grouped`.
    pub(super) fn mark_overtaken(&mut self, is_grouped: bool) {
        if is_grouped {
            self.flags = self.flags.with_overtaken();
            self.prev = 0;
            self.next = 0;
        }
    }

    /// The number of deliveries that are known to have been attempts. The others ended when a consumer was
    /// lost with several messages in flight.
    pub(in crate::queue) fn proven_attempts(&self) -> u32 {
        self.attempts.saturating_sub(self.losses.unproven())
    }

    /// Why the message is parked; `Unspecified` if it is not.
    pub(in crate::queue) fn park_reason(&self) -> ParkReason {
        let why = i32::try_from(self.state_value).ok().filter(|_| self.state == SlotState::Parked);
        why.and_then(|why| ParkReason::try_from(why).ok()).unwrap_or(ParkReason::Unspecified)
    }

    /// When the message is due, if it is delayed.
    pub(in crate::queue) fn until(&self) -> Option<DueTime> {
        match self.state {
            SlotState::Delayed => Some(DueTime::Machine(self.state_value)),
            SlotState::DelayedByWallClock => Some(DueTime::Wall(self.state_value)),
            SlotState::Ready | SlotState::Leased | SlotState::Parked | SlotState::Leaving => None,
        }
    }

    /// The timestamp of [`Self::until`], on whichever clock it uses.
    pub(in crate::queue) fn due_ms(&self) -> Option<TimestampMs> {
        self.until().map(DueTime::ms)
    }

    /// Delays the message, if a time is given.
    pub(super) fn delay(&mut self, until: Option<DueTime>) {
        if let Some(until) = until {
            self.state = until.state();
            self.state_value = until.ms();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_message_keeps_each_priority() {
        for priority in PRIORITY_MIN..=PRIORITY_MAX.cast_signed() {
            let flags = SlotFlags::new(priority, true, true);
            let slot = Slot::from_row(Slot { flags, state: SlotState::Leaving, ..Slot::default() }.to_row());
            assert_eq!((slot.priority(), slot.flags, slot.state), (priority, flags, SlotState::Leaving));
            assert!(Slot::is_as_in_page(&slot.as_in_page().to_row()));
            let seen = Slot::from_row(Slot { flags: flags.with_seen(true), ..slot }.to_row());
            assert_eq!((seen.priority(), seen.was_delivered(), seen.state), (priority, true, slot.state));
        }
    }

    #[test]
    fn a_packed_message_keeps_its_sizes_in_each_state() {
        for (state, state_value) in [(SlotState::Ready, 0), (SlotState::Delayed, u64::MAX)] {
            for body_bytes in [0, 1, 298, 300] {
                let slot = Slot { state, state_value, payload_bytes: 300, body_bytes, ..Slot::default() };
                assert_eq!(format!("{:?}", Slot::from_row(slot.to_row())), format!("{slot:?}"));
            }
        }
    }
}
