//! Checks that the Raft task of each group is still responsive.
//!
//! A hung task keeps its replica out of the group, and nothing else shows it: the process is alive, and the
//! group has a majority without this replica, until the next failure. So the watchdog pings each task
//! regularly. If one does not respond, the log and the metrics say so. If it stays unresponsive although the
//! WAL is working, the process exits, as after a failed sync, and a restart repairs it.
//!
//! Invariant: a full, hung or slow disk never makes the watchdog stop the process, because a task that waits
//! for the disk will continue. Neither does a task that makes progress, however long its queue is.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use phalanx_state_machine::ids::RaftGroupId;
use phalanx_storage::wal::Wal;
use tokio_util::sync::CancellationToken;

use crate::context::FatalError;
use crate::group::Group;
use crate::groups::Groups;

/// The number of consecutive missed pings after which a group is reported as unresponsive.
const SILENT_AFTER: u32 = 2;
/// The number of consecutive missed pings, sent while the WAL was working, after which the process exits.
const STUCK_AFTER: u32 = 6;
/// A log whose writes take this long may be all that a task waits for.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// A sleeping group, whose task has nothing to hang on, is pinged only once in this many rounds.
const ASLEEP_ROUNDS: u64 = 12;

/// Runs until `stop`, or until a group has to end the process.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    let context = Arc::clone(groups.context());
    let interval = context.options.watchdog_interval;
    let mut missed_answers = BTreeMap::new();
    let mut progress = LogProgress::default();
    let mut round = 0_u64;
    while stop.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
        round += 1;
        let mut open = groups.all();
        open.retain(|one| {
            let has_missed =
                missed_answers.get(&one.id()).is_some_and(|missed: &MissedAnswers| missed.asked > 0);
            !one.is_asleep() || has_missed || (round + one.id()).is_multiple_of(ASLEEP_ROUNDS)
        });
        let Some(answers) =
            stop.run_until_cancelled(join_all(open.iter().map(|one| ping(one, interval)))).await
        else {
            return;
        };
        let is_log_slow = groups.connections().own_syncs.expected() >= SLOW_SYNC;
        let log_works = progress.is_working(&context.wal) && !is_log_slow;
        missed_answers.retain(|group: &RaftGroupId, _| open.iter().any(|one| one.id() == *group));
        for (group, answered) in open.iter().zip(answers) {
            let missed: &mut MissedAnswers = missed_answers.entry(group.id()).or_default();
            let position = (context.wal.state(group.id()).last, group.progress().applied);
            let has_moved = missed.position.replace(position).is_some_and(|before| before != position);
            let state = missed.record(answered || has_moved, log_works);
            let was_silent = group.is_silent.swap(state != TaskState::Responsive, Ordering::Relaxed);
            match state {
                TaskState::Responsive if was_silent => {
                    tracing::info!(group_id = group.id(), "the Raft task of the group answers again");
                }
                TaskState::Unresponsive if !was_silent => {
                    let message =
                        "the Raft task of the group does not answer: its replica here takes no part";
                    tracing::warn!(group_id = group.id(), message);
                }
                TaskState::Responsive | TaskState::Unresponsive => {}
                TaskState::Stuck => {
                    let seconds = (interval * 2 * missed.asked).as_secs();
                    let why =
                        format!("its Raft task has not answered for {seconds} s, although the log works");
                    return (context.on_fatal)(FatalError { group: Some(group.id()), why });
                }
            }
        }
    }
}

/// Whether the group's Raft task responds in time. A task that has ended fails the call immediately and
/// counts as responsive, because that case is handled elsewhere.
async fn ping(group: &Group, timeout: Duration) -> bool {
    tokio::time::timeout(timeout, group.raft().with_raft_state(|_| ())).await.is_ok()
}

/// The state of a group's Raft task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TaskState {
    Responsive,
    Unresponsive,
    Stuck,
}

/// The consecutive pings that a group has missed.
#[derive(Debug, Default)]
struct MissedAnswers {
    asked: u32,
    /// How many of the last ones were made while the log worked.
    while_log_works: u32,
    /// The term and index of the last entry in the group's log, and its applied index, at the last ping.
    position: Option<(Option<(u64, u64)>, u64)>,
}

impl MissedAnswers {
    fn record(&mut self, answered: bool, log_works: bool) -> TaskState {
        if answered {
            *self = Self { position: self.position, ..Self::default() };
            return TaskState::Responsive;
        }
        self.asked += 1;
        self.while_log_works = if log_works { self.while_log_works + 1 } else { 0 };
        match (self.asked, self.while_log_works) {
            (_, STUCK_AFTER..) => TaskState::Stuck,
            (SILENT_AFTER.., _) => TaskState::Unresponsive,
            _ => TaskState::Responsive,
        }
    }
}

/// Tells whether the log makes progress.
#[derive(Debug, Default)]
struct LogProgress {
    batches: u64,
}

impl LogProgress {
    /// True if the log accepts entries, and has written something since the last call or has nothing to
    /// write.
    fn is_working(&mut self, wal: &Wal) -> bool {
        let batches = wal.stats().batches;
        let has_moved = std::mem::replace(&mut self.batches, batches) != batches;
        !wal.is_full() && (has_moved || wal.is_idle())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_group_ends_the_process_only_while_the_log_works() {
        let mut silence = MissedAnswers::default();
        assert_eq!(silence.record(false, true), TaskState::Responsive, "one question may be lost");
        assert_eq!(silence.record(false, true), TaskState::Unresponsive);
        assert_eq!(silence.record(true, true), TaskState::Responsive);
        for _ in 0..100 {
            assert_ne!(silence.record(false, false), TaskState::Stuck, "it waits for the disk");
        }
        for _ in 1..STUCK_AFTER {
            assert_eq!(silence.record(false, true), TaskState::Unresponsive);
        }
        assert_eq!(silence.record(false, true), TaskState::Stuck);
    }
}
