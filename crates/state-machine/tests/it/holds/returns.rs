//! Messages that come back: deferred again, with other headers, or in a transaction.

use SettleAction::{Ack, Defer, Nack, Reject, Release};
use phalanx_state_machine::command::{HeaderChange, HeaderChanges};
use phalanx_state_machine::limits::{HEADER_CHANGES_BYTES_ALLOWANCE, HEADER_CHANGES_BYTES_MAX};
use phalanx_state_machine::machine::TransferRoute;
use phalanx_state_machine::reply::ParkReason;

use super::*;

fn named(sequences: &[Sequence]) -> Receive {
    Receive { sequences: sequences.to_vec(), messages_max: 9, ..Receive::default() }
}

fn with_header(item: SettleItem, name: &str, bytes: u64) -> SettleItem {
    let changes = vec![HeaderChange { name: name.into(), value: Some(vec![7; bytes as usize]) }];
    SettleItem { header_changes: Some(Box::new(HeaderChanges { changes })), ..item }
}

#[test]
fn a_deferred_message_stays_deferred_only_if_its_receive_asked_for_that() {
    for mut world in both() {
        world.send(&[""]);
        let token = world.receive(ANN)[0].token;
        world.settle(ANN, item(Defer, token)).unwrap();
        for action in [Some(Nack), Some(Release), None] {
            let token =
                world.receive_as(ANN, Receive { keep_deferred: true, ..named(&[1]) }).unwrap()[0].token;
            assert_eq!(world.peek()[0].park_reason, ParkReason::Deferred);
            match action {
                Some(action) => _ = world.settle(ANN, item(action, token)).unwrap(),
                None => world.pass(LEASE_MS),
            }
            assert_eq!(world.receive(BOB), []);
        }
        world.receive_as(ANN, named(&[1])).unwrap();
        world.pass(LEASE_MS);
        assert_eq!(world.receive(BOB)[0].attempt, 5);
    }
}

#[test]
fn a_ready_message_is_taken_by_sequence_unless_its_group_holds_it_back() {
    for mut world in both() {
        world.send(&["", "", "", "a", "a", "b", "b"]);
        assert_eq!(world.receive_as(ANN, named(&[2])), Ok(vec![]));
        let got = world.receive_as(ANN, Receive { include_ready: true, ..named(&[2, 5, 6]) }).unwrap();
        assert_eq!(sequences(&got), [2, 6]);
        assert_eq!(world.receive_as(BOB, Receive { include_ready: true, ..named(&[2, 7]) }), Ok(vec![]));
        assert_eq!(sequences(&world.receive(BOB)), [1, 3, 4, 5]);
    }
}

#[test]
fn changed_headers_add_up_to_a_limit_and_go_with_the_dead_letter() {
    let half = HEADER_CHANGES_BYTES_MAX / 2;
    for mut world in both_with(&QueueSettings { dead_letter_uid: 9, ..QueueSettings::default() }) {
        world.send(&[""]);
        for _ in 0..2 {
            let token = world.receive(ANN)[0].token;
            world.settle(ANN, with_header(item(Nack, token), "x", half)).unwrap();
        }
        let token = world.receive(ANN)[0].token;
        assert!(is_invalid(world.settle(ANN, with_header(item(Nack, token), "y", half))));
        assert!(is_invalid(world.settle(ANN, with_header(item(Ack, token), "y", 1))));
        assert_eq!(world.settle(ANN, with_header(item(Reject, token), "y", 1)), Ok(SettleResult::Rejected));
        let mut page = world.machine().outbox_page(TransferRoute { source: UID, target: 9 }, 9, 0).unwrap();
        let changed = page.messages.remove(0).transfer_info.unwrap().header_changes.unwrap();
        assert!(changed.changes.iter().map(|change| &change.name).eq(["x", "y"]));
    }
}

#[test]
fn a_queue_keeps_only_so_many_bytes_of_changed_headers() {
    let bytes = HEADER_CHANGES_BYTES_MAX - 100;
    let mut world = World::new(false, QueueSettings::default());
    world.send(&vec![""; (HEADER_CHANGES_BYTES_ALLOWANCE / bytes + 1) as usize]);
    let most = || Receive { messages_max: 1_000, ..Receive::default() };
    let got = [world.receive_as(ANN, most()).unwrap(), world.receive_as(ANN, most()).unwrap()].concat();
    let items = got.iter().map(|one| with_header(item(Nack, one.token), "x", bytes)).collect();
    let settle = CommandKind::Settle(Settle { uid: UID, consumer: id(ANN), items });
    let bounds =
        [(0, "it keeps at most 67108864 bytes"), (HEADER_CHANGES_BYTES_ALLOWANCE, "limits.memory_bytes")];
    for (memory_bytes_max, cause) in bounds {
        world.driver.memory_bytes_max = memory_bytes_max;
        let reply = world.driver.one(settle.clone());
        assert!(matches!(reply, Reply::Rejected(Rejection::QueueFull(text)) if text.contains(cause)));
    }
    world.driver.memory_bytes_max = HEADER_CHANGES_BYTES_ALLOWANCE + (1 << 20);
    assert!(matches!(world.driver.one(settle), Reply::Settled { .. }));
}

#[test]
fn a_nack_in_a_transaction_does_not_undo_what_that_does_to_later_messages_of_the_group() {
    for mut world in both() {
        world.send(&["a"; 4]);
        let got = world.receive(ANN);
        let items = vec![
            item(Nack, got[0].token),
            item(Ack, got[1].token),
            with_header(item(Nack, got[2].token), "x", 1),
            item(Defer, got[3].token),
        ];
        let settles = vec![Settle { uid: UID, consumer: id(ANN), items }];
        world.transact(Transaction { settles, ..Transaction::default() }).unwrap();
        let again = world
            .receive(BOB)
            .into_iter()
            .map(|one| (one.sequence, one.attempt, one.header_changes.is_some()));
        assert_eq!(again.collect::<Vec<_>>(), [(1, 2, false), (3, 2, true)]);
        assert_eq!(world.peek()[2].park_reason, ParkReason::Deferred);
    }
}

#[test]
fn a_holder_gets_the_first_message_that_is_not_leased_whatever_gaps_its_leases_have() {
    for mut world in both() {
        let (mut random, mut last) = (Rng::new(7), 0);
        let (mut ready, mut leased) = (std::collections::BTreeSet::new(), Vec::<Delivery>::new());
        world.acquire(ANN, "a");
        for _ in 0..900 {
            match random.below(10) {
                0..2 => {
                    world.send(&["a"]);
                    last += 1;
                    ready.insert(last);
                }
                choice @ 2..6 if !leased.is_empty() => {
                    let one = leased.swap_remove(random.below(leased.len() as u64) as usize);
                    world.settle(ANN, item(if choice == 2 { Ack } else { Release }, one.token)).unwrap();
                    ready.extend((choice != 2).then_some(one.sequence));
                }
                // A subscription cannot delete a ready message.
                6 if ready.len() > 2 && world.target == UID => {
                    let sequence = *ready.iter().nth(random.below(3) as usize).unwrap();
                    ready.remove(&sequence);
                    let delete = DeleteMessages { uid: UID, sequences: vec![sequence], end_reason: 0 };
                    world.apply(CommandKind::DeleteMessages(delete)).unwrap();
                }
                _ => {
                    let got =
                        world.receive_as(ANN, Receive { messages_max: 1, ..Receive::default() }).unwrap();
                    assert_eq!(sequences(&got), Vec::from_iter(ready.pop_first()));
                    leased.extend(got);
                }
            }
        }
    }
}

#[test]
fn deleting_a_message_that_was_deferred_leaves_each_other_one_of_its_tenant_its_own_round() {
    let mut world = World::new(false, QueueSettings { fair_by: "x".into(), ..QueueSettings::default() });
    world.send(&[""]);
    let token = world.receive(ANN)[0].token;
    world.settle(ANN, item(Defer, token)).unwrap();
    let token = world.receive_as(ANN, named(&[1])).unwrap()[0].token;
    world.settle(ANN, SettleItem { delay_ms: 10, ..item(Nack, token) }).unwrap();
    // The first message gets a round between those of these two.
    world.send(&[""]);
    world.pass(10);
    world.send(&[""]);
    world
        .apply(CommandKind::DeleteMessages(DeleteMessages { uid: UID, sequences: vec![1], end_reason: 0 }))
        .unwrap();
    assert_eq!(sequences(&world.receive(ANN)), [2, 3]);
}
