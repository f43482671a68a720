//! Transactions are whole or absent, nothing of one is read unless it commits, and a worker that consumes and
//! produces in one transaction turns each input into one result.
//!
//! The sends and acks of a transaction end with its outcome. So `stream-order` and `exactly-once-send` judge
//! the order of its messages, and that each is stored once, as they do for any others.

use std::collections::BTreeMap;

use super::Finding;
use super::nothing_lost::is_drained;
use crate::history::{Function, Index, Kind, Op};

/// The first delivery of each message, by queue and number.
struct FirstReads<'a>(BTreeMap<(&'a str, Option<u64>), &'a Op>);

impl<'a> FirstReads<'a> {
    fn new(index: &'a Index) -> Self {
        let mut reads = BTreeMap::new();
        for read in index.ops.iter().filter(|op| op.f == Function::Dequeue && op.is_ok()) {
            reads.entry((read.queue(), read.value)).or_insert(read);
        }
        Self(reads)
    }

    fn of(&self, send: &'a Op) -> Option<&'a Op> {
        self.0.get(&(send.queue(), send.value)).copied()
    }
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("transactions");
    let mut transactions: BTreeMap<u64, Vec<&Op>> = BTreeMap::new();
    for (number, step) in index.ops.iter().filter_map(|op| Some((op.facts.transaction?, op))) {
        transactions.entry(number).or_default().push(step);
    }
    if transactions.is_empty() {
        return finding;
    }
    let reads = FirstReads::new(index);
    let is_all_read = index.driven_queues().all(|queue| is_drained(index, queue));
    if !is_all_read {
        finding.unknown("not all queues were read to their end");
    }
    for (number, steps) in &transactions {
        whole_or_absent(*number, steps, &reads, is_all_read, &mut finding);
    }
    acknowledged_once(index, &mut finding);
    transformed_once(index, &reads, is_all_read, &mut finding);
    finding
}

fn whole_or_absent<'a>(
    number: u64,
    steps: &[&'a Op],
    reads: &FirstReads<'a>,
    is_all_read: bool,
    finding: &mut Finding,
) {
    let commit = steps.iter().find(|step| step.f == Function::Commit);
    let is_fenced = commit.is_some_and(|commit| commit.facts.fenced == Some(1));
    let outcome = commit.map_or(Kind::Fail, |commit| commit.kind);
    let sends = steps.iter().filter(|step| step.f == Function::Enqueue);
    let first_read = sends.clone().filter_map(|send| reads.of(send)).min_by_key(|read| read.ended);
    let missing: Vec<u64> = sends.filter(|send| reads.of(send).is_none()).filter_map(|op| op.value).collect();
    let took_effect = outcome == Kind::Ok || first_read.is_some();
    if is_fenced && took_effect {
        finding.fault(format!("not fenced: transaction {number} committed after its producer was replaced"));
    } else if let Some(read) = first_read {
        let what = format!("{} of transaction {number} in {}", read.value.unwrap_or_default(), read.queue());
        if outcome == Kind::Fail {
            finding.fault(format!("aborted read: {what}"));
        } else if commit.is_some_and(|commit| read.ended < commit.began) {
            finding.fault(format!("read before the commit: {what}"));
        }
    }
    if is_all_read && took_effect && outcome != Kind::Fail && !missing.is_empty() {
        let how = if first_read.is_some() { "torn" } else { "lost" };
        finding.fault(format!("{how}: nobody got {missing:?} of transaction {number}"));
    }
    for (name, kind) in [("committed", Kind::Ok), ("aborted", Kind::Fail), ("unknown", Kind::Info)] {
        finding.count(name, usize::from(outcome == kind));
    }
    finding.count("recovered", usize::from(outcome == Kind::Info && took_effect));
    finding.count("fenced", usize::from(is_fenced));
}

fn acknowledged_once(index: &Index, finding: &mut Finding) {
    let mut acked = BTreeMap::new();
    for ack in index.ops.iter().filter(|op| op.f == Function::Ack && op.is_ok()) {
        let (Some(value), Some(number)) = (ack.value, ack.facts.transaction) else { continue };
        if let Some(other) = acked.insert((ack.queue(), value), number) {
            finding.fault(format!("acknowledged twice: {value}, by transactions {other} and {number}"));
        }
    }
}

fn transformed_once<'a>(index: &'a Index, reads: &FirstReads<'a>, is_all_read: bool, finding: &mut Finding) {
    let stored = index.ops.iter().filter(|op| op.f == Function::Enqueue && reads.of(op).is_some());
    let mut results = BTreeMap::new();
    for (input, result) in stored.clone().filter_map(|op| Some((op.facts.source?, op.value?))) {
        if let Some(other) = results.insert(input, result) {
            finding.fault(format!("transformed twice: {input}, into {other} and {result}"));
        }
    }
    for input in stored.filter(|op| is_all_read && op.facts.input == Some(1)) {
        // Only the run's own client has tokens. It gets what arrives after the workers have ended.
        let came_late = !input.is_ok() && reads.of(input).is_some_and(|read| read.facts.token.is_some());
        if let Some(value) = input.value.filter(|value| !came_late && !results.contains_key(value)) {
            finding.fault(format!("not transformed: {value} of {}", input.queue()));
        }
    }
    finding.count("transformed", results.len());
}

#[cfg(test)]
mod tests;
