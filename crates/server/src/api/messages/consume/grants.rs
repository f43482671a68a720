//! Holds deliveries back until their consumer has reserved memory for them. No body is read or copied before.
//!
//! Deliveries that wait for too long are released, so that they cost no attempt and can go to others. That
//! takes three steps, each behind the reply to the one before: close the window, release, and open the window
//! when the grant has come. With an open window, a later message of a group could overtake a released one.

use std::collections::VecDeque;

use phalanx_proto::grant::{self, DELIVERY_OVERHEAD_BYTES};
use phalanx_proto::v1;
use phalanx_state_machine::ids::{TimestampMs, Token};
use phalanx_state_machine::reply::{Delivery, Payload};

use crate::api::messages::limits::FRAME_DELIVERIES_MAX;
use crate::replica::dispatch::StreamEvent;

#[derive(Default)]
pub(super) struct Grants {
    wait_ms: u64,
    /// Granted, and not used by a delivery whose body was read.
    left_bytes: u64,
    /// By rising token, each with the time at which it is released. The consumer's window bounds them.
    waiting: VecDeque<(TimestampMs, Delivery)>,
    waiting_bytes: u64,
    /// The answer to a drain waits behind them.
    is_drained: bool,
    is_drain_incomplete: bool,
    phase: Phase,
    /// The grant that opens the window again: what the first released delivery needed.
    lacking_bytes: u64,
    /// The consumer has asked for a release.
    is_unwanted: bool,
    is_revoked: bool,
    /// What the consumer believes that the next delivery needs.
    reported_bytes: u64,
}

/// The state of the consumer's window.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    Closing,
    Releasing,
    Closed,
}

impl Grants {
    pub(super) fn new(wait_ms: u64) -> Self {
        Self { wait_ms, ..Self::default() }
    }

    pub(super) fn add(&mut self, grant: v1::Grant) {
        self.left_bytes = self.left_bytes.saturating_add(grant.bytes);
        self.is_revoked |= grant.revoke;
        self.reported_bytes = 0;
        if grant.release {
            self.is_unwanted = !self.waiting.is_empty();
            self.lacking_bytes = 0;
        }
    }

    /// Takes out the events that must wait. Returns how many waiting deliveries have lost their leases.
    pub(super) fn hold_back(&mut self, events: &mut Vec<StreamEvent>, now_ms: TimestampMs) -> u64 {
        let mut lost_count = 0;
        for event in std::mem::take(events) {
            match event {
                StreamEvent::Deliver(delivery) => {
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

    /// Appends the events that may go on. They must be [spent](Self::spend) before the next call.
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

    pub(super) fn spend(&mut self, deliveries: &[v1::Delivery]) {
        self.left_bytes = self.left_bytes.saturating_sub(grant::bytes_of(deliveries) as u64);
    }

    pub(super) fn has_status(&self) -> bool {
        self.is_revoked || self.needed_bytes() != self.reported_bytes
    }

    /// Only for a frame behind which no admitted delivery is left. A grant that is too small goes back, or
    /// consumers that each hold a part of what they need could wait for each other.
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

    /// When the window must be [closed](Self::close).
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

    /// The tokens to release, the last one first: a return also ends the later leases of its group.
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

    /// Returns whether the window must be opened now.
    pub(super) fn reopen(&mut self) -> bool {
        let is_due = self.phase == Phase::Closed && self.lacking_bytes <= self.left_bytes;
        if is_due {
            self.phase = Phase::Open;
            self.lacking_bytes = 0;
        }
        is_due
    }

    /// What the next delivery needs, if that is more than is left; otherwise 0.
    fn needed_bytes(&self) -> u64 {
        let next = self.waiting.front().map_or(self.lacking_bytes, |(_, next)| bytes_max_of(next));
        if next > self.left_bytes && !self.is_unwanted { next } else { 0 }
    }
}

/// At least what [`grant::bytes_of`] will count. Changed headers may replace others.
fn bytes_max_of(delivery: &Delivery) -> u64 {
    let payload = match &delivery.payload {
        Payload::Resident(bytes) => bytes.len(),
        Payload::Spilled(bytes) => *bytes as usize,
    };
    let state = delivery.group_state.as_ref().map_or(0, |state| state.len());
    let changes = delivery.header_changes.as_ref().map_or(0, |changes| changes.bytes());
    (payload + state + DELIVERY_OVERHEAD_BYTES) as u64 + changes
}
