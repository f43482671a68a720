//! Queues that move while they are open: the copy ends in exactly the state of the source, or never opens.

mod catalog;
mod workload;

use phalanx_state_machine::command::{
    CatchUp, CommandKind, HandOver, HandOverStep, MoveProof, Restore, RestoreNext, RestoredRow,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Journal, MachineKind};
use phalanx_state_machine::reply::{Rejection, Reply};
use phalanx_state_machine::restore::migrated_row;
use phalanx_state_machine::rows::{MigrationRow, Table, migration_key, queue_row_key, queue_row_range};

use crate::catalog::invalid;
use crate::moves::{SeedOnPanic, close, hand_over};
use crate::restore::Replicas;
use crate::support::{Driver, Rng, Rows, env_number};
use workload::{QUEUE, TOPIC, Workload};

const HISTORIES: u64 = 60;
const ID: u64 = 100;
const ROW_UIDS_THROUGH: u64 = 200;

struct LiveMove {
    source: Workload,
    stored: Rows,
    destination: Replicas,
    random: Rng,
    shift_ms: i64,
    last_step: u64,
}

impl LiveMove {
    /// Goes as far as the last row.
    fn begin(seed: u64, shift_ms: i64) -> Self {
        let mut this = Self {
            // Times at the edge of their type cannot be shifted.
            source: Workload::new(seed, shift_ms == 0 && seed.is_multiple_of(2)),
            stored: Rows::default(),
            destination: Replicas::new(MachineKind::Shard(2), 1),
            random: Rng::new(seed),
            shift_ms,
            last_step: 0,
        };
        this.source.run(30);
        let step = HandOverStep::Copy.into();
        let copy = HandOver { uid: QUEUE, migration_id: ID, step, colocated: vec![TOPIC] };
        assert_eq!(this.source.driver.one(CommandKind::HandOver(copy)), Reply::Done);
        this.source.driver.machine.begin_journal(ID, ROW_UIDS_THROUGH);
        this.source.subscribe_from(ROW_UIDS_THROUGH + 1);
        this.source.run(5);
        let index = this.source.driver.index;
        this.journal().skip_through(index);
        for rows in this.read_rows().chunks(7) {
            this.last_step += 1;
            assert_eq!(this.send(restore(this.last_step, rows, RestoreNext::Step)), Reply::Done);
            this.source.run(2);
        }
        assert_eq!(this.step(CatchUp { only_prepares: true, ..CatchUp::default() }), Reply::Done);
        this
    }

    fn journal(&mut self) -> &mut Journal {
        self.source.driver.machine.journal(ID).unwrap()
    }

    fn read_rows(&mut self) -> Vec<RestoredRow> {
        self.stored.checkpoint(&mut self.source.driver.machine, false);
        let mut queues: Vec<_> = self.journal().queues().collect();
        queues.retain(|queue| self.stored.rows.contains_key(&queue_row_key(queue.uid, Table::Queue, &[])));
        let mut rows = Vec::new();
        for queue in queues {
            let (start, end) = queue_row_range(queue.source_row_uid);
            for (key, value) in self.stored.rows.range(start..end) {
                rows.push(
                    migrated_row(queue.uid, queue.row_uid, key, value)
                        .unwrap()
                        .fully_shifted(self.shift_ms)
                        .unwrap(),
                );
            }
        }
        rows
    }

    /// As after a lost answer, a step may come twice.
    fn send(&mut self, command: CommandKind) -> Reply {
        let reply = self.destination.apply(command.clone(), &mut self.random);
        if reply == Reply::Done && self.random.chance(20) {
            assert_eq!(self.destination.apply(command, &mut self.random), Reply::Done);
        }
        reply
    }

    fn step(&mut self, step: CatchUp) -> Reply {
        self.last_step += 1;
        self.send(CommandKind::CatchUp(CatchUp {
            migration_id: ID,
            step: self.last_step,
            shift_ms: self.shift_ms,
            ..step
        }))
    }

    fn follow(&mut self, rounds: usize) {
        for _ in 0..rounds {
            let entries = self.journal().take_page();
            assert_eq!(self.step(CatchUp { entries, ..CatchUp::default() }), Reply::Done);
            self.source.run(6);
        }
    }

    /// Returns the last step.
    fn close(&mut self) -> CatchUp {
        assert_eq!(self.source.driver.one(hand_over(QUEUE, ID, HandOverStep::Close)), Reply::Done);
        self.source.run(3);
        let proof = self.source.driver.machine.move_proof(QUEUE, ID);
        CatchUp { entries: self.journal().take_page(), proof, ..CatchUp::default() }
    }

    /// For a failure. Pages may also differ because they were cut at other times.
    fn differing_rows(&mut self) -> String {
        let rows = self.read_rows();
        let describe = |row: &RestoredRow| {
            let other = self.destination.rows.rows.get(&row.key).filter(|other| **other != row.value)?;
            Some(format!("\n{:x}\n  {:x}\n  {other:x}", row.key, row.value))
        };
        rows.iter().filter_map(describe).collect()
    }

    /// The destination after a restart.
    fn reloaded(&mut self) -> Driver {
        self.destination.checkpoint(true);
        let machine = self.destination.rows.load(MachineKind::Shard(2)).unwrap();
        assert_eq!(machine.digest(), self.destination.steady.machine.digest());
        invariants::check(&machine).unwrap();
        Driver { machine, ..self.destination.steady }
    }
}

fn restore(step: u64, rows: &[RestoredRow], next: RestoreNext) -> CommandKind {
    let place = Restore { uids_above: ID, uids_through: ROW_UIDS_THROUGH, ..Restore::default() };
    CommandKind::Restore(Restore { step, rows: rows.to_vec(), next: next.into(), ..place })
}

fn open() -> CommandKind {
    hand_over(QUEUE, ID, HandOverStep::Open)
}

fn state_when_opened(mut shard: Driver) -> MoveProof {
    assert_eq!(shard.apply(vec![open(), close(&[QUEUE, TOPIC], 900)]).replies, [Reply::Done, Reply::Done]);
    shard.machine.move_proof(QUEUE, 900).unwrap()
}

#[test]
fn a_copy_that_followed_its_source_equals_one_that_was_made_after_the_close() {
    let first = env_number("PHALANX_MOVES_SEED", 0);
    for seed in first..first + env_number("PHALANX_MOVES_HISTORIES", HISTORIES) {
        let _named = SeedOnPanic(seed);
        let mut moving = LiveMove::begin(seed, [0, 0, 0, 3_600_123, -5_457][seed as usize % 5]);
        moving.follow(10);
        assert_eq!(moving.destination.steady.machine.complete_queues(), [], "no recovery may take it");
        invalid(moving.send(open()));
        let last = moving.close();
        assert_eq!(moving.step(last), Reply::Done);
        if moving.random.chance(50) {
            let mut control = Driver { now_ms: 1, ..Driver::new(MachineKind::Shard(2)) };
            assert_eq!(control.one(restore(1, &moving.read_rows(), RestoreNext::Complete)), Reply::Done);
            let followed = state_when_opened(moving.reloaded());
            assert_eq!(followed, state_when_opened(control), "{}", moving.differing_rows());
        }
        assert_eq!(moving.send(open()), Reply::Done);
        invariants::check(&moving.destination.restarting).unwrap();
        moving.reloaded();
        assert_eq!(moving.source.driver.one(hand_over(QUEUE, ID, HandOverStep::Forget)), Reply::Done);
        invariants::check(&moving.source.driver.machine).unwrap();
    }
}

#[test]
fn a_copy_with_one_wrong_byte_is_discarded_and_the_source_serves_on() {
    for seed in [1, 3, 5, 7] {
        let mut moving = LiveMove::begin(seed, 0);
        moving.follow(4);
        let mut entries = moving.journal().take_page();
        moving
            .source
            .driver
            .apply(vec![workload::send_body(b"right"), hand_over(QUEUE, ID, HandOverStep::Close)]);
        let last = moving.close();
        let mut changed = last.entries[0].to_vec();
        let at = changed.windows(5).position(|bytes| bytes == b"right").unwrap();
        changed[at] = b'n';
        entries.push(changed.into());
        entries.extend_from_slice(&last.entries[1..]);
        assert!(invalid(moving.step(CatchUp { entries, ..last })).contains("digest differs"));
        invalid(moving.send(open()));
        assert_eq!(moving.reloaded().machine.complete_queues(), []);
        assert_eq!(moving.destination.rows.rows.len(), 2, "only the rows of the machine and the restore");
        let source = &mut moving.source.driver;
        assert_eq!(source.one(hand_over(QUEUE, ID, HandOverStep::Reopen)), Reply::Done);
        for late in [HandOverStep::Copy, HandOverStep::Close, HandOverStep::Forget] {
            invalid(source.one(hand_over(QUEUE, ID, late)));
        }
        assert!(source.machine.complete_queues().iter().all(|(_, is_served)| *is_served));
    }
}

#[test]
fn the_next_attempt_reopens_what_the_last_one_has_closed() {
    let mut moving = LiveMove::begin(1, 0);
    moving.close();
    let source = &mut moving.source.driver;
    invalid(source.one(hand_over(QUEUE, ID, HandOverStep::Copy)));
    assert_eq!(source.one(workload::send_body(b"early")), Reply::Rejected(Rejection::Moved));
    assert_eq!(source.one(hand_over(QUEUE, 500, HandOverStep::Copy)), Reply::Done);
    assert!(matches!(source.one(workload::send_body(b"late")), Reply::Sent(_)));
    moving.stored.checkpoint(&mut source.machine, true);
    let row: MigrationRow = prost::Message::decode(&moving.stored.rows[&migration_key(QUEUE)][..]).unwrap();
    assert_eq!(row, MigrationRow { migration_id: 500, phase: 4 });
    assert_eq!(moving.stored.load(MachineKind::Shard(1)).unwrap().digest(), source.machine.digest());
}
