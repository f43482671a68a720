//! The report of a run, and its verdict.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::history::{DeadLetterEvent, EventKind, FanOutEvent, History, Outcome};
use crate::invariant::Violation;
use crate::net::Transport;

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The network that connected the hosts.
    pub transport: Transport,
    /// Nodes of the cluster.
    pub nodes: u64,
    /// Hash of the trace.
    pub trace: String,
    /// Events in it.
    pub trace_events: u64,
    /// Simulated milliseconds.
    pub simulated_ms: u64,
    /// The names of the features of its mix that have come up.
    pub features: BTreeSet<String>,
    /// Faults begun, by kind.
    pub faults: BTreeMap<String, u64>,
    /// What happened to messages, by kind. Empty if the network does not count it.
    pub network: BTreeMap<String, u64>,
    /// What the value logs have done, by kind.
    pub value_log: BTreeMap<String, u64>,
    /// Leaders that served, one for each group and term.
    pub leaders: u64,
    /// Processes that ended at the fail point of the run.
    pub fail_point_hits: u64,
    /// Deliveries of messages that a binding has forwarded.
    pub carried: u64,
    /// Deliveries of dead letters.
    pub dead_letters: u64,
    /// Promotions that have warned of a shard that was copied ahead of another.
    pub warned_promotions: u64,
    /// Sends confirmed.
    pub sends_confirmed: u64,
    /// Of these: while a fault was in force.
    pub sends_confirmed_in_fault: u64,
    /// Deliveries seen.
    pub deliveries: u64,
    /// Settles answered.
    pub settles_answered: u64,
    /// Operations whose outcome is unknown.
    pub unknown_operations: u64,
    /// Time from healing until everything was consumed, simulated ms.
    pub drained_after_ms: u64,
    /// Rules that were broken.
    pub violations: Vec<Violation>,
}

/// The verdict on a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Every rule held, and was put to the test.
    Sound,
    /// Every rule held, but nothing was acknowledged while a fault was in force: it shows nothing (J24).
    Unknown,
    /// A rule was broken.
    Broken,
}

impl Report {
    /// See [`Verdict`].
    pub fn verdict(&self) -> Verdict {
        if !self.violations.is_empty() {
            Verdict::Broken
        } else if self.sends_confirmed_in_fault == 0 || self.faults.is_empty() {
            Verdict::Unknown
        } else {
            Verdict::Sound
        }
    }

    /// Counts what clients did.
    pub fn count(&mut self, history: &History) {
        let mut known = |end: &Outcome<()>, counter: fn(&mut Self) -> &mut u64| match end {
            Outcome::Known(()) => *counter(self) += 1,
            Outcome::Unknown(_) => self.unknown_operations += 1,
            Outcome::Refused(_) => {}
        };
        let mut leaders = BTreeSet::new();
        for event in &history.events {
            match &event.kind {
                EventKind::Replica(replica) if replica.is_leader => {
                    leaders.insert((replica.group, replica.term));
                }
                EventKind::FanOut(FanOutEvent::Forwarded { .. }) => {
                    known(&Outcome::Known(()), |report| &mut report.carried)
                }
                EventKind::DeadLetter(DeadLetterEvent::Received { queue: 2.., .. }) => {
                    known(&Outcome::Known(()), |report| &mut report.dead_letters);
                }
                EventKind::FanOut(FanOutEvent::Published { end, .. }) => {
                    known(&without_result(end), |report| &mut report.sends_confirmed);
                }
                EventKind::SendEnd { end, .. } => {
                    known(&without_result(end), |report| &mut report.sends_confirmed)
                }
                EventKind::SettleEnd { end, .. } => {
                    known(&without_result(end), |report| &mut report.settles_answered)
                }
                EventKind::Deliver(_) => known(&Outcome::Known(()), |report| &mut report.deliveries),
                EventKind::Copy(copy) if copy.has_shard_ahead => {
                    known(&Outcome::Known(()), |report| &mut report.warned_promotions)
                }
                _ => {}
            }
        }
        self.leaders = leaders.len() as u64;
    }
}

fn without_result<T>(end: &Outcome<T>) -> Outcome<()> {
    match end {
        Outcome::Known(_) => Outcome::Known(()),
        Outcome::Refused(why) => Outcome::Refused(why.clone()),
        Outcome::Unknown(why) => Outcome::Unknown(why.clone()),
    }
}
