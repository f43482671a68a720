//! Records a history while it happens.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::{Event, Facts, Function, Kind, Process};

/// Most events of one run. A run with so many stops sending.
pub const EVENTS_MAX: usize = 3_000_000;

/// Records a history. Clones write to the same one.
#[derive(Clone)]
pub struct Recorder {
    start: Instant,
    inner: Arc<Mutex<RecorderState>>,
}

#[derive(Default)]
struct RecorderState {
    events: Vec<Event>,
    /// Processes that can be used. Those whose operation ended in `:info` are not among them.
    free: Vec<u64>,
    processes: u64,
    values: u64,
    confirmed: u64,
}

/// An operation that has begun.
#[derive(Debug)]
#[must_use]
pub struct OpenOperation {
    process: u64,
    f: Function,
    value: Option<u64>,
    queue: Option<String>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self { start: Instant::now(), inner: Arc::default() }
    }
}

impl Recorder {
    /// Time since the start, ns.
    pub fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    fn add(
        &self,
        inner: &mut RecorderState,
        kind: Kind,
        process: Process,
        f: Function,
        value: Option<u64>,
        facts: Facts,
    ) {
        // Read under the lock: the order of events is the order of their times.
        let time_ns = self.now_ns();
        inner.events.push(Event { time_ns, kind, process, f, value, facts });
    }

    /// Records the start of an operation. `facts` names its queue.
    pub fn begin(&self, f: Function, value: Option<u64>, facts: Facts) -> OpenOperation {
        let mut inner = self.inner.lock();
        let process = inner.free.pop().unwrap_or_else(|| {
            inner.processes += 1;
            inner.processes - 1
        });
        let queue = facts.queue.clone();
        self.add(&mut inner, Kind::Invoke, Process::Client(process), f, value, facts);
        OpenOperation { process, f, value, queue }
    }

    /// Records the end of an operation. The value is that of its start, unless another one is given.
    pub fn end(&self, open: OpenOperation, kind: Kind, value: Option<u64>, facts: Facts) {
        let OpenOperation { process, f, value: begun, queue } = open;
        let mut inner = self.inner.lock();
        if kind != Kind::Info {
            inner.free.push(process);
        }
        inner.confirmed += u64::from(f == Function::Enqueue && kind == Kind::Ok);
        let facts = Facts { queue, ..facts };
        self.add(&mut inner, kind, Process::Client(process), f, value.or(begun), facts);
    }

    /// Records an end in an error: the outcome is unknown, or the operation had no effect.
    pub fn end_error(&self, open: OpenOperation, is_unknown: bool, error: impl ToString) {
        let kind = if is_unknown { Kind::Info } else { Kind::Fail };
        self.end(open, kind, None, Facts { error: Some(error.to_string()), ..Facts::default() });
    }

    /// Records something that the run itself has done or found out.
    pub fn note(&self, f: Function, kind: Kind, facts: Facts) {
        self.add(&mut self.inner.lock(), kind, Process::Nemesis, f, None, facts);
    }

    /// A number for a message that no other message has.
    pub fn fresh_value(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.values += 1;
        inner.values
    }

    /// When the first send was confirmed since this time, ns.
    pub fn confirmed_since(&self, ns: u64) -> Option<u64> {
        let inner = self.inner.lock();
        let first = inner.events.partition_point(|event| event.time_ns < ns);
        let mut later = inner.events[first..].iter();
        later.find(|event| event.f == Function::Enqueue && event.kind == Kind::Ok).map(|event| event.time_ns)
    }

    /// How many messages of a queue were the subject of a successful `f` since this time, ns.
    pub fn count_since(&self, ns: u64, queue: &str, f: Function) -> usize {
        let inner = self.inner.lock();
        let later = inner.events.iter().rev().take_while(|event| event.time_ns >= ns);
        let done = later.filter(|event| event.f == f && event.kind == Kind::Ok && event.value.is_some());
        done.filter(|event| event.facts.queue.as_deref() == Some(queue)).count()
    }

    /// Whether the run must stop, because the history has `EVENTS_MAX` events.
    pub fn is_full(&self) -> bool {
        self.inner.lock().events.len() >= EVENTS_MAX
    }

    /// Number of events, and number of confirmed sends.
    pub fn counts(&self) -> (usize, u64) {
        let inner = self.inner.lock();
        (inner.events.len(), inner.confirmed)
    }

    /// The history so far.
    pub fn events(&self) -> Vec<Event> {
        self.inner.lock().events.clone()
    }
}
