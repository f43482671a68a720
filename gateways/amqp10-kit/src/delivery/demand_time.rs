//! Since when the client of a link has been asking for messages (ADR 0099).
//!
//! After a move or an election, a queue delivers what has expired meanwhile, because it cannot know whether
//! its consumers had asked in time.

use std::time::Duration;

use phalanx_client::ReceivedMessage;
use tokio::time::Instant;

use crate::connection::FlowTime;

/// A client has not stopped asking if it grants credit within this time after its credit was used up, or
/// after a slow settlement. It may have been blocked on that, as in a commit during an election.
const RENEWAL_GAP_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct DemandTime {
    /// `None` until the client grants credit after a pause.
    asked_at: Option<Instant>,
    credit: CreditState,
}

#[derive(Clone, Copy, Default)]
enum CreditState {
    /// The client has granted none, or has given it up.
    #[default]
    Withdrawn,
    Left,
    UsedUp(Instant),
}

impl DemandTime {
    /// `flow_time` is that of the first flow frame since the last call.
    pub(super) fn note_credit(&mut self, credit: u32, flow_time: Option<FlowTime>) {
        let used_up_at = match (self.credit, credit) {
            (CreditState::Left, 0) => return self.credit = CreditState::Withdrawn,
            (CreditState::Left, _) | (_, 0) => return,
            (CreditState::UsedUp(at), _) => Some(at),
            (CreditState::Withdrawn, _) => None,
        };
        self.credit = CreditState::Left;
        let granted_at = flow_time.map_or_else(Instant::now, |flow| flow.arrived_at);
        let busy_until = used_up_at.max(flow_time.and_then(|flow| flow.unblocked_at));
        if busy_until.is_none_or(|until| granted_at.duration_since(until) > RENEWAL_GAP_MAX) {
            self.asked_at = Some(granted_at);
        }
    }

    pub(super) fn note_used_up(&mut self) {
        self.credit = CreditState::UsedUp(Instant::now());
    }

    /// Whether a message had expired before the client began to ask.
    pub(super) fn is_too_late_for(&self, received: &ReceivedMessage) -> bool {
        // All these times are the leader's, so clocks that differ do not matter.
        let written_ms = received.deadline_ms.saturating_sub(received.lease_left.as_millis() as u64);
        let overdue_ms = received.expires_ms.and_then(|expires_ms| written_ms.checked_sub(expires_ms));
        let times = self.asked_at.zip(overdue_ms.map(Duration::from_millis));
        times.is_some_and(|(asked_at, overdue)| asked_at.elapsed() < overdue)
    }
}
