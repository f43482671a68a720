//! Partitions of Kafka: a reader skips nothing and never goes back, and the last reader finds all that was
//! ever confirmed or read.

use std::collections::BTreeSet;

use super::Finding;
use super::totals::figures;
use crate::history::{Function, Index};

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("logs");
    for log in index.queues_of(&["log"]) {
        let streams = index.streams(log);
        let offsets: BTreeSet<u64> = index.deliveries(log).filter_map(|op| op.facts.sequence).collect();
        for (stream, reads) in &streams {
            // Each reader begins at the start of the log.
            let mut pairs = reads.iter().filter_map(|op| op.facts.sequence).zip(offsets.iter().copied());
            if let Some((read, due)) = pairs.find(|(read, due)| read != due) {
                finding.fault(format!("stream {stream} of {log} got offset {read} instead of {due}"));
            } else if reads.len() > offsets.len() {
                finding.fault(format!("stream {stream} of {log} went back from the end"));
            }
        }
        let Some(last) = figures(index, log).and_then(|drain| drain.stream) else {
            finding.unknown(format!("{log} was not read to its end"));
            continue;
        };
        let kept: BTreeSet<u64> =
            streams.get(&last).into_iter().flatten().filter_map(|op| op.value).collect();
        let known = index.of(log, Function::Enqueue).filter(|op| op.is_ok()).chain(index.deliveries(log));
        for value in known.filter_map(|op| op.value).collect::<BTreeSet<_>>().difference(&kept) {
            finding.fault(format!("lost: {value} was confirmed or read, and is not in {log} in the end"));
        }
        finding.count("records", kept.len());
    }
    finding
}

#[cfg(test)]
mod tests {
    use crate::check::Verdict;
    use crate::check::history_builder::{HistoryBuilder, QUEUE, queue_facts};
    use crate::history::{Facts, Function, Kind};

    /// 1 and 2 are confirmed.
    fn read(early: &[u64], last: &[u64]) -> HistoryBuilder {
        let mut story = HistoryBuilder::driven("log");
        story.sent(1, 1).sent(2, 2).streamed(1, early).streamed(2, last);
        story.note(Function::Drain, Kind::Ok, Facts { stream: Some(2), ..queue_facts(QUEUE) }).clone()
    }

    #[test]
    fn a_reader_may_be_behind_but_skips_and_repeats_nothing() {
        read(&[1], &[1, 2]).valid("logs");
        read(&[2], &[1, 2]).finds("logs", "2 instead of 1");
        read(&[1, 1], &[1, 2]).finds("logs", "1 instead of 2");
        read(&[1, 2, 1], &[1, 2]).finds("logs", "went back");
    }

    #[test]
    fn what_was_confirmed_or_read_is_there_in_the_end() {
        read(&[], &[1]).finds("logs", "lost: 2");
        read(&[1, 2, 3], &[1, 2]).finds("logs", "lost: 3");
        HistoryBuilder::driven("log").sent(1, 1).expect("logs", Verdict::Unknown);
    }

    #[test]
    fn a_log_has_only_what_was_sent() {
        read(&[], &[1, 2, 3]).finds("total-queue", "unexpected: 3");
    }
}
