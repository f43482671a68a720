//! Ids and group states beyond their allowances: the queue's size and the nodes' memory bound them.

use std::ops::Range;

use bytes::Bytes;
use phalanx_levels::{Feature, LEVEL};
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, HeldState, Hold, HoldAction, MessageRecords, NewMessage, Purge,
    PutQueue, QueueKind, QueueSettings, Receive, Send, Tick, Transaction, Transfer, TransferMessage,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{
    DEDUP_IDS_ALLOWANCE, GROUP_STATES_ALLOWANCE, ID_BYTES, REQUEST_WINDOW_MS, REQUESTS_ALLOWANCE,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::support::{Driver, Rows, id};

const KIND: MachineKind = MachineKind::Shard(1);
const MIB: u64 = 1 << 20;
const SIZE: &str = "bytes_max";
const MEMORY: &str = "limits.memory_bytes";

fn one_message(request: Option<Id128>) -> Send {
    let messages = vec![NewMessage { payload: "x".into(), ..NewMessage::default() }];
    Send { uid: 1, request, messages, ..Send::default() }
}

fn send(request: Id128) -> CommandKind {
    CommandKind::Send(one_message(Some(request)))
}

fn receive(request: Id128) -> CommandKind {
    CommandKind::Receive(Receive {
        uid: 1,
        consumer: id(1),
        request,
        remember_empty: true,
        ..Receive::default()
    })
}

pub fn transaction(request: Id128) -> CommandKind {
    let sends = vec![one_message(None)];
    CommandKind::Transaction(Transaction { uid: 1, request: Some(request), sends, ..Transaction::default() })
}

pub fn append(request: Id128) -> CommandKind {
    let contents = vec![MessageRecords { count: 1, ..MessageRecords::default() }];
    let batch = AppendBatch { send: one_message(Some(request)), contents, ..AppendBatch::default() };
    CommandKind::Append(Append { uid: 1, batches: vec![batch] })
}

fn deduplicated(numbers: Range<u64>) -> CommandKind {
    let message = |number| NewMessage { dedup_hash: Some(id(number)), ..NewMessage::default() };
    CommandKind::Send(Send { uid: 1, messages: numbers.map(message).collect(), ..Send::default() })
}

fn put(driver: &mut Driver, settings: QueueSettings) {
    let put = PutQueue { uid: 1, version: driver.index + 1, settings, ..PutQueue::default() };
    assert_eq!(driver.one(CommandKind::PutQueue(put)), Reply::Done);
}

fn resize(driver: &mut Driver, bytes_max: u64) {
    put(driver, QueueSettings { bytes_max, ..QueueSettings::default() });
}

fn queue(bytes_max: u64) -> Driver {
    let mut driver = Driver::new(KIND);
    resize(&mut driver, bytes_max);
    driver
}

fn rejection(reply: Reply) -> Option<Rejection> {
    match reply {
        Reply::Rejected(rejection) => Some(rejection),
        Reply::Appended(mut results) => results.remove(0).err(),
        _ => None,
    }
}

#[track_caller]
fn granted(reply: Reply) {
    assert_eq!(rejection(reply), None);
}

#[track_caller]
fn refused(reply: Reply, cause: &str) {
    let text = rejection(reply).expect("it is refused").to_string();
    assert!(text.contains(cause), "{text}");
}

fn is_remembered(driver: &mut Driver, number: u64) -> bool {
    let reply = driver.one(deduplicated(number..number + 1));
    let Reply::Sent(sent) = reply else { panic!("{reply:?}") };
    sent.count == 0
}

/// A small queue that has used its allowance. Returns the next number.
fn queue_full_of_deduplication_ids() -> (Driver, u64) {
    let mut driver = queue(MIB);
    let end = DEDUP_IDS_ALLOWANCE as u64 + 1;
    for start in (1..end).step_by(10_000) {
        granted(driver.one(deduplicated(start..start + 10_000)));
        driver.one(CommandKind::Purge(Purge::all(1)));
    }
    (driver, end)
}

#[test]
fn a_small_queue_remembers_a_million_deduplication_ids_and_a_larger_one_as_many_as_its_size_holds() {
    let (mut driver, next) = queue_full_of_deduplication_ids();
    refused(driver.one(deduplicated(next..next + 1)), SIZE);
    resize(&mut driver, (next + 99) * ID_BYTES);
    refused(driver.one(deduplicated(next..next + 101)), SIZE);
    granted(driver.one(deduplicated(next..next + 100)));
    assert!([1, next - 1, next + 99].into_iter().all(|number| is_remembered(&mut driver, number)));
    granted(driver.one(send(id(1))));
}

#[test]
fn a_shorter_window_rewrites_no_rows_of_a_large_one_and_holds_after_a_restart() {
    let (mut driver, next) = queue_full_of_deduplication_ids();
    put(&mut driver, QueueSettings::default());
    assert!(!is_remembered(&mut driver, next));
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    let before = rows.rows.clone();
    put(&mut driver, QueueSettings { dedup_window_ms: 1_000, ..QueueSettings::default() });
    put(&mut driver, QueueSettings::default());
    assert!(!is_remembered(&mut driver, next + 1));
    rows.checkpoint(&mut driver.machine, true);
    assert!(rows.rows.iter().filter(|(key, row)| before.get(*key) != Some(row)).count() < 10);
    let restarted = Driver { machine: rows.load(KIND).unwrap(), ..driver };
    let digests = [restarted, driver].map(|mut driver| {
        driver.now_ms += 999;
        assert!(is_remembered(&mut driver, next));
        driver.now_ms += 1;
        assert!(!is_remembered(&mut driver, next));
        driver.now_ms += 10_000;
        while driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= driver.now_ms) {
            driver.one(CommandKind::Tick(Tick {}));
        }
        assert!(is_remembered(&mut driver, next + 1));
        assert!(driver.machine.id_memory_bytes() <= 3 * ID_BYTES);
        invariants::check(&driver.machine).unwrap();
        driver.machine.digest()
    });
    assert_eq!(digests[0], digests[1]);
}

#[test]
fn request_ids_pass_two_million_once_the_level_and_the_size_allow_it() {
    let count = REQUESTS_ALLOWANCE as u64;
    for call in [send, receive] {
        let mut driver = Driver { level: Feature::IdMemory.level() - 1, ..Driver::new(KIND) };
        resize(&mut driver, MIB);
        for start in (0..count).step_by(10_000) {
            let calls = (start..start + 10_000).map(|number| call(id(number)));
            driver.apply(calls.collect()).replies.into_iter().for_each(granted);
            driver.one(CommandKind::Purge(Purge::all(1)));
        }
        refused(driver.one(call(id(count))), ": 2000000 requests");
        driver.level = LEVEL;
        refused(driver.one(call(id(count))), SIZE);
        resize(&mut driver, 1024 * MIB);
        granted(driver.one(call(id(count))));

        driver.memory_bytes_max = count * ID_BYTES;
        granted(driver.one(receive(id(count + 1))));
        granted(driver.one(transaction(id(count + 1))));
        driver.memory_bytes_max = MIB;
        refused(driver.one(call(id(count + 2))), MEMORY);
        granted(driver.one(call(id(0))));
    }
}

#[test]
fn without_memory_only_new_sends_to_the_large_queue_are_refused_until_its_ids_expire() {
    let mut driver = queue(MIB);
    driver.one(CommandKind::PutQueue(PutQueue { uid: 2, version: 1, ..PutQueue::default() }));
    driver.memory_bytes_max = 10 * ID_BYTES;
    (0..10).for_each(|number| granted(driver.one(send(id(number)))));
    refused(driver.one(send(id(10))), MEMORY);
    granted(driver.one(CommandKind::Send(Send { uid: 2, ..one_message(Some(id(10))) })));

    driver.memory_bytes_max = ID_BYTES;
    assert!(matches!(driver.one(send(id(3))), Reply::Sent(sent) if sent.repeated && sent.first == 4));
    for number in 0..10 {
        let reply = driver.one(receive(id(number)));
        assert!(matches!(reply, Reply::Received { deliveries, .. } if deliveries.len() == 1));
    }
    granted(driver.one(transaction(id(11))));
    driver.now_ms += REQUEST_WINDOW_MS - 1;
    refused(driver.one(send(id(10))), MEMORY);
    driver.now_ms += 1;
    granted(driver.one(send(id(10))));
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn without_memory_an_append_is_refused_and_a_repeated_one_is_answered() {
    let mut driver = Driver { memory_bytes_max: ID_BYTES, ..Driver::new(KIND) };
    let kind = QueueKind::Topic.into();
    driver.one(CommandKind::PutQueue(PutQueue { uid: 1, version: 1, kind, ..PutQueue::default() }));
    granted(driver.one(append(id(1))));
    refused(driver.one(append(id(2))), MEMORY);
    assert!(
        matches!(driver.one(append(id(1))), Reply::Appended(all) if all[0].as_ref().unwrap().is_repeated())
    );
}

/// Sets the state of a group whose key has 8 bytes.
fn set_state(driver: &mut Driver, group: u64, state_bytes: usize) -> Reply {
    // Consumers whose holds have ended are forgotten in time.
    driver.now_ms += 100;
    let consumer = id(driver.index);
    let hold = |action: HoldAction| {
        let group = Bytes::copy_from_slice(&group.to_be_bytes());
        CommandKind::Hold(Hold { uid: 1, consumer, action: action.into(), group, ..Hold::default() })
    };
    let held_states = vec![HeldState { uid: 1, consumer, state: vec![7; state_bytes].into() }];
    let set = CommandKind::Transaction(Transaction { uid: 1, held_states, ..Transaction::default() });
    driver.apply(vec![hold(HoldAction::Acquire), set, hold(HoldAction::Release)]).replies.remove(1)
}

#[test]
fn group_states_beyond_the_allowance_count_in_the_size_of_their_queue() {
    const QUARTER_MIB: usize = 256 * 1024 - 8;
    let mut driver = queue(MIB);
    (0..256).for_each(|group| granted(set_state(&mut driver, group, QUARTER_MIB)));
    granted(driver.one(send(id(1))));
    (256..260).for_each(|group| granted(set_state(&mut driver, group, QUARTER_MIB)));
    assert_eq!(driver.machine.queue_info(1).unwrap().bytes, MIB + 1);
    refused(set_state(&mut driver, 260, 1), SIZE);
    refused(driver.one(send(id(2))), "group states take 1048576");
    let messages = vec![TransferMessage { sequence: 1, payload: "x".into(), ..TransferMessage::default() }];
    refused(
        driver.one(CommandKind::Transfer(Transfer {
            uid: 1,
            source: 9,
            messages,
            from_queue: true,
            refusal_is_final: false,
            inbox_epoch: 0,
        })),
        "is full",
    );

    resize(&mut driver, 2 * MIB);
    granted(driver.one(send(id(2))));
    // The consumers that have set the states count too, until they are forgotten.
    driver.now_ms += 3_600_000;
    driver.one(CommandKind::Tick(Tick {}));
    driver.memory_bytes_max = driver.machine.id_memory().state_bytes + MIB;
    refused(set_state(&mut driver, 260, 1), MEMORY);
    granted(set_state(&mut driver, 0, QUARTER_MIB));
    granted(set_state(&mut driver, 0, 0));
    granted(set_state(&mut driver, 260, QUARTER_MIB));
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn a_queue_keeps_more_than_100_000_small_states_if_its_size_allows_it() {
    let mut driver = queue(1_000);
    (0..GROUP_STATES_ALLOWANCE + 5).for_each(|group| granted(set_state(&mut driver, group, 1)));
    refused(set_state(&mut driver, u64::MAX, 1), SIZE);
}
