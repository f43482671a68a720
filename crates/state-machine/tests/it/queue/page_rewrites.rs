//! Pages that are written again, and messages whose body is lost.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_state_machine::command::{CommandKind, Purge, QueueSettings, Settle, SettleAction, SettleItem};
use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::machine::{Machine, PeekQuery, StoredPage};
use phalanx_state_machine::reply::{ParkReason, Reply};

use super::scenario::{Scenario, UID};

fn row(queue: &Scenario, page: &StoredPage) -> Option<Bytes> {
    queue.rows().into_iter().find(|(key, _)| *key == page.key).map(|(_, row)| row)
}

fn payloads(queue: &Scenario, page: &StoredPage) -> BTreeMap<Sequence, Bytes> {
    Machine::payloads_in_page(&row(queue, page).unwrap()).unwrap()
}

/// One durable page of three messages.
fn with_page(mut queue: Scenario) -> (Scenario, StoredPage) {
    queue.at(1).send(&["first", "g:second", "third"]);
    queue.checkpoint();
    let page = queue.machine.page_of(UID, 2).unwrap();
    (queue, page)
}

#[test]
fn a_page_that_is_written_again_has_only_its_live_payloads_and_the_same_digest() {
    let (mut queue, page) = with_page(Scenario::new());
    let digest = queue.machine.digest();
    assert!(queue.machine.rewrite_page(&page, payloads(&queue, &page)));
    assert_eq!(queue.machine.digest(), digest);
    // Settled between the request and the checkpoint.
    let tokens = queue.at(2).receive("ann", 1).expect(&["first"]);
    queue.at(2).ack("ann", &tokens);
    queue.restart();
    assert_eq!(payloads(&queue, &page), BTreeMap::from([(2, "second".into()), (3, "third".into())]));
    assert_eq!(queue.machine.page_at(&page.key).unwrap().live, page.live[1..]);
    queue.at(3).receive("ann", 9).expect(&["second", "third"]);
}

#[test]
fn a_page_takes_no_wrong_payload_and_loses_none_unasked() {
    let (mut queue, page) = with_page(Scenario::new());
    let mut wrong = payloads(&queue, &page);
    wrong.insert(2, "secont".into());
    assert!(!queue.machine.rewrite_page(&page, wrong.clone()));
    assert!(!queue.machine.rewrite_page_with_losses(&page, wrong.clone()));
    wrong.remove(&2);
    assert!(!queue.machine.rewrite_page(&page, wrong));
    assert_eq!(queue.checkpoint(), 0);
}

#[test]
fn a_page_that_is_gone_before_the_checkpoint_does_not_come_back() {
    for is_purged in [false, true] {
        let (mut queue, page) = with_page(Scenario::new());
        assert!(queue.machine.rewrite_page(&page, payloads(&queue, &page)));
        if is_purged {
            queue.at(2).apply(CommandKind::Purge(Purge::all(UID)));
        } else {
            let tokens = queue.at(2).receive("ann", 3).expect(&["first", "second", "third"]);
            queue.at(2).ack("ann", &tokens);
        }
        let changes = queue.machine.take_changes();
        assert!(changes.rows.iter().all(|change| change.key != page.key || change.value.is_none()));
    }
}

#[test]
fn one_flipped_bit_of_a_page_costs_at_most_one_payload() {
    let (queue, page) = with_page(Scenario::new());
    let (sound, all) = (row(&queue, &page).unwrap(), payloads(&queue, &page));
    for bit in 0..sound.len() * 8 {
        let mut damaged = sound.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        let damaged = Bytes::from(damaged);
        let found = page.live.iter().filter_map(|check| Some((check.sequence, check.find_in(&damaged)?)));
        let found: BTreeMap<Sequence, Bytes> = found.collect();
        assert!(found.len() >= 2, "bit {bit}");
        assert!(found.iter().all(|(sequence, payload)| all[sequence] == payload), "bit {bit}");
    }
}

#[test]
fn a_message_outlives_its_lost_body_and_gets_it_back_from_a_good_copy() {
    let (mut queue, page) = with_page(Scenario::new());
    let all = payloads(&queue, &page);
    let mut left = all.clone();
    left.remove(&2);
    assert!(queue.machine.rewrite_page_with_losses(&page, left.clone()));
    queue.restart();
    assert_eq!(payloads(&queue, &page), left);
    assert!(Machine::has_lost_payloads(&page.key, &row(&queue, &page).unwrap()));
    assert!(queue.machine.rewrite_page(&page, all));
    queue.restart();
    queue.at(2).receive("ann", 3).expect(&["first", "second", "third"]);
}

#[test]
fn a_damaged_message_is_parked_without_an_attempt_and_a_strict_queue_goes_on() {
    let (mut queue, _) = with_page(Scenario::strict());
    let tokens = queue.at(2).receive("ann", 1).expect(&["first"]);
    queue.at(2).settle("ann", SettleAction::ParkDamaged, &tokens);
    queue.restart();
    let all = PeekQuery { from: 0, group: None, count_max: usize::MAX, bytes_max: u64::MAX };
    let parked = queue.machine.parked_page(UID, &all).unwrap().messages;
    let parked: Vec<_> = parked.iter().map(|one| (one.sequence, one.attempts, one.park_reason)).collect();
    assert_eq!(parked, [(1, 0, ParkReason::Damaged)]);
    queue.at(3).receive("ann", 1).expect(&["second"]);
}

#[test]
fn below_its_feature_level_no_body_is_given_up() {
    let (mut queue, page) =
        with_page(Scenario::at_level(Feature::LostBodies.level() - 1, QueueSettings::default()));
    assert!(!queue.machine.rewrite_page_with_losses(&page, BTreeMap::new()));
    let items = vec![SettleItem { action: SettleAction::ParkDamaged.into(), ..SettleItem::default() }];
    let settle = Settle { uid: UID, consumer: super::scenario::id("ann"), items };
    assert!(matches!(queue.at(2).apply(CommandKind::Settle(settle)), Reply::Rejected(_)));
}
