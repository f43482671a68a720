//! A stream is sent what its credit allows, whatever it settles.

use phalanx_state_machine::command::{Attach, ConsumerProgress, Credit, SetCredit, TermStart};

use super::*;

pub(super) fn messages(messages: u64) -> Credit {
    Credit { messages, bytes: u64::MAX }
}

pub(super) fn attach(who: u64, credit: Credit) -> Attach {
    Attach {
        uid: UID,
        consumer: id(who),
        window_messages: 100,
        window_bytes: u64::MAX,
        credit: Some(credit),
        ..Attach::default()
    }
}

impl World {
    pub(super) fn grant(
        &mut self,
        who: u64,
        credit: Credit,
        drain: bool,
    ) -> Result<Vec<Sequence>, Rejection> {
        let set = SetCredit { uid: UID, consumer: id(who), incarnation: 0, credit, drain };
        self.apply(CommandKind::SetCredit(set)).map(|_| sequences(&self.delivered()))
    }
}

#[test]
fn neither_a_settle_nor_a_repeated_grant_brings_more_and_a_receive_uses_no_credit() {
    for mut world in both() {
        world.send(&[""; 9]);
        world.apply(CommandKind::Attach(attach(ANN, messages(0)))).unwrap();
        assert_eq!(world.grant(ANN, messages(2), false), Ok(vec![1, 2]));
        world.settle(ANN, item(SettleAction::Ack, world.delivered()[0].token)).unwrap();
        assert_eq!(world.delivered(), []);
        assert_eq!(world.grant(ANN, messages(2), false), Ok(vec![]));
        world.receive_as(ANN, Receive::default()).unwrap();
        assert_eq!(world.grant(ANN, messages(3), false), Ok(vec![4]));
        assert_eq!(world.grant(ANN, Credit { messages: 9, bytes: 17 }, false), Ok(vec![5, 6]));
    }
}

#[test]
fn a_drain_is_answered_behind_its_deliveries_and_nothing_follows() {
    for mut world in both() {
        world.apply(CommandKind::Attach(attach(ANN, messages(0)))).unwrap();
        world.send(&["", "a"]);
        assert_eq!(world.grant(ANN, messages(5), true), Ok(vec![1, 2]));
        assert!(matches!(
            world.effects.last(),
            Some(Effect::Drained { used: Credit { messages: 2, .. }, .. })
        ));
        world.send(&["a", ""]);
        assert_eq!(world.delivered(), []);
        assert_eq!(world.grant(ANN, messages(3), false), Ok(vec![3]));
    }
}

#[test]
fn after_a_change_of_leader_what_was_lost_comes_again_and_uses_the_new_credit() {
    for mut world in both() {
        world.send(&[""; 9]);
        world.apply(CommandKind::Attach(attach(ANN, messages(3)))).unwrap();
        let before = world.delivered();
        world.apply(CommandKind::TermStart(TermStart { term: 2, leader: 1 })).unwrap();
        let again = Attach { incarnation: 1, received_through: before[0].token, ..attach(ANN, messages(3)) };
        world.apply(CommandKind::Attach(again)).unwrap();
        assert_eq!(sequences(&world.delivered()), [2, 3, 4]);
        assert_eq!(world.delivered()[..2], before[1..]);
        assert_eq!(world.grant(ANN, messages(9), false), Err(Rejection::ConsumerReplaced));
    }
}

#[test]
fn the_stream_of_a_holder_ends_with_the_hold_and_never_gets_other_messages() {
    for mut world in both() {
        let held = CommandKind::Attach(Attach { held: true, ..attach(ANN, messages(9)) });
        world.acquire(ANN, "a");
        world.apply(held.clone()).unwrap();
        world.send(&["", "b", "a"]);
        assert_eq!(sequences(&world.delivered()), [3]);
        world.pass(LEASE_MS);
        assert_eq!(world.delivered(), []);
        assert_eq!(world.apply(held), Err(Rejection::HoldLost));
    }
}

#[test]
fn an_auto_acknowledged_message_comes_again_only_if_the_same_process_has_not_received_it() {
    for (first_incarnation, expected) in [(Some(5), &[2, 3][..]), (Some(6), &[]), (None, &[])] {
        for mut world in both() {
            world.send(&[""; 3]);
            let first = Attach { incarnation: 5, auto_ack: true, credit: None, ..attach(ANN, messages(0)) };
            world.apply(CommandKind::Attach(first.clone())).unwrap();
            let last_token = world.delivered()[0].token;
            world.apply(CommandKind::TermStart(TermStart { term: 2, leader: 1 })).unwrap();
            let progress = first_incarnation
                .map(|first_incarnation| Box::new(ConsumerProgress { first_incarnation, last_token }));
            world.apply(CommandKind::Attach(Attach { incarnation: 6, progress, ..first })).unwrap();
            assert_eq!(sequences(&world.delivered()), expected);
        }
    }
}
