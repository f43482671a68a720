//! Decides how much of a client's credit is passed on to its consumer.
//!
//! A client may grant billions of credits, which would lock messages long before it reads them. So the
//! consumer gets credit in steps. Each change of credit is a log entry, so the credit is only topped up when
//! half of a step is used.

use phalanx_client::EncodedStream;

/// Approximate size of the messages that are leased ahead of one client, bytes.
const STEP_BYTES: usize = 4 * 1024 * 1024;
/// Total of the steps of all consumers on a connection, bytes. Each consumer may still have one message.
const CONNECTION_STEP_BYTES: usize = 32 * 1024 * 1024;
const STEP_MESSAGES_MAX: usize = 4096;
/// Message size that is assumed until the first delivery arrives.
const ASSUMED_MESSAGE_BYTES: usize = 128 * 1024;

#[derive(Default)]
pub(super) struct Demand {
    /// Deliveries that the client may still take.
    pub(super) credit: u32,
    pub(super) is_draining: bool,
    pub(super) may_raise: bool,
    /// Number of feeds that share the client's connection.
    pub(super) sharer_count: usize,
    /// The credit that the consumer has left.
    granted: u32,
    /// Average message size in the last batch of deliveries.
    message_bytes: Option<usize>,
    drain: DrainState,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum DrainState {
    #[default]
    None,
    Asked,
    /// The queue had fewer messages than the consumer had credit.
    Exhausted,
    /// The drain was restarted, so the pending response must be ignored.
    Outdated,
}

impl Demand {
    /// Returns the demand of a client whose credit never runs out.
    pub(super) fn unlimited() -> Self {
        Self { credit: u32::MAX, may_raise: true, ..Self::default() }
    }

    /// Brings the consumer's credit in line with the client's.
    pub(super) fn apply(&mut self, stream: &mut EncodedStream, buffered: u32) {
        let credit = self.credit.saturating_sub(buffered);
        if credit < self.granted || self.drain == DrainState::Outdated {
            self.grant(stream, credit.min(self.granted));
        }
        if !self.may_raise || credit == 0 || buffered > 0 || self.drain != DrainState::None {
            return;
        }
        let step_bytes = STEP_BYTES.min(CONNECTION_STEP_BYTES / self.sharer_count.max(1));
        let step_messages = step_bytes / self.message_bytes.unwrap_or(ASSUMED_MESSAGE_BYTES);
        let step = credit.min(step_messages.clamp(1, STEP_MESSAGES_MAX) as u32).max(self.granted);
        if self.is_draining || self.granted <= step / 2 {
            self.grant(stream, step);
        }
        if self.is_draining {
            stream.drain();
            self.drain = DrainState::Asked;
        }
    }

    pub(super) fn restart_drain(&mut self) {
        if self.drain != DrainState::None {
            self.drain = DrainState::Outdated;
        }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.drain == DrainState::Exhausted
    }

    pub(super) fn note_deliveries(&mut self, count: usize, bytes: usize) {
        self.granted = self.granted.saturating_sub(count as u32);
        self.message_bytes = Some((bytes / count.max(1)).max(1));
    }

    /// Returns the credit of deliveries that will arrive again. A drain has to find them again too.
    pub(super) fn note_rewound(&mut self, stream: &mut EncodedStream, count: usize) {
        self.grant(stream, self.granted.saturating_add(count as u32));
    }

    pub(super) fn note_drained(&mut self) {
        let is_exhausted = self.granted > 0 && self.drain == DrainState::Asked;
        self.drain = if is_exhausted { DrainState::Exhausted } else { DrainState::None };
        self.granted = 0;
    }

    pub(super) fn note_stopped(&mut self) {
        self.granted = 0;
        self.drain = DrainState::None;
    }

    fn grant(&mut self, stream: &mut EncodedStream, credit: u32) {
        stream.set_credit(credit);
        self.granted = credit;
        self.drain = DrainState::None;
    }
}
