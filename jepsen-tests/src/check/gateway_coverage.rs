//! Whether the clients of the gateways have worked between the faults, on each of their queues. The busy
//! queues of a run must not hide one that stood still.

use super::Finding;
use crate::history::{Function, Index, Op};

/// Fewest sends that each queue must confirm, and fewest deliveries, for each [`STRIKES_IN_A_ROW`].
pub const MESSAGES_MIN: usize = 10;
/// After so many strikes, a run waits until the clients of the gateways work again. Some take longer for
/// that than the pause between two strikes.
pub const STRIKES_IN_A_ROW: usize = 2;

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("gateway-coverage");
    for stall in index.noted(Function::Stall) {
        let (queue, ms) = (stall.facts.queue.as_deref().unwrap_or(""), stall.facts.took_ms.unwrap_or(0));
        finding.unknown(format!("{queue} did next to nothing for {ms} ms without a fault"));
    }
    let mut strikes = index.fault_periods();
    strikes.dedup_by_key(|(_, end, _)| *end);
    let time = strikes.first().map_or(0, |first| first.0)..strikes.last().map_or(u64::MAX, |last| last.1);
    let least = MESSAGES_MIN * (strikes.len().saturating_sub(1) / STRIKES_IN_A_ROW).max(1);
    for queue in index.driven_queues() {
        let counts = |op: &&Op| op.is_ok() && time.contains(&op.ended_ns);
        let confirmed = index.of(queue, Function::Enqueue).filter(counts).count();
        let delivered = index.deliveries(queue).filter(counts).count();
        if confirmed.min(delivered) < least {
            finding.unknown(format!(
                "{queue}: {confirmed} confirmed, {delivered} delivered; {least} are needed"
            ));
        }
        finding.count("confirmed", confirmed);
        finding.count("delivered", delivered);
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Verdict;
    use crate::check::history_builder::{HistoryBuilder, QUEUE, queue_facts};
    use crate::history::{Facts, Kind};

    /// `w` is enough work for one row of strikes, `s` the same without deliveries, and `!` a strike.
    fn run(steps: &str) -> HistoryBuilder {
        let mut story = HistoryBuilder::driven("plain");
        for step in steps.chars() {
            if step == '!' {
                story.note(Function::Fault, Kind::Info, Facts::default());
                story.note(Function::Heal, Kind::Info, Facts::default());
                continue;
            }
            for _ in 0..MESSAGES_MIN {
                story.sent(1, 1).streamed(1, if step == 'w' { &[1] } else { &[] });
            }
        }
        story
    }

    #[test]
    fn a_run_with_next_to_no_work_between_its_faults_does_not_pass() {
        for steps in ["w", "!!w!!", "!!w!!w!"] {
            run(steps).valid("gateway-coverage");
        }
        for steps in ["", "w!!!w", "!!s!", "!!w!!!"] {
            run(steps).expect("gateway-coverage", Verdict::Unknown);
        }
        let mut stalled = run("!!w!!");
        stalled.note(Function::Stall, Kind::Info, queue_facts(QUEUE));
        stalled.expect("gateway-coverage", Verdict::Unknown);
    }
}
