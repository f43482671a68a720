//! Bytes per remembered id. The bounds of queues and nodes count on these figures.

use phalanx_state_machine::command::{CommandKind, NewMessage, Purge, PutQueue, QueueKind, Receive, Send};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::machine::MachineKind;

use super::counting::live_bytes;
use crate::room::{append, transaction};
use crate::support::{Driver, Rng};

/// Six minutes of calls, so that the first ids are forgotten again.
const SECONDS: u64 = 360;
const CALLS_PER_SECOND: usize = 300;

#[track_caller]
fn takes_what_it_counts(kind: QueueKind, call: impl Fn(Id128) -> CommandKind) {
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.one(CommandKind::PutQueue(PutQueue {
        uid: 1,
        version: 1,
        kind: kind.into(),
        ..PutQueue::default()
    }));
    let mut random = Rng::new(1);
    for _ in 0..SECONDS {
        driver.now_ms += 1_000;
        let calls = (0..CALLS_PER_SECOND).map(|_| call(Id128 { hi: random.next(), lo: random.next() }));
        driver.apply(calls.chain([CommandKind::Purge(Purge::all(1))]).collect());
    }
    driver.machine.take_changes();
    driver.machine.checkpoint_done(false);
    let counted = driver.machine.id_memory_bytes() as i64;
    let before = live_bytes();
    drop(driver);
    let taken = before - live_bytes();
    assert!((85..=110).contains(&(100 * taken / counted)), "{taken} bytes, counted {counted}");
}

#[test]
fn each_kind_of_id_takes_about_the_memory_that_it_counts() {
    let send = |request, dedup_hash| {
        let messages = vec![NewMessage { dedup_hash, ..NewMessage::default() }];
        CommandKind::Send(Send { uid: 1, request, messages, ..Send::default() })
    };
    takes_what_it_counts(QueueKind::Queue, |id| send(None, Some(id)));
    takes_what_it_counts(QueueKind::Queue, |id| send(Some(id), None));
    takes_what_it_counts(QueueKind::Queue, transaction);
    takes_what_it_counts(QueueKind::Topic, append);
    takes_what_it_counts(QueueKind::Queue, |id| {
        CommandKind::Receive(Receive {
            uid: 1,
            consumer: id,
            request: id,
            remember_empty: true,
            ..Receive::default()
        })
    });
}
