//! A stream with a selector gets what the leader names, within all rules of a lease.

use std::collections::BTreeSet;

use phalanx_state_machine::command::{AssignSelected, Attach, GroupMode, SelectedMessages};
use phalanx_state_machine::limits::PULLS_PER_COMMAND_MAX;
use phalanx_state_machine::machine::MatchSet;

use super::credit::{attach, messages};
use super::*;

impl World {
    /// Returns what any stream got.
    pub(super) fn select(
        &mut self,
        who: u64,
        named: Vec<Sequence>,
        unseen_from: Sequence,
    ) -> Result<Vec<Sequence>, Rejection> {
        let streams = vec![SelectedMessages { consumer: id(who), incarnation: 0, sequences: named }];
        self.apply(CommandKind::AssignSelected(AssignSelected { uid: UID, streams, unseen_from }))?;
        Ok(sequences(&self.delivered()))
    }

    fn attach_selective(&mut self, who: u64, credit: u64) {
        self.apply(CommandKind::Attach(Attach { selective: true, ..attach(who, messages(credit)) })).unwrap();
    }
}

#[test]
fn named_messages_are_leased_only_if_ready_in_turn_and_within_the_credit() {
    for mut world in both() {
        world.attach_selective(ANN, 3);
        world.send(&["a", "a", "b", "b", "", ""]);
        assert_eq!(world.delivered(), []);
        assert!(world.effects.contains(&Effect::Selecting { uid: UID }));
        assert_eq!(world.select(ANN, vec![2, 3, 3, 9], 7), Ok(vec![3]), "4 is reserved, but not named");
        assert_eq!(world.select(ANN, vec![4, 5, 6], 7), Ok(vec![4, 5]));
        assert_eq!(sequences(&world.receive(BOB)), [1, 2, 6]);
    }
}

#[test]
fn other_streams_wait_for_the_leader_only_while_a_selector_has_room() {
    for mut world in both() {
        world.attach_selective(ANN, 9);
        world.apply(CommandKind::Attach(attach(BOB, messages(9)))).unwrap();
        world.send(&["", "", ""]);
        assert_eq!(world.delivered(), []);
        assert!(world.machine().selector_view(UID).unwrap().others_wait());
        assert_eq!(world.select(ANN, vec![2], 3), Ok(vec![2, 1]));
        assert_eq!(world.grant(BOB, messages(9), true), Ok(vec![3]), "a drain does not wait");
        world.send(&[""]);
        assert_eq!(world.grant(BOB, messages(9), false), Ok(vec![]));
        assert_eq!(world.grant(ANN, messages(9), true), Ok(vec![4]));
    }
}

#[test]
fn a_selector_that_matches_everything_gets_the_order_of_a_receive() {
    for seed in 0..20 {
        let [mut plain, mut selective] =
            [(); 2].map(|()| World::new(seed % 2 == 0, QueueSettings::default()));
        let mut random = Rng::new(seed);
        let mut matches = MatchSet::default();
        let mut sent = Vec::new();
        for sequence in 1..=90 {
            let priority = random.below(3) as u32;
            let delay_ms = random.chance(5).then_some(500);
            let options =
                Some(Box::new(DeliveryOptions { priority, delay_ms, ..DeliveryOptions::default() }));
            let group = *random.pick(&["", "", "a", "b", "c"]);
            sent.push(NewMessage { options, ..message(group, 0) });
            matches.set(priority.cast_signed(), sequence, true);
        }
        plain.send_all(sent.clone());
        selective.send_all(sent);
        selective.attach_selective(ANN, 100);
        for expected in sequences(&plain.receive(ANN)).chunks(7) {
            let view = selective.machine().selector_view(UID).unwrap();
            let picked = view.pick(&mut matches, id(ANN), GroupMode::Ordered, 7, 0, &BTreeSet::new());
            assert_eq!(picked, expected, "seed {seed}");
            assert_eq!(selective.select(ANN, picked, 0).unwrap(), expected, "seed {seed}");
        }
    }
}

#[test]
fn a_priority_counts_before_a_subscription_has_pulled_its_message() {
    for mut world in both() {
        let options = Some(Box::new(DeliveryOptions { priority: 3, ..DeliveryOptions::default() }));
        world.send(&[""; PULLS_PER_COMMAND_MAX]);
        world.send_all(vec![NewMessage { options, ..message("", 0) }]);
        world.select(ANN, Vec::new(), 0).unwrap();
        assert!(world.machine().selector_view(UID).unwrap().highest_priority() >= 3);
        world.select(ANN, Vec::new(), 0).unwrap();
        assert_eq!(world.machine().selector_view(UID).unwrap().highest_priority(), 3);
    }
}
