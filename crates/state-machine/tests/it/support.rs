//! Shared by all tests: a small random generator, entries, and a checkpoint store in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{Batch, CommandKind, DueMessage, EnqueueDue};
use phalanx_state_machine::ids::{Id128, Sequence};
use phalanx_state_machine::machine::{Entry, LoadError, Machine, MachineKind};
use phalanx_state_machine::reply::{Applied, Payload};

use crate::page_indexes::PageIndexes;
use crate::topics::Shown;

pub const ENQUEUE_WHEN_DUE: &str = "phalanx-enqueue-when-due";
pub const ALLOW_OVERTAKING: &str = "phalanx-allow-overtaking";

/// SplitMix64 (Steele, Lea, Flood: Fast Splittable Pseudorandom Number Generators, 2014).
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// 0..bound; 0 for a bound of 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next() % bound }
    }

    /// True in `percent` of 100 cases.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len() as u64) as usize]
    }
}

/// A small identity for tests; 0 would not be valid.
pub fn id(number: u64) -> Id128 {
    Id128 { hi: 0xabc, lo: number }
}

/// An environment variable that is a number, or the default.
pub fn env_number(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")),
        Err(_) => default,
    }
}

/// An entry with these commands, in a cluster of the newest feature level.
pub fn entry(index: u64, now_ms: u64, kinds: Vec<CommandKind>) -> Entry {
    let commands = kinds.into_iter().map(Into::into).collect();
    let batch = Batch { memory_bytes_max: u64::MAX, ..Batch::new(now_ms, commands) };
    at_level(LEVEL, Entry { index, term: 1, batch })
}

/// The same entry in a cluster of that feature level; 0: before entries carried a level.
pub fn at_level(level: u32, mut entry: Entry) -> Entry {
    entry.batch.level = level;
    entry
}

/// A machine and its log position.
pub struct Driver {
    pub machine: Machine,
    pub index: u64,
    pub now_ms: u64,
    /// The feature level that entries name.
    pub level: u32,
    /// The memory for ids that entries name.
    pub memory_bytes_max: u64,
}

impl Driver {
    pub fn new(kind: MachineKind) -> Self {
        Self {
            machine: Machine::new(kind),
            index: 0,
            now_ms: 1_000_000,
            level: LEVEL,
            memory_bytes_max: u64::MAX,
        }
    }

    /// Applies one entry. Returns one reply for each command.
    pub fn apply(&mut self, kinds: Vec<CommandKind>) -> Applied {
        self.index += 1;
        let count = kinds.len();
        let mut entry = at_level(self.level, entry(self.index, self.now_ms, kinds));
        entry.batch.memory_bytes_max = self.memory_bytes_max;
        let applied = self.machine.apply(entry);
        assert_eq!(applied.replies.len(), count, "one reply for each command");
        applied
    }

    /// Applies one command in an entry of its own.
    pub fn one(&mut self, kind: CommandKind) -> phalanx_state_machine::reply::Reply {
        self.apply(vec![kind]).replies.remove(0)
    }
}

/// The rows that a checkpoint store would hold.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    pub rows: BTreeMap<Bytes, Bytes>,
    pub indexes: PageIndexes,
    /// The garbage that checkpoints have left. A store forgets this list when it restarts.
    pub unswept: Vec<(Bytes, Bytes)>,
}

impl Rows {
    /// Takes the machine's changes as one batch. If `sweep` is not set, garbage stays, and a load has to
    /// ignore it.
    pub fn checkpoint(&mut self, machine: &mut Machine, sweep: bool) {
        let changes = machine.take_changes();
        let mut seen = std::collections::BTreeSet::new();
        for change in changes.rows {
            assert!(seen.insert(change.key.clone()), "two changes of one key in one batch: {:?}", change.key);
            self.indexes.invalidate(&change.key);
            match change.value {
                Some(value) => self.rows.insert(change.key, value),
                None => self.rows.remove(&change.key),
            };
        }
        if sweep {
            self.sweep(changes.garbage);
        } else {
            self.unswept.extend(changes.garbage);
        }
        machine.checkpoint_done(false);
    }

    pub fn sweep(&mut self, garbage: Vec<(Bytes, Bytes)>) {
        for (start, end) in garbage {
            let dead: Vec<Bytes> = self.rows.range(start..end).map(|(key, _)| key.clone()).collect();
            for key in dead {
                self.indexes.invalidate(&key);
                self.rows.remove(&key);
            }
        }
    }

    /// A payload in the page under `key`.
    pub fn payload(&self, key: &Bytes, sequence: Sequence) -> Bytes {
        let mut page = Machine::payloads_in_page(&self.rows[key]).expect("a page");
        page.remove(&sequence).expect("it is in the page")
    }

    pub fn load(&self, kind: MachineKind) -> Result<Machine, LoadError> {
        self.load_within(kind, u64::MAX)
    }

    /// With a budget of 0 all payloads are spilled, and so the messages are packed.
    pub fn load_within(&self, kind: MachineKind, resident_bytes_max: u64) -> Result<Machine, LoadError> {
        let rows = self.rows.iter().map(|(key, value)| (key.clone(), value.clone()));
        Machine::load_within(kind, rows, resident_bytes_max)
    }
}

/// Adds an empty header to a payload.
pub fn with_header(payload: &[u8], name: &str) -> Bytes {
    let header = Shown { headers: [(name.to_owned(), Bytes::new())].into(), ..Shown::default() };
    [payload, &prost::Message::encode_to_vec(&header)[..]].concat().into()
}

/// What a leader proposes for the scheduled messages that are due, as far as their payloads are in memory.
pub fn enqueue_due(machine: &Machine, uid: u64) -> CommandKind {
    let messages = machine.due_messages(uid, u64::MAX).into_iter().map_while(|(sequence, payload)| {
        let Payload::Resident(payload) = payload else { return None };
        Some(DueMessage { sequence, payload })
    });
    CommandKind::EnqueueDue(EnqueueDue { uid, messages: messages.collect() })
}
