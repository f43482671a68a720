//! A restored backup has each message that was confirmed before the backup began, unless a consumer may have
//! acknowledged it before the backup ended. No queue has one twice.

use std::collections::BTreeSet;

use super::Finding;
use super::fan_out::source_of;
use super::nothing_lost::DIRECT;
use crate::history::{Function, Index, Kind, Op};

/// The events of a gateway's clients are recorded when their lines are read, so an ack may be older than the
/// history says by this much, ns.
const DRIVER_DELAY_NS: u64 = 1_000_000_000;

/// Each queue to which clients send, followed by its dead-letter queue if it has one.
pub fn judged_queues(index: &Index) -> Vec<Vec<&str>> {
    let with_grave = |queue| {
        let graves = index.queues_of(&["grave"]).filter(|grave| source_of(grave) == Some(queue));
        [queue].into_iter().chain(graves).collect()
    };
    index.queues_of(&DIRECT).chain(index.queues_of(&["dying"])).map(with_grave).collect()
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("backups");
    let mut backups = index.ops.iter().filter(|op| op.f == Function::Backup).peekable();
    if backups.peek().is_some() && index.noted(Function::Restore).next().is_none() {
        finding.unknown("no backup was restored");
    }
    for backup in backups {
        let number = backup.value.unwrap_or_default();
        match index.noted(Function::Restore).find(|note| note.facts.backup == backup.value) {
            Some(restore) if restore.kind == Kind::Ok => {
                finding.count("restored", 1);
                for queues in judged_queues(index) {
                    check_queues(index, backup, &queues, &mut finding);
                }
            }
            Some(restore) => {
                let why = restore.facts.error.as_deref().unwrap_or_default();
                finding.fault(format!("backup {number} was not restored: {why}"));
            }
            None => {}
        }
    }
    finding
}

fn check_queues(index: &Index, backup: &Op, queues: &[&str], finding: &mut Finding) {
    let number = backup.value.unwrap_or_default();
    let mut excused_or_found = BTreeSet::new();
    let mut found = BTreeSet::new();
    for queue in queues {
        let is_driven = index.driven_queues().any(|driven| driven == *queue);
        let until_ns = backup.ended_ns + if is_driven { DRIVER_DELAY_NS } else { 0 };
        let acks = index.of(queue, Function::Ack).filter(|ack| ack.is_possible() && ack.began_ns < until_ns);
        excused_or_found.extend(acks.filter_map(|ack| ack.value));
        let restored = index.noted(Function::Restored).map(|note| &note.facts);
        let restored =
            restored.filter(|one| one.backup == backup.value && one.queue.as_deref() == Some(queue));
        for value in restored.filter_map(|one| one.message) {
            excused_or_found.insert(value);
            if !found.insert((queue, value)) {
                finding.fault(format!("duplicated: backup {number} has {value} twice in {queue}"));
            }
        }
    }
    finding.count("messages", found.len());
    let is_due = |send: &&Op| send.is_ok() && send.ended < backup.began && send.facts.duplicate != Some(1);
    let due = index.of(queues[0], Function::Enqueue).filter(is_due).filter_map(|send| send.value);
    for value in due.filter(|value| !excused_or_found.contains(value)) {
        finding.fault(format!("lost: backup {number} lacks {value} of {}", queues[0]));
    }
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::super::history_builder::{HistoryBuilder, QUEUE};
    use super::*;
    use crate::history::Facts;

    #[test]
    fn a_backup_has_what_was_confirmed_before_it_and_not_acknowledged_until_its_end() {
        let cases = [(&[2][..], Verdict::Valid), (&[1], Verdict::Invalid), (&[2, 2], Verdict::Invalid)];
        for (messages, verdict) in cases {
            let mut story = HistoryBuilder::of_class("plain");
            story.sent(1, 1).sent(2, 2).delivered(1, 1, 1, 1).acked(1, 1);
            story.done(Function::Backup, Some(9), Kind::Ok, Facts::default()).sent(3, 3);
            let of_backup = Facts { backup: Some(9), queue: Some(QUEUE.to_owned()), ..Facts::default() };
            for message in messages {
                story.note(
                    Function::Restored,
                    Kind::Info,
                    Facts { message: Some(*message), ..of_backup.clone() },
                );
            }
            story.note(Function::Restore, Kind::Ok, of_backup).expect("backups", verdict);
        }
    }
}
