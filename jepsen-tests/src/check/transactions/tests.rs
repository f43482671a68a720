use crate::check::Verdict;
use crate::check::history_builder::{HistoryBuilder, QUEUE};
use crate::history::{Facts, Function, Kind};

const CHECKER: &str = "transactions";

fn within(transaction: u64) -> Facts {
    Facts { transaction: Some(transaction), ..Facts::default() }
}

/// `commit` is `None` if none was asked for.
fn transact(story: &mut HistoryBuilder, values: &[u64], facts: &Facts, commit: Option<Kind>) {
    for value in values {
        story.done(Function::Enqueue, Some(*value), commit.unwrap_or(Kind::Fail), facts.clone());
    }
    if let Some(kind) = commit {
        story.done(Function::Commit, None, kind, facts.clone());
    }
}

/// A transaction of 1 and 2, and what is read afterwards.
fn one(commit: Option<Kind>, read: &[u64]) -> HistoryBuilder {
    let mut story = HistoryBuilder::driven("log");
    transact(&mut story, &[1, 2], &within(9), commit);
    story.streamed(1, read);
    story
}

#[test]
fn a_committed_transaction_is_whole() {
    one(Some(Kind::Ok), &[1, 2]).drained(QUEUE).valid(CHECKER);
    one(Some(Kind::Ok), &[2]).drained(QUEUE).finds(CHECKER, "torn");
    one(Some(Kind::Ok), &[]).drained(QUEUE).finds(CHECKER, "lost");
    one(Some(Kind::Ok), &[1]).expect(CHECKER, Verdict::Unknown);
}

#[test]
fn a_transaction_of_unknown_outcome_is_whole_or_absent() {
    one(Some(Kind::Info), &[1, 2]).drained(QUEUE).valid(CHECKER);
    one(Some(Kind::Info), &[]).drained(QUEUE).valid(CHECKER);
    one(Some(Kind::Info), &[1]).drained(QUEUE).finds(CHECKER, "torn");
}

#[test]
fn nothing_of_an_aborted_transaction_is_read() {
    for commit in [None, Some(Kind::Fail)] {
        one(commit, &[]).drained(QUEUE).valid(CHECKER);
        one(commit, &[2]).drained(QUEUE).finds(CHECKER, "aborted read");
    }
}

#[test]
fn nothing_is_read_before_its_commit_is_asked_for() {
    let mut story = one(None, &[1, 2]);
    story
        .done(Function::Commit, None, Kind::Ok, within(9))
        .drained(QUEUE)
        .finds(CHECKER, "before the commit");
}

#[test]
fn a_producer_that_was_replaced_commits_nothing() {
    let fenced = |kind, read: &[u64]| {
        let mut story = HistoryBuilder::driven("log");
        transact(&mut story, &[1], &Facts { fenced: Some(1), ..within(9) }, Some(kind));
        story.streamed(1, read).drained(QUEUE).clone()
    };
    fenced(Kind::Fail, &[]).valid(CHECKER);
    fenced(Kind::Ok, &[1]).finds(CHECKER, "not fenced");
    fenced(Kind::Info, &[1]).finds(CHECKER, "not fenced");
}

#[test]
fn an_input_has_one_result_however_often_that_was_tried() {
    let tried_twice = |read: &[u64]| {
        let mut story = HistoryBuilder::driven("log");
        transact(&mut story, &[1], &Facts { input: Some(1), ..within(1) }, Some(Kind::Ok));
        for result in [2, 3] {
            transact(&mut story, &[result], &Facts { source: Some(1), ..within(result) }, Some(Kind::Info));
        }
        story.streamed(1, read).drained(QUEUE).clone()
    };
    tried_twice(&[1, 3]).valid(CHECKER);
    tried_twice(&[1, 2, 3]).finds(CHECKER, "transformed twice");
    tried_twice(&[1]).finds(CHECKER, "not transformed");
}

#[test]
fn only_one_transaction_acknowledges_a_message() {
    let mut story = HistoryBuilder::driven("plain");
    story.drained(QUEUE).done(Function::Ack, Some(1), Kind::Info, within(7));
    story.done(Function::Ack, Some(1), Kind::Ok, within(8)).valid(CHECKER);
    story.done(Function::Ack, Some(1), Kind::Ok, within(9)).finds(CHECKER, "acknowledged twice");
}

#[test]
fn a_commit_that_is_carried_out_twice_is_found() {
    let again = Facts { sequence: Some(3), ..Facts::default() };
    let mut story = one(Some(Kind::Ok), &[1, 2]);
    story.done(Function::Dequeue, Some(1), Kind::Ok, again).finds("exactly-once-send", "twice");
}
