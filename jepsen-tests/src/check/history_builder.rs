//! Builds small histories for the tests of the checkers.

use super::{Verdict, check};
use crate::history::{Event, Facts, Function, Kind, Process};

/// Builds a history. Every operation has a process of its own.
#[derive(Clone, Default)]
pub struct HistoryBuilder {
    events: Vec<Event>,
    processes: u64,
    waited_ms: u64,
}

/// An operation that has begun.
#[derive(Clone, Copy)]
pub struct OpenOperation(u64, Function, Option<u64>);

pub const QUEUE: &str = "q";

pub fn queue_facts(queue: &str) -> Facts {
    Facts { queue: Some(queue.to_owned()), ..Facts::default() }
}

impl HistoryBuilder {
    pub fn of_class(class: &str) -> Self {
        let mut story = Self::default();
        story.queue(QUEUE, class);
        story
    }

    /// With a queue that is used through a gateway.
    pub fn driven(class: &str) -> Self {
        let facts = Facts { note: Some(class.into()), driver: Some("test".into()), ..queue_facts(QUEUE) };
        Self::default().note(Function::Queue, Kind::Info, facts).clone()
    }

    pub fn queue(&mut self, queue: &str, class: &str) -> &mut Self {
        self.note(Function::Queue, Kind::Info, Facts { note: Some(class.to_owned()), ..queue_facts(queue) })
    }

    /// A millisecond passes between two events.
    fn now_ns(&self) -> u64 {
        (self.events.len() as u64 + self.waited_ms) * 1_000_000
    }

    pub fn wait_ms(&mut self, ms: u64) {
        self.waited_ms += ms;
    }

    fn add(&mut self, kind: Kind, process: Process, f: Function, value: Option<u64>, facts: Facts) {
        let time_ns = self.now_ns();
        self.events.push(Event { time_ns, kind, process, f, value, facts });
    }

    pub fn note(&mut self, f: Function, kind: Kind, facts: Facts) -> &mut Self {
        self.add(kind, Process::Nemesis, f, None, facts);
        self
    }

    pub fn begin(&mut self, f: Function, value: Option<u64>, facts: Facts) -> OpenOperation {
        let process = self.processes;
        self.processes += 1;
        let facts = if facts.queue.is_some() { facts } else { Facts { queue: Some(QUEUE.into()), ..facts } };
        self.add(Kind::Invoke, Process::Client(process), f, value, facts);
        OpenOperation(process, f, value)
    }

    pub fn end(&mut self, begun: OpenOperation, kind: Kind, value: Option<u64>, facts: Facts) -> &mut Self {
        self.add(kind, Process::Client(begun.0), begun.1, value.or(begun.2), facts);
        self
    }

    pub fn done(&mut self, f: Function, value: Option<u64>, kind: Kind, facts: Facts) -> &mut Self {
        let begun = self.begin(f, value, facts);
        self.end(begun, kind, None, Facts::default())
    }

    /// A stream gets these messages. Their sequences are their numbers.
    pub fn streamed(&mut self, stream: u64, values: &[u64]) -> &mut Self {
        for value in values {
            let facts = Facts { stream: Some(stream), sequence: Some(*value), ..Facts::default() };
            self.done(Function::Dequeue, Some(*value), Kind::Ok, facts);
        }
        self
    }

    pub fn sent(&mut self, value: u64, sequence: u64) -> &mut Self {
        self.sent_as(value, Facts { sequence: Some(sequence), ..Facts::default() })
    }

    pub fn sent_as(&mut self, value: u64, facts: Facts) -> &mut Self {
        let begun = self.begin(Function::Enqueue, Some(value), Facts { sequence: None, ..facts.clone() });
        self.end(begun, Kind::Ok, None, facts)
    }

    pub fn delivered(&mut self, value: u64, sequence: u64, token: u64, holder: u64) -> &mut Self {
        let facts = Facts { attempt: Some(1), left_ms: Some(60_000), ..Facts::default() };
        self.delivered_as(value, sequence, token, holder, facts)
    }

    pub fn delivered_as(&mut self, value: u64, seq: u64, token: u64, holder: u64, facts: Facts) -> &mut Self {
        let queue = facts.queue.clone();
        let asked = Facts { queue, holder: Some(holder), ..Facts::default() };
        let asked_ns = self.now_ns();
        let begun = self.begin(Function::Dequeue, None, asked);
        let facts = Facts { sequence: Some(seq), token: Some(token), asked_ns: Some(asked_ns), ..facts };
        self.end(begun, Kind::Ok, Some(value), facts)
    }

    pub fn empty(&mut self) -> &mut Self {
        let begun = self.begin(Function::Dequeue, None, Facts::default());
        self.end(begun, Kind::Ok, None, Facts::default())
    }

    pub fn settled(&mut self, f: Function, value: u64, token: u64, kind: Kind) -> &mut Self {
        self.settled_on(QUEUE, f, value, token, kind)
    }

    pub fn settled_on(&mut self, queue: &str, f: Function, value: u64, token: u64, kind: Kind) -> &mut Self {
        let begun = self.begin(f, Some(value), Facts { token: Some(token), ..queue_facts(queue) });
        self.end(begun, kind, None, Facts::default())
    }

    pub fn acked(&mut self, value: u64, token: u64) -> &mut Self {
        self.settled(Function::Ack, value, token, Kind::Ok)
    }

    pub fn drained(&mut self, queue: &str) -> &mut Self {
        self.note(Function::Drain, Kind::Ok, Facts { took_ms: Some(5), ..queue_facts(queue) })
    }

    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Asserts that the checker comes to this verdict. Returns its reasons.
    #[track_caller]
    pub fn expect(&self, checker: &str, verdict: Verdict) -> Vec<String> {
        let results = check(&self.events);
        let finding = results.findings.iter().find(|finding| finding.name == checker);
        let finding = finding.unwrap_or_else(|| panic!("no {checker} in {results:?}"));
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        finding.faults.clone()
    }

    /// Asserts that the checker finds faults, and that each has these words.
    #[track_caller]
    pub fn finds(&self, checker: &str, words: &str) {
        let faults = self.expect(checker, Verdict::Invalid);
        assert!(faults.iter().all(|fault| fault.contains(words)), "{faults:?}");
    }

    #[track_caller]
    pub fn valid(&self, checker: &str) {
        self.expect(checker, Verdict::Valid);
    }

    #[track_caller]
    pub fn invalid(&self, checker: &str) {
        self.expect(checker, Verdict::Invalid);
    }
}
