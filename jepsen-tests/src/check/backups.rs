//! A restored backup has each message that was confirmed before the backup began, unless a consumer may have
//! acknowledged it before the backup ended. No queue has one twice, or one that nobody sent.
//!
//! The same holds for a promoted standby, from the earliest time in its report until it was cut off. But a
//! message between two shards may arrive twice there, and may be missing if the report has objections.

use std::collections::BTreeSet;

use super::Finding;
use super::fan_out::source_of;
use super::nothing_lost::{DIRECT, known_sends};
use crate::history::{Facts, Function, Index, Kind, Op};

/// The events of a gateway's clients are recorded when their lines are read, so an ack may be older than the
/// history says by this much, ns.
const DRIVER_DELAY_NS: u64 = 1_000_000_000;
/// Gets the dead letters of the workload `amqp`, whose driver records each as a send to this queue.
const AMQP_GRAVE: &str = "amqp-dead";

/// What a restored backup or the promoted standby must have.
struct Promise {
    /// The number of the backup. `None`: the standby.
    backup: Option<u64>,
    /// Messages that were confirmed before this time are due, ns.
    confirmed_before_ns: u64,
    /// An ack that began before this time may have removed its message, ns.
    acked_before_ns: u64,
    /// Whether a message on its way to another queue may be missing.
    may_lack_transfers: bool,
}

/// Each queue to which clients send, followed by the one to which it forwards or dead-letters, if any.
pub fn judged_queues(index: &Index) -> Vec<Vec<&str>> {
    let with_target = |queue| {
        let targets =
            index.queues_of(&["grave", "forwarded"]).filter(|target| source_of(target) == Some(queue));
        [queue].into_iter().chain(targets).collect()
    };
    index.queues_of(&DIRECT).chain(index.queues_of(&["dying", "forwarding"])).map(with_target).collect()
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
                let promise = Promise {
                    backup: backup.value,
                    confirmed_before_ns: backup.began_ns,
                    acked_before_ns: backup.ended_ns,
                    may_lack_transfers: false,
                };
                for queues in judged_queues(index) {
                    check_queues(index, &promise, &queues, &mut finding);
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

pub(super) fn check_standby(index: &Index) -> Finding {
    let mut finding = Finding::new("standby");
    let Some(cut) = index.noted(Function::CutOff).next() else { return finding };
    match index.noted(Function::Promotion).next().map(|note| &note.facts) {
        None => finding.unknown("the run ended before the promotion"),
        Some(Facts { error: Some(why), .. }) => finding.fault(format!("not promoted and read: {why}")),
        Some(Facts { complete_ns: None, .. }) => finding.unknown("the report has no time for a shard in use"),
        Some(Facts { complete_ns: Some(complete_ns), objections, .. }) => {
            finding.count("promoted", 1);
            finding.count("after-cold-copy", index.noted(Function::WentBack).count());
            finding.count("with-objections", objections.iter().len());
            finding.count("lag-ms", (cut.time_ns.saturating_sub(*complete_ns) / 1_000_000) as usize);
            let promise = Promise {
                backup: None,
                confirmed_before_ns: *complete_ns,
                acked_before_ns: cut.time_ns,
                may_lack_transfers: objections.is_some(),
            };
            for queues in judged_queues(index) {
                check_queues(index, &promise, &queues, &mut finding);
            }
        }
    }
    finding
}

fn check_queues(index: &Index, promise: &Promise, queues: &[&str], finding: &mut Finding) {
    let copy = promise.backup.map_or("the standby".to_owned(), |number| format!("backup {number}"));
    let sent = known_sends(index, queues[0]);
    let mut excused = BTreeSet::new();
    let mut found = BTreeSet::new();
    for queue in queues {
        let is_driven = index.driven_queues().any(|driven| driven == *queue);
        let until_ns = promise.acked_before_ns + if is_driven { DRIVER_DELAY_NS } else { 0 };
        let acks = index.of(queue, Function::Ack).filter(|ack| ack.is_possible() && ack.began_ns < until_ns);
        excused.extend(acks.filter_map(|ack| ack.value));
        let is_target = *queue != queues[0] || *queue == AMQP_GRAVE;
        if is_target && promise.may_lack_transfers {
            excused.extend(index.deliveries(queue).filter_map(|delivery| delivery.value));
        }
        let may_have_twice = is_target && promise.backup.is_none();
        let restored = index.noted(Function::Restored).map(|note| &note.facts);
        let restored =
            restored.filter(|one| one.backup == promise.backup && one.queue.as_deref() == Some(queue));
        for value in restored.filter_map(|one| one.message) {
            if matches!(sent.get(&value), None | Some(Kind::Fail)) {
                finding.fault(format!("unexpected: {copy} has {value} in {queue}, which nobody sent"));
            }
            if !found.insert((queue, value)) && !may_have_twice {
                finding.fault(format!("duplicated: {copy} has {value} twice in {queue}"));
            }
        }
    }
    finding.count("messages", found.len());
    let is_due = |send: &&Op| {
        send.is_ok() && send.ended_ns < promise.confirmed_before_ns && send.facts.duplicate != Some(1)
    };
    let due = index.of(queues[0], Function::Enqueue).filter(is_due).filter_map(|send| send.value);
    for value in due.filter(|value| !excused.contains(value)) {
        finding.count("due", 1);
        if !queues.iter().any(|queue| found.contains(&(queue, value))) {
            finding.fault(format!("lost: {copy} lacks {value} of {}", queues[0]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::super::history_builder::{HistoryBuilder, QUEUE, queue_facts};
    use super::*;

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

    #[test]
    fn a_standby_has_what_was_confirmed_before_its_time_and_not_acknowledged_before_the_cut() {
        const GRAVE: &str = "grave-0-of-q";
        let cases: [(&[u64], &[u64], bool, Verdict); 7] = [
            (&[2, 3], &[], false, Verdict::Valid),
            (&[2], &[3, 3], false, Verdict::Valid),
            (&[2], &[], true, Verdict::Valid),
            (&[2], &[], false, Verdict::Invalid),
            (&[], &[3], false, Verdict::Invalid),
            (&[], &[3], true, Verdict::Invalid),
            (&[2, 2], &[3], false, Verdict::Invalid),
        ];
        for (in_queue, in_grave, has_objections, verdict) in cases {
            let mut story = HistoryBuilder::of_class("dying");
            story.queue(GRAVE, "grave").sent(1, 1).sent(2, 2).sent(3, 3);
            let complete_ns = story.events().last().map(|event| event.time_ns + 1);
            story.sent(4, 4).delivered(1, 1, 1, 1).acked(1, 1).delivered_as(3, 1, 1, 2, queue_facts(GRAVE));
            story.note(Function::CutOff, Kind::Info, Facts::default()).delivered(2, 2, 2, 1).acked(2, 2);
            story.expect("standby", Verdict::Unknown);
            for (queue, messages) in [(QUEUE, in_queue), (GRAVE, in_grave)] {
                for message in messages.iter().copied().map(Some) {
                    story.note(Function::Restored, Kind::Info, Facts { message, ..queue_facts(queue) });
                }
            }
            let objections = has_objections.then(|| "messages between shards are missing".to_owned());
            story.note(Function::Promotion, Kind::Ok, Facts { complete_ns, objections, ..Facts::default() });
            story.expect("standby", verdict);
        }
    }

    /// Promotes a standby that must have all that was sent, and has these messages.
    fn promoted(story: &HistoryBuilder, queue: &str, messages: &[u64]) -> HistoryBuilder {
        let mut story = story.clone();
        story.note(Function::CutOff, Kind::Info, Facts::default());
        let complete_ns = story.events().last().map(|event| event.time_ns);
        for message in messages.iter().copied().map(Some) {
            story.note(Function::Restored, Kind::Info, Facts { message, ..queue_facts(queue) });
        }
        story.note(Function::Promotion, Kind::Ok, Facts { complete_ns, ..Facts::default() }).clone()
    }

    #[test]
    fn a_copy_has_forwarded_and_unselected_messages_and_none_of_another_history() {
        const TARGET: &str = "all-0-of-q";
        let forwarding = HistoryBuilder::of_class("forwarding").queue(TARGET, "forwarded").clone();
        for (mut story, queue) in [(forwarding, TARGET), (HistoryBuilder::of_class("selected"), QUEUE)] {
            story.sent(1, 1).sent(2, 2);
            promoted(&story, queue, &[1, 2]).valid("standby");
            promoted(&story, queue, &[1]).finds("standby", "lacks 2");
            promoted(&story, queue, &[1, 2, 3]).finds("standby", "nobody sent");
        }
    }
}
