//! Since when the client of a link has been asking for messages (ADR 0099).
//!
//! After a move or an election, a queue delivers what has expired meanwhile, because it cannot know whether
//! its consumers had asked in time.

use std::time::Duration;

use phalanx_client::ReceivedMessage;
use tokio::time::Instant;

/// A client that renews its used-up credit within this time has not stopped asking.
const RENEWAL_GAP_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct DemandTime {
    /// `None` until the first credit.
    asked_at: Option<Instant>,
    credit: Credit,
}

#[derive(Clone, Copy, Default)]
enum Credit {
    /// The client has granted none, or has given it up.
    #[default]
    Withdrawn,
    Left,
    UsedUp(Instant),
}

impl DemandTime {
    /// `flow_at` is the arrival of the first flow frame since the last call.
    pub(super) fn note_credit(&mut self, credit: u32, flow_at: Option<Instant>) {
        let granted_at = || flow_at.unwrap_or_else(Instant::now);
        match self.credit {
            Credit::Left if credit == 0 => self.credit = Credit::Withdrawn,
            _ if credit == 0 => {}
            Credit::Left => {}
            Credit::UsedUp(at) if granted_at().duration_since(at) <= RENEWAL_GAP_MAX => {
                self.credit = Credit::Left;
            }
            Credit::UsedUp(_) | Credit::Withdrawn => {
                self.asked_at = Some(granted_at());
                self.credit = Credit::Left;
            }
        }
    }

    pub(super) fn note_used_up(&mut self) {
        self.credit = Credit::UsedUp(Instant::now());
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
