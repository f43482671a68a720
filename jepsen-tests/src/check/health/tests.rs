use super::super::Verdict;
use super::super::history_builder::{HistoryBuilder, queue_facts};
use super::*;
use crate::history::{Facts, Kind};

const NAME: &str = "health-verdict";
/// How the sends to the two queues end.
const SERVED: [Option<Kind>; 2] = [Some(Kind::Ok); 2];
const ONE_DOWN: [Option<Kind>; 2] = [Some(Kind::Ok), Some(Kind::Info)];
const ONE_REFUSED: [Option<Kind>; 2] = [Some(Kind::Fail), Some(Kind::Ok)];
const NOT_TRIED: [Option<Kind>; 2] = [None; 2];

/// A cluster that has been well for a while.
fn well() -> HistoryBuilder {
    let mut story = HistoryBuilder::default();
    story.queue("a", PROBE_CLASS).queue("b", PROBE_CLASS);
    story.pass(15, SERVED, OK)
}

impl HistoryBuilder {
    /// Lets seconds pass, each with a send to each queue and a check.
    fn pass(mut self, seconds: u64, ends: [Option<Kind>; 2], status: u64) -> Self {
        for _ in 0..seconds {
            for (queue, end) in ["a", "b"].into_iter().zip(ends) {
                if let Some(end) = end {
                    let send = self.begin(Function::Enqueue, None, queue_facts(queue));
                    self.end(send, end, None, Facts::default());
                }
            }
            self.note(Function::Health, Kind::Info, Facts { status: Some(status), ..Facts::default() });
            self.wait_ms(1_000);
        }
        self
    }

    fn strike(mut self, fault: Fault) -> Self {
        let note = Some(format!("{} {} [1]", fault.kind(), fault.name()));
        self.note(Function::Fault, Kind::Info, Facts { note, ..Facts::default() });
        self
    }

    fn heal(mut self) -> Self {
        self.note(Function::Heal, Kind::Info, Facts::default());
        self.pass(15, SERVED, OK)
    }
}

#[test]
fn a_long_outage_of_one_queue_must_be_critical() {
    for ends in [ONE_DOWN, ONE_REFUSED] {
        well().pass(20, ends, CRITICAL).heal().valid(NAME);
        well().pass(20, ends, WARNING).heal().invalid(NAME);
        well().pass(20, ends, OK).heal().invalid(NAME);
        well().pass(10, ends, CRITICAL).pass(1, ends, WARNING).pass(10, ends, CRITICAL).heal().invalid(NAME);
    }
}

#[test]
fn a_verdict_may_follow_late_and_end_before_clients_are_back() {
    well().pass(5, ONE_DOWN, OK).heal().valid(NAME);
    let outage = well().pass(6, ONE_DOWN, OK).pass(20, ONE_DOWN, CRITICAL);
    outage.clone().pass(3, ONE_DOWN, OK).heal().valid(NAME);
    outage.pass(6, SERVED, CRITICAL).heal().valid(NAME);
}

#[test]
fn a_queue_that_nobody_sends_to_is_neither_down_nor_up() {
    well().pass(20, NOT_TRIED, OK).heal().valid(NAME);
    well().pass(20, NOT_TRIED, CRITICAL).heal().valid(NAME);
}

#[test]
fn a_cluster_that_serves_everything_does_not_stay_critical() {
    well().pass(2, SERVED, CRITICAL).heal().valid(NAME);
    well().pass(20, SERVED, WARNING).heal().valid(NAME);
    well().pass(3, SERVED, CRITICAL).heal().invalid(NAME);
}

#[test]
fn an_ill_node_is_not_ok_although_the_others_serve() {
    for illness in ILLNESSES {
        well().strike(illness).pass(10, SERVED, OK).pass(20, SERVED, WARNING).heal().valid(NAME);
        well().strike(illness).pass(30, SERVED, OK).heal().invalid(NAME);
    }
    well().strike(Fault::Skew).pass(30, SERVED, OK).heal().valid(NAME);
}

#[test]
fn checks_that_never_say_ok_or_have_no_verdict_show_nothing() {
    let mut story = HistoryBuilder::default();
    story.queue("a", PROBE_CLASS).queue("b", PROBE_CLASS);
    story.pass(20, SERVED, WARNING).expect(NAME, Verdict::Unknown);
    well().pass(1, SERVED, 3).heal().expect(NAME, Verdict::Unknown);
}
