//! Memory grants: holds deliveries back until their consumer has reserved memory for them.
//!
//! A gateway reserves memory, and *grants* that many bytes to its stream. A leased message waits here until
//! the grant covers it, and its body is not read or copied before. The stream reports in `GrantStatus` how
//! much the next delivery needs. Grants do not go through the log.
//!
//! Deliveries that wait for too long are released, so that they cost no attempt and can go to other
//! consumers. That takes three steps, each after the reply to the previous one: close the window, release,
//! and reopen the window when the grant has come. With an open window, a later message of an ordering group
//! could overtake a released one.

use std::collections::VecDeque;

use phalanx_proto::grant::{self, DELIVERY_OVERHEAD_BYTES};
use phalanx_proto::v1;
use phalanx_state_machine::ids::{TimestampMs, Token};
use phalanx_state_machine::reply::{Delivery, Payload};

use crate::api::messages::limits::FRAME_DELIVERIES_MAX;
use crate::replica::dispatch::StreamEvent;

/// The grant of one stream, and the deliveries that wait for it.
#[derive(Default)]
pub(super) struct Grants {
    /// How long a delivery may wait for a grant.
    wait_ms: u64,
    /// Granted bytes that no delivery has spent yet.
    left_bytes: u64,
    /// The waiting deliveries in order of token, each with the time at which it is released. The consumer's
    /// window bounds their number.
    waiting: VecDeque<(TimestampMs, Delivery)>,
    waiting_bytes: u64,
    /// Whether the end of a drain is queued behind the waiting deliveries.
    is_drained: bool,
    /// Whether the window was closed during the current drain, so that ready messages may have been missed.
    is_drain_incomplete: bool,
    phase: Phase,
    /// The grant that reopens the window: the size of the first released delivery.
    lacking_bytes: u64,
    /// Whether the consumer has asked to release the waiting deliveries.
    is_unwanted: bool,
    /// Whether the consumer has asked to get the unused grant back.
    is_revoked: bool,
    /// The size of the next delivery, as last reported to the consumer.
    reported_bytes: u64,
}

/// The state of the consumer's window in the three steps of a release.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// The command that closes the window is in flight.
    Closing,
    /// The command that releases the waiting deliveries is in flight.
    Releasing,
    /// The window stays closed until the grant suffices.
    Closed,
}

impl Grants {
    pub(super) fn new(wait_ms: u64) -> Self {
        Self { wait_ms, ..Self::default() }
    }

    /// Applies a `Grant` frame of the consumer.
    pub(super) fn add(&mut self, grant: v1::Grant) {
        self.left_bytes = self.left_bytes.saturating_add(grant.bytes);
        self.is_revoked |= grant.revoke;
        self.reported_bytes = 0;
        if grant.release {
            self.is_unwanted = !self.waiting.is_empty();
            self.lacking_bytes = 0;
        }
    }

    /// Moves the deliveries and the end of a drain from `events` to the waiting queue. If the lease of a
    /// waiting delivery has ended, both events are dropped, since the consumer has never seen the message.
    /// Returns the number of such deliveries.
    pub(super) fn hold_back(&mut self, events: &mut Vec<StreamEvent>, now_ms: TimestampMs) -> u64 {
        let mut lost_count = 0;
        for event in std::mem::take(events) {
            match event {
                StreamEvent::Deliver(delivery) => {
                    // Wait for at most half of the lease, so that the release comes before the lease expires.
                    let wait_ms = self.wait_ms.min(delivery.deadline_ms.saturating_sub(now_ms) / 2);
                    self.waiting_bytes += bytes_max_of(&delivery);
                    self.waiting.push_back((now_ms + wait_ms, delivery));
                }
                StreamEvent::LeaseEnded { token, .. } => {
                    let position = self.waiting.binary_search_by_key(&token, |(_, delivery)| delivery.token);
                    match position.ok().and_then(|position| self.waiting.remove(position)) {
                        Some((_, lost)) => {
                            self.waiting_bytes -= bytes_max_of(&lost);
                            lost_count += 1;
                        }
                        None => events.push(event),
                    }
                }
                StreamEvent::Drained => self.is_drained = true,
            }
        }
        lost_count
    }

    /// Appends the waiting events that the grant covers. Their deliveries must be [spent](Self::spend) before
    /// the next call.
    pub(super) fn admit(&mut self, events: &mut Vec<StreamEvent>) {
        if matches!(self.phase, Phase::Closing | Phase::Releasing) || self.is_unwanted {
            return;
        }
        let mut room = self.left_bytes;
        while events.len() < FRAME_DELIVERIES_MAX
            && let Some((_, delivery)) = self.waiting.pop_front_if(|(_, next)| bytes_max_of(next) <= room)
        {
            room -= bytes_max_of(&delivery);
            events.push(StreamEvent::Deliver(delivery));
        }
        self.waiting_bytes -= self.left_bytes - room;
        if self.waiting.is_empty() && std::mem::take(&mut self.is_drained) {
            events.push(StreamEvent::Drained);
        }
    }

    /// Charges deliveries to the grant with their actual size, once their bodies are read.
    pub(super) fn spend(&mut self, deliveries: &[v1::Delivery]) {
        self.left_bytes = self.left_bytes.saturating_sub(grant::bytes_of(deliveries) as u64);
    }

    /// Whether the consumer must be sent a `GrantStatus`.
    pub(super) fn has_status(&self) -> bool {
        self.is_revoked || self.needed_bytes() != self.reported_bytes
    }

    /// Takes the status to send, and returns the unused grant with it. Call it only for a frame after which
    /// no admitted delivery is left.
    ///
    /// A grant that is too small is returned too. Otherwise consumers that each hold a part of what they need
    /// could deadlock.
    pub(super) fn take_status(&mut self) -> Option<v1::GrantStatus> {
        if !self.has_status() {
            return None;
        }
        self.is_revoked = false;
        self.waiting.shrink_to(2 * self.waiting.len());
        let returned_bytes = std::mem::take(&mut self.left_bytes);
        self.reported_bytes = self.needed_bytes();
        Some(v1::GrantStatus {
            returned_bytes,
            next_bytes: self.reported_bytes,
            waiting_bytes: self.waiting_bytes,
        })
    }

    pub(super) fn begin_drain(&mut self) {
        self.is_drain_incomplete = !self.is_open();
    }

    pub(super) fn is_drain_incomplete(&self) -> bool {
        self.is_drain_incomplete
    }

    pub(super) fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// The machine time at which the window must be [closed](Self::close), if a release is coming.
    pub(super) fn due_ms(&self) -> Option<TimestampMs> {
        match self.phase {
            Phase::Open if self.is_unwanted => Some(0),
            Phase::Open if self.needed_bytes() > 0 => self.waiting.front().map(|(due_ms, _)| *due_ms),
            _ => None,
        }
    }

    pub(super) fn close(&mut self) {
        self.phase = Phase::Closing;
        self.is_drain_incomplete = true;
    }

    /// Gives up the waiting deliveries, and returns their tokens in reverse order, because a release also
    /// ends the later leases of its ordering group.
    pub(super) fn begin_release(&mut self) -> Vec<Token> {
        self.phase = Phase::Releasing;
        self.lacking_bytes = self.needed_bytes();
        self.is_unwanted = false;
        self.waiting_bytes = 0;
        std::mem::take(&mut self.waiting).into_iter().rev().map(|(_, delivery)| delivery.token).collect()
    }

    pub(super) fn end_release(&mut self) {
        self.phase = Phase::Closed;
    }

    /// Moves to `Open` if the window is closed and the grant suffices. Returns whether the caller must open
    /// the window.
    pub(super) fn reopen(&mut self) -> bool {
        let is_due = self.phase == Phase::Closed && self.lacking_bytes <= self.left_bytes;
        if is_due {
            self.phase = Phase::Open;
            self.lacking_bytes = 0;
        }
        is_due
    }

    /// The size of the next delivery if it exceeds the remaining grant, and otherwise 0.
    fn needed_bytes(&self) -> u64 {
        let next = self.waiting.front().map_or(self.lacking_bytes, |(_, next)| bytes_max_of(next));
        if next > self.left_bytes && !self.is_unwanted { next } else { 0 }
    }
}

/// An upper bound on what [`grant::bytes_of`] will count. It is not exact, because changed headers may
/// replace others.
fn bytes_max_of(delivery: &Delivery) -> u64 {
    let payload = match &delivery.payload {
        Payload::Resident(bytes) => bytes.len(),
        Payload::Spilled(bytes) => *bytes as usize,
    };
    let state = delivery.group_state.as_ref().map_or(0, |state| state.len());
    let changes = delivery.header_changes.as_ref().map_or(0, |changes| changes.bytes());
    (payload + state + DELIVERY_OVERHEAD_BYTES) as u64 + changes
}
