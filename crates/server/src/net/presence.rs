//! What a node tells in each greeting so that others can balance, and take turns to stop. Nothing is stored.

use std::time::Duration;

use phalanx_proto::raft::v1::HelloResponse;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::time::Instant;

/// How long leaders are not spread automatically after an operator has moved one.
const LEADER_HOLD: Duration = Duration::from_secs(600);

/// Another node as of its last answer, or this one as it is now.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// Since when it has been ready without a break; `None`: it is not, or does not answer.
    ready_since: Option<Instant>,
    /// It stops, or is finding out whether it may.
    pub is_stopping: bool,
    /// The groups that it leads. Empty for this node, and for one of an older version.
    pub led_groups: Vec<RaftGroupId>,
    /// The size of each of these, bytes.
    pub led_bytes: Vec<u64>,
    holds_leaders_until: Option<Instant>,
}

impl Presence {
    /// Whether it has been ready for this long, and is to stay.
    #[must_use]
    pub fn is_steady_for(&self, span: Duration) -> bool {
        !self.is_stopping && self.ready_since.is_some_and(|since| since.elapsed() >= span)
    }

    /// Whether an operator has lately moved a leader through it.
    #[must_use]
    pub fn holds_leaders(&self) -> bool {
        self.holds_leaders_until.is_some_and(|until| Instant::now() < until)
    }

    /// Records that an operator has moved a leader.
    pub fn hold_leaders(&mut self) {
        self.holds_leaders_until = Some(Instant::now() + LEADER_HOLD);
    }

    /// Records whether it is ready.
    pub fn set_ready(&mut self, is_ready: bool) {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or_else(Instant::now));
    }

    /// Puts this node's presence into its answer.
    pub fn tell(&self, answer: &mut HelloResponse) {
        answer.is_unready = self.ready_since.is_none();
        answer.is_stopping = self.is_stopping;
        let hold = self.holds_leaders_until.map(|until| until.saturating_duration_since(Instant::now()));
        answer.leader_hold_ms = hold.unwrap_or_default().as_millis() as u64;
    }

    pub(super) fn record(&mut self, answer: Option<&HelloResponse>) {
        self.set_ready(answer.is_some_and(|answer| !answer.is_opening && !answer.is_unready));
        let Some(answer) = answer else { return self.led_groups.clear() };
        self.is_stopping = answer.is_stopping;
        self.led_groups.clone_from(&answer.led_groups);
        self.led_bytes.clone_from(&answer.led_bytes);
        if answer.leader_hold_ms > 0 {
            let hold = Duration::from_millis(answer.leader_hold_ms).min(LEADER_HOLD);
            self.holds_leaders_until = Some(Instant::now() + hold);
        }
    }
}
