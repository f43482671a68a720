//! Queues that migrate between shards: nothing in them changes on the way, at most one shard serves them, and
//! late commands do nothing.

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::QueueState;
use phalanx_state_machine::command::{
    Attach, CommandKind, CreateQueue, DeliveryOptions, HandOver, HandOverStep, MoveQueue, MoveStep,
    NewMessage, PutQueue, QueueKind, RaiseLevel, Restore, RestoreNext, RestoredRow, Send, StepMove, Tick,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::reply::{Effect, Rejection, Reply};
use phalanx_state_machine::restore::migrated_row;
use phalanx_state_machine::rows::queue_row_range;

use crate::catalog::{confirm, create, delete, invalid, plan, row, started};
use crate::restore::{Replicas, names_unknown_uid};
use crate::support::{Driver, Rng, Rows, entry, env_number, id};
use crate::wild;

const HISTORIES: u64 = 300;
/// Far above the uids of queues, as the ids that the catalog gives.
const FIRST_MIGRATION_ID: u64 = 100_000;
/// Time that passes while a queue is closed, ms.
const CLOSED_MS: u64 = 100_000_000;

pub fn hand_over(uid: u64, number: u64, step: HandOverStep) -> CommandKind {
    CommandKind::HandOver(HandOver { uid, migration_id: number, step: step.into(), colocated: Vec::new() })
}

/// Closes several queues together.
pub fn close(all: &[u64], number: u64) -> CommandKind {
    let step = HandOverStep::Close.into();
    CommandKind::HandOver(HandOver { uid: all[0], migration_id: number, step, colocated: all[1..].to_vec() })
}

/// A command that the catalog's leader may send to a shard for any queue.
fn repeated_put(machine: &Machine, uid: u64) -> CommandKind {
    let kind = machine.queue_info(uid).map_or(QueueKind::Queue, |info| info.kind);
    CommandKind::PutQueue(PutQueue { uid, version: 0, kind: kind.into(), ..PutQueue::default() })
}

/// The rows of a closed queue, converted for the other shard.
pub fn rows_of(replicas: &mut Replicas, uid: u64, number: u64) -> Vec<RestoredRow> {
    // Garbage stays: the other shard must not take rows of an earlier migration for rows of this one.
    replicas.checkpoint(false);
    let queues = replicas.steady.machine.closed_queues(uid, number).expect("it is closed");
    let mut rows = Vec::new();
    for (offset, (uid, row_uid)) in (1..).zip(queues) {
        let (start, end) = queue_row_range(row_uid);
        let own = replicas.rows.rows.range(start..end);
        rows.extend(own.map(|(key, value)| migrated_row(uid, number + offset, key, value).unwrap()));
    }
    rows
}

/// Loads the rows into the other shard. Returns whether it took them: not if it has a queue of the same uid,
/// which happens only in these histories.
pub fn load_rows(to: &mut Replicas, rows: &[RestoredRow], number: u64, random: &mut Rng) -> bool {
    let (mut left, mut step) = (rows, 0);
    loop {
        let (now, later) = left.split_at(random.below(left.len() as u64 + 1) as usize);
        (left, step) = (later, step + 1);
        let next = if left.is_empty() { RestoreNext::Complete } else { RestoreNext::Step };
        let (after, through, next) = (number, number + 50, next.into());
        let restore = Restore {
            uids_above: after,
            uids_through: through,
            step,
            rows: now.to_vec(),
            next,
            ..Restore::default()
        };
        for _ in 0..=random.below(2) {
            match to.apply(CommandKind::Restore(restore.clone()), random) {
                Reply::Done => {}
                refused => {
                    let why = invalid(refused);
                    assert!(why.contains("is or was here"), "{why}");
                    return false;
                }
            }
        }
        if left.is_empty() {
            return true;
        }
    }
}

/// Applies random commands to the queues of a shard.
fn apply_random_commands(replicas: &mut Replicas, random: &mut Rng, count: u64) {
    for _ in 0..random.below(count) {
        replicas.steady.now_ms += random.below(50);
        let command = wild::command(random);
        let is_ours = matches!(command, CommandKind::HandOver(_) | CommandKind::Restore(_));
        // A machine that was just loaded does not know earlier digests.
        let is_compared = matches!(command, CommandKind::CheckDigest(_));
        if !names_unknown_uid(&command) && !is_ours && !is_compared {
            replicas.apply(command, random);
        }
    }
}

/// Migrates queues from one shard to the other, with other commands in between. Returns whether that worked.
fn migrate(from: &mut Replicas, to: &mut Replicas, all: &[u64], number: u64, random: &mut Rng) -> bool {
    let uid = all[0];
    assert_eq!(from.apply(close(all, number), random), Reply::Done);
    let rows = rows_of(from, uid, number);
    let queues = from.steady.machine.closed_queues(uid, number).unwrap();
    let info = |replicas: &Replicas, uid| replicas.steady.machine.queue_info(uid);
    let before: Vec<_> = queues.iter().map(|(uid, _)| info(from, *uid)).collect();
    let now_ms = from.steady.now_ms;
    apply_random_commands(from, random, 20);
    from.steady.now_ms += CLOSED_MS;
    from.apply(CommandKind::Tick(Tick {}), random);
    let now: Vec<_> = queues.iter().map(|(uid, _)| info(from, *uid)).collect();
    assert_eq!(now, before, "neither clients nor time change a closed queue");
    // Some of them may have been garbage that was deleted meanwhile.
    assert!(rows_of(from, uid, number).iter().all(|row| rows.contains(row)));

    to.steady.now_ms = to.steady.now_ms.max(now_ms);
    if !load_rows(to, &rows, number, random) {
        assert_eq!(from.apply(hand_over(uid, number, HandOverStep::Reopen), random), Reply::Done);
        return false;
    }
    assert_eq!(info(to, uid), None, "not before the catalog has said so");
    for early in [repeated_put(&from.steady.machine, uid), hand_over(uid, number, HandOverStep::Close)] {
        assert_eq!(to.apply(early, random), Reply::Rejected(Rejection::Moved));
    }
    assert_eq!(to.apply(hand_over(uid, number, HandOverStep::Open), random), Reply::Done);
    let after: Vec<_> = queues.iter().map(|(uid, _)| info(to, *uid)).collect();
    assert_eq!(after, before);
    assert_eq!(to.apply(hand_over(uid, number, HandOverStep::Open), random), Reply::Done);
    assert_eq!(from.apply(hand_over(uid, number, HandOverStep::Forget), random), Reply::Done);
    for (uid, _) in queues {
        assert_eq!(info(from, uid), None);
        let late = from.apply(repeated_put(&to.steady.machine, uid), random);
        assert_eq!(late, Reply::Rejected(Rejection::Moved), "it does not come back by a late command");
    }
    for replicas in [from, to] {
        invariants::check(&replicas.steady.machine).unwrap();
    }
    true
}

/// Prints the seed if a check fails in its scope.
pub struct SeedOnPanic(pub u64);

impl Drop for SeedOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("PHALANX_MOVES_SEED={}", self.0);
        }
    }
}

#[test]
fn whatever_a_queue_holds_goes_with_it_there_and_back() {
    let first = env_number("PHALANX_MOVES_SEED", 0);
    let histories = env_number("PHALANX_MOVES_HISTORIES", HISTORIES);
    let mut moved = 0;
    for seed in first..first + histories {
        let _named = SeedOnPanic(seed);
        let random = &mut Rng::new(seed);
        let mut here = Replicas::new(MachineKind::Shard(1), 1_000_000);
        let mut there = Replicas::new(MachineKind::Shard(2), 1_000_000 + random.below(5_000));
        apply_random_commands(&mut here, random, 120);
        let machine = &here.steady.machine;
        let is_free = |uid: &u64| {
            let kind = machine.queue_info(*uid).unwrap().kind;
            matches!(kind, QueueKind::Queue | QueueKind::Topic)
        };
        let all: Vec<u64> = machine.queue_uids().filter(is_free).take(1 + random.below(3) as usize).collect();
        if all.is_empty() {
            continue;
        }
        assert!(migrate(&mut here, &mut there, &all, FIRST_MIGRATION_ID, random), "nothing is there");
        apply_random_commands(&mut here, random, 40);
        apply_random_commands(&mut there, random, 40);
        let is_there = |uid: &u64| there.steady.machine.queue_info(*uid).is_some();
        let all: Vec<u64> = all.into_iter().filter(is_there).collect();
        if !all.is_empty() {
            moved += u64::from(migrate(&mut there, &mut here, &all, FIRST_MIGRATION_ID + 1_000, random));
            apply_random_commands(&mut here, random, 40);
        }
        for replicas in [here, there] {
            invariants::check(&replicas.steady.machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        }
    }
    assert!(moved * 6 > histories, "{moved} queues went there and back: the histories make none");
}

/// Applies a command on a shard whose machine time is behind the time of day by that much.
fn timed(driver: &mut Driver, wall_offset_ms: i64, kind: CommandKind) -> Reply {
    driver.index += 1;
    let mut entry = entry(driver.index, driver.now_ms, vec![kind]);
    (entry.batch.level, entry.batch.wall_offset_ms) = (Feature::LevelInBatches.level(), wall_offset_ms);
    driver.machine.apply(entry).replies.remove(0)
}

#[test]
fn what_waits_for_a_time_waits_as_long_on_a_shard_of_another_machine_time() {
    let [mut here, mut there] = [1, 2].map(|group| Driver::new(MachineKind::Shard(group)));
    there.now_ms = 90_000_000;
    let (offset_ms, other_ms) = (3_600_000, 4_600_000 - 90_000_000);
    timed(
        &mut here,
        offset_ms,
        CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() }),
    );
    let delay = DeliveryOptions { delay_ms: Some(10_000), ..DeliveryOptions::default() };
    let date = DeliveryOptions { deliver_at_ms: 4_620_000, ttl_ms: 5_000, ..DeliveryOptions::default() };
    let message = |terms| NewMessage { options: Some(Box::new(terms)), ..NewMessage::default() };
    let send = Send { uid: 1, messages: vec![message(delay), message(date)], ..Send::default() };
    assert!(matches!(timed(&mut here, offset_ms, CommandKind::Send(send)), Reply::Sent(_)));
    assert_eq!(timed(&mut here, offset_ms, close(&[1], FIRST_MIGRATION_ID)), Reply::Done);

    let mut stored = Rows::default();
    stored.checkpoint(&mut here.machine, false);
    let (start, end) = queue_row_range(1);
    let moved =
        stored.rows.range(start..end).map(|(key, value)| migrated_row(1, FIRST_MIGRATION_ID + 1, key, value));
    let rows = moved.map(|row| row.unwrap().shifted(offset_ms).unwrap()).collect();
    let (after, through, next) = (FIRST_MIGRATION_ID, FIRST_MIGRATION_ID + 50, RestoreNext::Complete.into());
    let restore = Restore {
        uids_above: after,
        uids_through: through,
        step: 1,
        rows,
        next,
        by_wall_clock: true,
        ..Restore::default()
    };
    assert_eq!(timed(&mut there, other_ms, CommandKind::Restore(restore)), Reply::Done);
    assert_eq!(
        timed(&mut there, other_ms, hand_over(1, FIRST_MIGRATION_ID, HandOverStep::Open)),
        Reply::Done
    );

    for (due_ms, left) in [(90_010_000, 1), (90_020_000, 0), (90_025_000, 0)] {
        assert_eq!(there.machine.next_due_ms(), Some(due_ms));
        there.now_ms = due_ms;
        timed(&mut there, other_ms, CommandKind::Tick(Tick {}));
        assert_eq!(there.machine.queue_info(1).unwrap().delayed_count, left);
    }
    assert_eq!(there.machine.queue_info(1).unwrap().expired_total, 1);
    invariants::check(&there.machine).unwrap();
}

#[test]
fn a_move_that_is_given_up_leaves_the_queue_and_its_orders_do_nothing_when_they_come_late() {
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.one(CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() }));
    let attach = Attach { uid: 1, consumer: id(1), window_messages: 1, ..Attach::default() };
    let attach = CommandKind::Attach(attach);
    assert!(matches!(driver.one(attach.clone()), Reply::Attached { .. }));
    let closed = driver.apply(vec![hand_over(1, 10, HandOverStep::Close), attach.clone()]);
    assert_eq!(closed.replies, [Reply::Done, Reply::Rejected(Rejection::Moved)]);
    assert!(closed.effects.contains(&Effect::QueueMoved { uid: 1 }), "streams end: {:?}", closed.effects);
    driver.now_ms += CLOSED_MS;
    assert_eq!(driver.one(hand_over(1, 10, HandOverStep::Reopen)), Reply::Done);
    let consumers = driver.machine.queue_info(1).unwrap().consumers;
    assert!(consumers.len() == 1 && !consumers[0].is_attached, "it has its time to come back: {consumers:?}");
    for (number, step) in [(10, HandOverStep::Close), (10, HandOverStep::Forget), (9, HandOverStep::Close)] {
        invalid(driver.one(hand_over(1, number, step)));
    }
    assert!(matches!(driver.one(attach), Reply::Attached { .. }), "it is open");
    let unknown = driver.one(hand_over(7, 11, HandOverStep::Close));
    assert_eq!(unknown, Reply::Rejected(Rejection::QueueGone));
    invariants::check(&driver.machine).unwrap();
}

pub fn move_to(name: &str, shard: u64) -> CommandKind {
    CommandKind::MoveQueue(MoveQueue { namespace: "default".into(), name: name.into(), shard })
}

pub fn step(uid: u64, number: u64, step: MoveStep) -> CommandKind {
    CommandKind::StepMove(StepMove {
        uid,
        migration_id: number,
        step: step.into(),
        reason: "too slow".into(),
        copied_bytes: 0,
    })
}

/// Begins an attempt at a migration, and returns its id.
pub fn begin(driver: &mut Driver, uid: u64) -> u64 {
    row(driver.one(step(uid, 0, MoveStep::Begin))).migration.unwrap().id
}

#[test]
fn the_catalog_moves_one_queue_at_a_time_and_says_where_it_is() {
    let mut driver = started(3);
    let (orders, other) = (row(driver.one(create("orders"))), row(driver.one(create("other"))));
    assert!(invalid(driver.one(move_to("orders", 3))).contains("being created"));
    driver.apply(vec![confirm(orders.uid, 1), confirm(other.uid, 1)]);
    assert!(invalid(driver.one(move_to("orders", 9))).contains("no shard 9"));
    assert_eq!(row(driver.one(move_to("orders", orders.group))).migration, None, "it is there");

    let begun = row(driver.one(move_to("orders", 3)));
    assert_eq!(row(driver.one(move_to("orders", 3))), begun, "asked again");
    assert_eq!(
        driver.one(create_beside("late", "orders")),
        Reply::Rejected(Rejection::Moved),
        "it would stay behind"
    );
    assert!(invalid(driver.one(move_to("other", 3))).contains("one moves at a time"));
    let (first, second) = (begin(&mut driver, orders.uid), begin(&mut driver, orders.uid));
    assert!(second > first, "each attempt has uids of its own");
    invalid(driver.one(step(orders.uid, first, MoveStep::Switch)));
    driver.one(step(orders.uid, second, MoveStep::Switch));
    let now = driver.machine.catalog_state().unwrap().queue(orders.uid).unwrap();
    assert_eq!(
        (now.group, now.state(), now.previous_shard.unwrap().shard),
        (3, QueueState::Creating, orders.group)
    );
    assert!(invalid(driver.one(step(orders.uid, second, MoveStep::GiveUp))).contains("is over"));
    driver.apply(vec![confirm(orders.uid, 1), step(orders.uid, second, MoveStep::End)]);
    assert!(!driver.machine.catalog_state().unwrap().is_pending(orders.uid));

    driver.one(move_to("other", 1));
    let number = begin(&mut driver, other.uid);
    driver.one(step(other.uid, number, MoveStep::GiveUp));
    for late in [MoveStep::Switch, MoveStep::Begin] {
        invalid(driver.one(step(other.uid, number, late)));
    }
    let stays = row(driver.one(step(other.uid, number, MoveStep::End)));
    assert_eq!((stays.group, stays.migration, stays.move_failure.as_str()), (other.group, None, "too slow"));
    driver.one(delete("other"));
    invariants::check(&driver.machine).unwrap();
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    assert_eq!(rows.load(MachineKind::Catalog).unwrap().digest(), driver.machine.digest());
}

pub fn create_beside(name: &str, neighbour: &str) -> CommandKind {
    let CommandKind::CreateQueue(create) = create(name) else { unreachable!("it creates a queue") };
    CommandKind::CreateQueue(CreateQueue { colocate_with: neighbour.into(), ..create })
}

#[test]
fn queues_that_were_created_to_share_a_shard_move_together() {
    let mut driver = started(3);
    let orders = row(driver.one(create("orders")));
    let results = row(driver.one(create_beside("results", "orders")));
    // This queue happens to be on the same shard, and is to stay together with it from now on.
    let mut others = (0..5).map(|n| row(driver.one(create(&format!("other-{n}")))));
    let other = others.find(|other| other.group == orders.group).expect("there are three shards");
    driver.apply([&orders, &results, &other].map(|entry| confirm(entry.uid, 1)).to_vec());
    assert_eq!(row(driver.one(create_beside(&other.name, "results"))).uid, other.uid);

    let to = orders.group % 3 + 1;
    driver.one(move_to("results", to));
    let number = begin(&mut driver, results.uid);
    driver.one(step(results.uid, number, MoveStep::Switch));
    let catalog = driver.machine.catalog_state().unwrap();
    for entry in [orders, results, other] {
        let now = catalog.queue(entry.uid).unwrap();
        assert_eq!((now.group, now.last_migration_id), (to, number), "{}", now.name);
    }
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn a_binding_to_a_queue_that_is_arriving_at_its_shard_is_retried_instead_of_refused() {
    let mut driver = started(3);
    let topic = CreateQueue {
        namespace: "default".into(),
        name: "news".into(),
        kind: QueueKind::Topic.into(),
        ..CreateQueue::default()
    };
    let binding = CommandKind::CreateQueue(CreateQueue {
        name: "news/orders".into(),
        kind: QueueKind::Binding.into(),
        topic: "news".into(),
        target: "orders".into(),
        ..topic.clone()
    });
    let news = row(driver.one(CommandKind::CreateQueue(topic)));
    let orders = row(driver.one(create("orders")));
    assert!(!orders.is_arriving());
    driver.apply(vec![confirm(news.uid, 1), confirm(orders.uid, 1)]);
    driver.one(move_to("orders", orders.group % 3 + 1));
    let number = begin(&mut driver, orders.uid);
    driver.one(step(orders.uid, number, MoveStep::Switch));
    assert_eq!(driver.one(binding.clone()), Reply::Rejected(Rejection::Moved));
    driver.one(confirm(orders.uid, 1));
    assert_eq!(row(driver.one(binding)).target, "orders");
}

#[test]
fn a_shard_closes_and_opens_together_what_moves_together() {
    let mut driver = Driver::new(MachineKind::Shard(1));
    let put = |uid| CommandKind::PutQueue(PutQueue { uid, version: 1, ..PutQueue::default() });
    driver.apply(vec![put(1), put(2), put(3)]);
    assert_eq!(driver.one(close(&[1, 2, 9], 10)), Reply::Done, "one of them was dropped meanwhile");
    assert_eq!([1, 2, 3].map(|uid| driver.machine.is_closed_or_moved(uid)), [true, true, false]);
    // The next attempt got an id, and closed nothing.
    assert_eq!(driver.one(hand_over(1, 20, HandOverStep::Reopen)), Reply::Done);
    assert_eq!([1, 2].map(|uid| driver.machine.is_closed_or_moved(uid)), [false, false]);
    driver.one(close(&[1, 2], 30));
    driver.one(hand_over(1, 30, HandOverStep::Forget));
    assert_eq!(driver.machine.queue_uids().collect::<Vec<_>>(), [3]);
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn queues_stay_where_a_node_may_not_know_that_they_can_move() {
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(phalanx_state_machine::command::Bootstrap { level: 0, ..plan(2) }));
    let uid = row(driver.one(create("orders"))).uid;
    driver.one(confirm(uid, 1));
    assert!(invalid(driver.one(move_to("orders", 2))).contains("phalanx cluster upgrade"));
    let newer = driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 99 }));
    assert_eq!(newer, Reply::Rejected(Rejection::Unsupported));
    for level in [2, 1] {
        assert_eq!(driver.one(CommandKind::RaiseLevel(RaiseLevel { level })), Reply::Done);
    }
    assert_eq!(driver.machine.catalog_state().unwrap().level(), 2, "it never falls");
    assert!(row(driver.one(move_to("orders", 2))).migration.is_some());
}
