//! Nodes and replicas in the catalog: which changes it accepts, and what it never does.

use std::collections::BTreeSet;

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::{Catalog, NODES_MAX};
use phalanx_state_machine::command::{
    Bootstrap, CommandKind, ConfirmGroup, GroupRow, JoinNode, NodeState, PlaceGroup, RaiseLevel, ReplicaRow,
    SetNode,
};
use phalanx_state_machine::ids::replica_slot;
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::plan;
use crate::support::{Driver, Rng, id};

fn started(plan: Bootstrap) -> Driver {
    let mut driver = Driver::new(MachineKind::Catalog);
    assert_eq!(driver.one(CommandKind::Bootstrap(plan)), Reply::Done);
    driver
}

/// A cluster that was founded with one node.
fn alone() -> Driver {
    let mut plan = plan(2);
    plan.nodes.truncate(1);
    plan.groups.iter_mut().for_each(|group| group.replicas.truncate(1));
    started(plan)
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

fn join(node: u64, store: u64, is_new: bool) -> CommandKind {
    let (client_address, peer_address) = (format!("n{node}:7420"), format!("n{node}:7520"));
    let zone = String::new();
    CommandKind::JoinNode(JoinNode {
        node,
        disk_id: id(store),
        client_address,
        peer_address,
        zone,
        is_new,
        ..JoinNode::default()
    })
}

fn set(node: u64, state: NodeState) -> CommandKind {
    CommandKind::SetNode(SetNode { node, state: state.into(), is_dead: false, disk_id: None })
}

fn place(row: &GroupRow, replicas: &[(u64, u64)]) -> CommandKind {
    let replicas = replicas.iter().map(|&(replica, node)| ReplicaRow { replica, node, learner: false });
    CommandKind::PlaceGroup(PlaceGroup { group: row.group, epoch: row.epoch, replicas: replicas.collect() })
}

fn confirm_all_groups(driver: &mut Driver) {
    let rows: Vec<_> = catalog(driver).groups().map(|row| (row.group, row.epoch)).collect();
    for (group, epoch) in rows {
        assert_eq!(driver.one(CommandKind::ConfirmGroup(ConfirmGroup { group, epoch })), Reply::Done);
    }
}

fn refused(reply: Reply) -> String {
    match reply {
        Reply::Rejected(Rejection::Invalid(why)) => why,
        other => panic!("not refused: {other:?}"),
    }
}

fn state(driver: &Driver, node: u64) -> NodeState {
    catalog(driver).node(node).unwrap().state()
}

#[test]
fn new_node_gets_a_copy_of_the_catalog_without_a_vote_and_is_up_when_that_is_confirmed() {
    let mut driver = alone();
    assert!(refused(driver.one(join(2, 202, false))).contains("does not know node 2"));
    assert_eq!(driver.one(join(2, 202, true)), Reply::Done);
    assert_eq!(driver.one(join(2, 202, true)), Reply::Done, "repeated");
    assert_eq!(state(&driver, 2), NodeState::Joining);
    let row = catalog(&driver).group(0).unwrap().clone();
    let new: Vec<_> = row.replicas.iter().filter(|replica| replica.node == 2).collect();
    assert_eq!((new.len(), new[0].learner, row.is_settled()), (1, true, false));
    confirm_all_groups(&mut driver);
    assert_eq!(state(&driver, 2), NodeState::Up);
    assert_eq!(
        catalog(&driver).replicas_per_shard(),
        3,
        "a cluster that began alone grows to three replicas"
    );
}

#[test]
fn node_that_is_reached_elsewhere_has_its_groups_told() {
    let mut driver = started(plan(2));
    let same = catalog(&driver).node(2).unwrap().clone();
    let tell = |peer_address: &str| {
        CommandKind::JoinNode(JoinNode {
            node: 2,
            disk_id: same.disk_id,
            client_address: same.client_address.clone(),
            peer_address: peer_address.to_owned(),
            ..JoinNode::default()
        })
    };
    assert_eq!(driver.one(tell(&same.peer_address)), Reply::Done);
    assert!(catalog(&driver).groups().all(GroupRow::is_settled));
    assert_eq!(driver.one(tell("elsewhere:7520")), Reply::Done);
    assert!(!catalog(&driver).groups().any(GroupRow::is_settled));
    assert_eq!(catalog(&driver).node(2).unwrap().peer_address, "elsewhere:7520");
    confirm_all_groups(&mut driver);
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn lost_disk_is_refused_for_ever_and_an_empty_one_takes_its_places_under_new_numbers() {
    let mut driver = started(plan(2));
    assert!(refused(driver.one(join(2, 202, true))).contains("phalanx cluster replace 2"));
    let before: BTreeSet<u64> =
        catalog(&driver).groups().flat_map(|row| &row.replicas).map(|replica| replica.replica).collect();
    assert_eq!(driver.one(set(2, NodeState::Lost)), Reply::Done);
    assert!(refused(driver.one(join(2, 102, false))).contains("was given up"));
    assert_eq!(driver.one(join(2, 202, false)), Reply::Done);
    assert!(refused(driver.one(join(2, 102, true))).contains("with another disk"));
    let late = SetNode { node: 2, state: NodeState::Lost.into(), is_dead: true, disk_id: Some(id(102)) };
    assert_eq!(driver.one(CommandKind::SetNode(late)), Reply::Done);
    assert_eq!(
        state(&driver, 2),
        NodeState::Joining,
        "what was said of the old disk is not meant for the new one"
    );
    for row in catalog(&driver).groups() {
        let new = row.replicas.iter().find(|replica| replica.node == 2).expect("its place is kept");
        assert!(!before.contains(&new.replica) && !new.learner, "{row:?}");
        assert!(catalog(&driver).is_on_current_disk(new));
        let old = row.leaving.first().expect("the old one is to leave");
        assert!(before.contains(&old.replica) && !catalog(&driver).is_on_current_disk(old), "{row:?}");
    }
    confirm_all_groups(&mut driver);
    assert!(catalog(&driver).groups().all(|row| row.leaving.is_empty() && row.replicas.len() == 3));
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn nodes_go_only_when_the_others_can_hold_everything_and_they_hold_nothing() {
    let mut driver = started(plan(1));
    assert!(refused(driver.one(set(3, NodeState::Draining))).contains("let another node join first"));
    driver.one(join(4, 204, true));
    confirm_all_groups(&mut driver);
    assert!(refused(driver.one(set(3, NodeState::Removed))).contains("phalanx cluster drain 3"));
    assert_eq!(driver.one(set(3, NodeState::Draining)), Reply::Done);
    assert!(refused(driver.one(set(2, NodeState::Draining))).contains("let another node join first"));
    let row = catalog(&driver).group(1).unwrap().clone();
    assert_eq!(driver.one(place(&row, &[(11, 1), (12, 2), (0, 4)])), Reply::Done);
    assert!(refused(driver.one(set(3, NodeState::Removed))).contains("still holds 1 replicas"));
    confirm_all_groups(&mut driver);
    assert_eq!(driver.one(set(3, NodeState::Removed)), Reply::Done);
    assert!(refused(driver.one(join(3, 103, true))).contains("wipe its data directory"));
    assert!(refused(driver.one(set(3, NodeState::Up))).contains("was removed"));
    assert_eq!(driver.one(join(3, 203, true)), Reply::Done, "the number with another disk");
}

#[test]
fn replicas_are_placed_once_on_nodes_that_take_them_and_upon_the_rows_that_were_seen() {
    let mut driver = started(plan(1));
    driver.one(join(4, 204, true));
    confirm_all_groups(&mut driver);
    let row = catalog(&driver).group(1).unwrap().clone();
    for (replicas, why) in [
        (&[(11, 1), (12, 2), (0, 9)][..], "node 9 takes no replicas"),
        (&[(11, 1), (12, 2), (0, 2)], "two replicas on node 2"),
        (&[(11, 1), (12, 2), (99, 4)], "is not one of the group's"),
        (&[(11, 1), (12, 2), (0, 3)], "node 3 has a replica"),
        (&[], "one with a vote"),
    ] {
        assert!(refused(driver.one(place(&row, replicas))).contains(why), "{replicas:?}");
    }
    assert_eq!(driver.one(place(&row, &[(11, 1), (12, 2), (0, 4)])), Reply::Done);
    let late = driver.one(place(&row, &[(11, 1), (12, 2), (13, 3)]));
    assert_eq!(late, Reply::Rejected(Rejection::VersionMismatch { actual: 1 }));
    let confirmed = driver.one(CommandKind::ConfirmGroup(ConfirmGroup { group: 1, epoch: 0 }));
    assert_eq!(confirmed, Reply::Rejected(Rejection::VersionMismatch { actual: 1 }));
}

/// Whatever is asked for in whatever order: a slot is given once, and a disk gets no replica that an earlier
/// disk had.
#[test]
fn places_are_never_given_twice_and_never_to_an_earlier_disk() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut driver = if rng.chance(50) { alone() } else { started(plan(2)) };
        let (mut owners, mut next_store) = (std::collections::BTreeMap::new(), 1_000);
        for _ in 0..60 {
            let node = 1 + rng.below(6);
            let row = catalog(&driver).group(rng.below(3)).unwrap().clone();
            let command = match rng.below(6) {
                0 => {
                    next_store += 1;
                    join(node, next_store, rng.chance(70))
                }
                1 => set(node, NodeState::try_from(rng.below(5) as i32).unwrap()),
                2 => CommandKind::SetNode(SetNode { node, state: 4, is_dead: true, disk_id: None }),
                3 | 4 => {
                    let mut replicas: Vec<_> =
                        row.replicas.iter().map(|replica| (replica.replica, replica.node)).collect();
                    if rng.chance(50) {
                        replicas.pop();
                    }
                    replicas.push((0, node));
                    place(&row, &replicas)
                }
                _ => CommandKind::ConfirmGroup(ConfirmGroup { group: row.group, epoch: row.epoch }),
            };
            driver.one(command);
            invariants::check(&driver.machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            for row in catalog(&driver).groups() {
                for replica in
                    row.replicas.iter().filter(|replica| catalog(&driver).is_on_current_disk(replica))
                {
                    let disk = catalog(&driver).node(replica.node).unwrap().disk_id;
                    let owner = (row.group, replica.node, disk);
                    let place = replica_slot(replica.replica);
                    assert_eq!(*owners.entry(place).or_insert(owner), owner, "seed {seed}: place {place}");
                }
            }
        }
    }
}

#[test]
fn machines_are_stored_and_moves_are_taken_back_only_when_all_nodes_know_how() {
    for (level, is_known) in [(Feature::AutoBalance.level() - 1, false), (Feature::AutoBalance.level(), true)]
    {
        let mut driver = started(Bootstrap { level, ..plan(1) });
        let machine = "m".to_owned();
        let joined = JoinNode { node: 4, disk_id: id(4), machine, is_new: true, ..JoinNode::default() };
        assert_eq!(driver.one(CommandKind::JoinNode(joined)), Reply::Done);
        assert_eq!(catalog(&driver).node(4).unwrap().machine == "m", is_known);

        let away = place(catalog(&driver).group(1).unwrap(), &[(11, 1), (12, 2), (0, 4)]);
        assert_eq!(driver.one(away), Reply::Done);
        let back = place(catalog(&driver).group(1).unwrap(), &[(11, 1), (12, 2), (13, 3)]);
        assert_eq!(driver.one(back) == Reply::Done, is_known);
        let leaving: Vec<_> = catalog(&driver).group(1).unwrap().leaving.iter().map(|one| one.node).collect();
        assert_eq!(leaving, [if is_known { 4 } else { 3 }]);
    }
}

#[test]
fn nodes_that_were_removed_never_keep_a_new_one_from_joining() {
    let mut driver = started(plan(2));
    let last = NODES_MAX as u64;
    for node in 4..=last {
        assert_eq!(driver.one(join(node, 1_000 + node, true)), Reply::Done);
        assert_eq!(driver.one(set(node, NodeState::Removed)), Reply::Done);
        let row = catalog(&driver).group(0).unwrap().clone();
        let founders = row.replicas.iter().filter(|replica| replica.node <= 3);
        let founders: Vec<_> = founders.map(|replica| (replica.replica, replica.node)).collect();
        driver.one(place(&row, &founders));
        confirm_all_groups(&mut driver);
    }
    assert!(matches!(driver.one(join(last + 1, 1, true)), Reply::Rejected(_)), "as older replicas do");
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: Feature::Forgetting.level() }));
    assert_eq!(driver.one(join(last + 1, 1, true)), Reply::Done);
    assert_eq!((catalog(&driver).nodes().count(), catalog(&driver).node(4)), (NODES_MAX, None));
    assert!(matches!(driver.one(join(4, 1_004, false)), Reply::Rejected(_)), "its old disk stays outside");
    invariants::check(&driver.machine).unwrap();
}
