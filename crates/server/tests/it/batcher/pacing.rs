//! The batchers of several groups, on a node whose log entries queue up.

use std::sync::Arc;
use std::time::Duration;

use phalanx_server::replica::batcher::Pacer;
use phalanx_server::replica::batcher::limits::{ENTRY_BYTES_WORTHWHILE, PACE_INTERVAL_MAX};
use phalanx_state_machine::command::{Command, CommandKind, Settle, SettleItem, TokenRange};
use tokio::time::Instant;

use super::{TERM, TestBatcher, names, send, settle};

/// Three groups, after the first one had many slow entries.
async fn busy_node() -> [TestBatcher; 3] {
    let pacer = Arc::new(Pacer::default());
    let groups = [1, 2, 3].map(|group| TestBatcher::of_node(group, Arc::clone(&pacer)));
    groups.iter().for_each(|group| group.batcher.open(TERM));
    for number in 0..50 {
        let reply = groups[0].put(settle(number));
        let entry = groups[0].entry().await;
        tokio::time::sleep(if number == 0 { Duration::ZERO } else { PACE_INTERVAL_MAX }).await;
        entry.apply();
        reply.await.unwrap();
    }
    groups
}

fn ack(number: u64, token_count: u64) -> Command {
    let item = SettleItem { tokens: vec![TokenRange { first: 1, last: token_count }], ..Default::default() };
    Command::from(CommandKind::Settle(Settle { uid: number, items: vec![item], ..Default::default() }))
}

#[tokio::test(start_paused = true)]
async fn groups_cut_small_entries_together_and_large_ones_at_once() {
    let [first, second, third] = busy_node().await;
    let began = Instant::now();
    drop(second.put(send(1, 10)));
    assert_eq!(second.settle_down().await, 0);
    drop(first.put(send(2, 10)));
    assert_eq!(first.settle_down().await, 0);
    drop((first.put(send(3, 10)), third.put(send(4, ENTRY_BYTES_WORTHWHILE))));
    assert_eq!(third.settle_down().await, 1);
    assert_eq!(names(&first.entry().await), ["s2", "s3"]);
    let waited = began.elapsed();
    assert_eq!(names(&second.entry().await), ["s1"]);
    assert_eq!((waited, began.elapsed()), (PACE_INTERVAL_MAX, PACE_INTERVAL_MAX));
}

#[tokio::test(start_paused = true)]
async fn groups_cut_as_soon_as_producers_and_consumers_have_replaced_what_was_answered() {
    let [_, second, third] = busy_node().await;
    let replies = [second.put(send(1, 10)), second.put(ack(2, 8)), third.put(send(3, 10))];
    let entries = [second.entry().await, third.entry().await];
    entries.into_iter().for_each(super::Proposed::apply);
    futures::future::try_join_all(replies).await.unwrap();

    let began = Instant::now();
    drop((second.put(send(4, 10)), third.put(send(5, 10)), second.put(ack(6, 5))));
    assert_eq!((second.settle_down().await, third.settle_down().await), (0, 0), "three acks are missing");
    drop(second.put(ack(7, 3)));
    assert_eq!(names(&second.entry().await), ["a6", "a7", "s4"]);
    assert_eq!(names(&third.entry().await), ["s5"]);
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_cumulative_ack_is_replaced_by_one_operation() {
    let [_, second, _] = busy_node().await;
    let items = vec![SettleItem { up_to: 1_000, ..Default::default() }];
    let reply = second.put(Command::from(CommandKind::Settle(Settle { items, ..Default::default() })));
    second.entry().await.apply();
    reply.await.unwrap();

    drop(second.put(ack(1, 1)));
    assert_eq!(second.settle_down().await, 1);
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_the_clients_of_a_large_entry() {
    let [_, second, third] = busy_node().await;
    let replies = [second.put(send(1, 10)), third.put(send(2, ENTRY_BYTES_WORTHWHILE))];
    let entries = [second.entry().await, third.entry().await];
    entries.into_iter().for_each(super::Proposed::apply);
    futures::future::try_join_all(replies).await.unwrap();

    drop(second.put(send(3, 10)));
    assert_eq!(second.settle_down().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_large_send_that_was_held_back_does_not_wait_for_the_round_of_an_ack() {
    let [_, second, _] = busy_node().await;
    let hold = PACE_INTERVAL_MAX / 4;
    *second.log.wait.lock() = hold;
    drop(second.put(send(1, ENTRY_BYTES_WORTHWHILE)));
    let _in_flight = second.entry().await;

    let began = Instant::now();
    drop((second.put(send(2, ENTRY_BYTES_WORTHWHILE)), second.put(ack(3, 1))));
    assert_eq!(names(&second.entry().await), ["a3", "s2"]);
    assert_eq!(began.elapsed(), hold);
}
