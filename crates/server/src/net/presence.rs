//! The status that a node reports in each `Hello` response, so that the others can balance leaders and take
//! turns to stop. None of it is persisted.

use std::time::Duration;

use phalanx_proto::raft::v1::HelloResponse;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::time::Instant;

/// How long automatic leader balancing is suspended after an operator has moved a leader.
const LEADER_HOLD: Duration = Duration::from_secs(600);

/// The status of a peer as of its last response, or the current status of this node.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// Since when the node has been continuously ready. `None` if it is not ready, or does not respond.
    ready_since: Option<Instant>,
    /// The node is stopping, or is checking whether it may stop.
    pub is_stopping: bool,
    /// The groups that the node leads. Empty for this node, and for a node of an older version.
    pub led_groups: Vec<RaftGroupId>,
    /// The size of each group in `led_groups`, in bytes.
    pub led_bytes: Vec<u64>,
    holds_leaders_until: Option<Instant>,
}

impl Presence {
    /// Whether the node has been ready for at least `span`, and is not stopping.
    #[must_use]
    pub fn is_steady_for(&self, span: Duration) -> bool {
        !self.is_stopping && self.ready_since.is_some_and(|since| since.elapsed() >= span)
    }

    /// Whether an operator has recently moved a leader through this node.
    #[must_use]
    pub fn holds_leaders(&self) -> bool {
        self.holds_leaders_until.is_some_and(|until| Instant::now() < until)
    }

    /// Records that an operator has moved a leader.
    pub fn hold_leaders(&mut self) {
        self.holds_leaders_until = Some(Instant::now() + LEADER_HOLD);
    }

    /// Records whether the node is ready.
    pub fn set_ready(&mut self, is_ready: bool) {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or_else(Instant::now));
    }

    /// Adds this node's status to its `Hello` response.
    pub fn tell(&self, response: &mut HelloResponse) {
        response.is_unready = self.ready_since.is_none();
        response.is_stopping = self.is_stopping;
        let hold = self.holds_leaders_until.map(|until| until.saturating_duration_since(Instant::now()));
        response.leader_hold_ms = hold.unwrap_or_default().as_millis() as u64;
    }

    pub(super) fn record(&mut self, response: Option<&HelloResponse>) {
        self.set_ready(response.is_some_and(|response| !response.is_opening && !response.is_unready));
        let Some(response) = response else { return self.led_groups.clear() };
        self.is_stopping = response.is_stopping;
        self.led_groups.clone_from(&response.led_groups);
        self.led_bytes.clone_from(&response.led_bytes);
        if response.leader_hold_ms > 0 {
            let hold = Duration::from_millis(response.leader_hold_ms).min(LEADER_HOLD);
            self.holds_leaders_until = Some(Instant::now() + hold);
        }
    }
}
