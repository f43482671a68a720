//! Shards that are added to a running cluster.

use std::collections::BTreeMap;

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{
    AddShards, Bootstrap, CommandKind, ConfirmGroup, JoinNode, MoveQueue, NewShard, NodeState, OpenShard,
    SetNode,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{create, plan};
use crate::support::{Driver, Rng, id};

fn with_one_shard(level: u32) -> Driver {
    let mut driver = Driver::new(MachineKind::Catalog);
    assert_eq!(driver.one(CommandKind::Bootstrap(Bootstrap { level, ..plan(1) })), Reply::Done);
    driver
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

fn add(groups: &[u64], nodes: &[u64]) -> CommandKind {
    let shards = groups.iter().map(|&group| NewShard { group, nodes: nodes.to_vec() });
    CommandKind::AddShards(AddShards { shards: shards.collect() })
}

#[test]
fn a_new_shard_takes_queues_only_once_it_is_open() {
    let mut driver = with_one_shard(Feature::AddedShards.level());
    assert_eq!(driver.one(add(&[2], &[2, 3, 1])), Reply::Done);
    driver.one(create("a"));
    driver.one(create("b"));
    let early = MoveQueue { namespace: "default".into(), name: "a".into(), shard: 2 };
    assert!(matches!(driver.one(CommandKind::MoveQueue(early)), Reply::Rejected(_)));
    assert_eq!(driver.one(CommandKind::OpenShard(OpenShard { group: 2, epoch: 0 })), Reply::Done);
    driver.one(create("c"));
    assert_eq!(catalog(&driver).queues().map(|entry| entry.group).collect::<Vec<_>>(), [1, 1, 2]);
}

#[test]
fn shards_are_added_all_or_none_and_never_with_fewer_replicas() {
    let old = with_one_shard(Feature::AddedShards.level() - 1).one(add(&[2], &[1, 2, 3]));
    assert_eq!(old, Reply::Rejected(Rejection::Unsupported));
    let mut driver = with_one_shard(Feature::AddedShards.level());
    for (command, why) in [
        (add(&[2, 4], &[1, 2, 3]), "not the next one"),
        (add(&[2, 2], &[1, 2, 3]), "not the next one"),
        (add(&[u64::MAX], &[1, 2, 3]), "not the next one"),
        (add(&[2], &[1]), "needs 3 nodes"),
        (add(&[2], &[1, 2, 2]), "two replicas on node 2"),
        (add(&[2], &[1, 2, 9]), "node 9 takes no replicas"),
        (add(&(2..5_000).collect::<Vec<_>>(), &[1, 2, 3]), "at most 4096"),
    ] {
        let reply = driver.one(command);
        assert!(
            matches!(&reply, Reply::Rejected(Rejection::Invalid(text)) if text.contains(why)),
            "{reply:?}"
        );
        assert_eq!(catalog(&driver).last_shard(), 1);
    }
}

fn any_command(rng: &mut Rng, catalog: &Catalog, step: u64) -> CommandKind {
    let node = 1 + rng.below(3);
    let group = rng.below(catalog.last_shard() + 1);
    let epoch = catalog.group(group).unwrap().epoch;
    match rng.below(9) {
        0 | 1 => add(&[group, group + 1], &[node, node % 3 + 1, (node + 1) % 3 + 1]),
        2 => CommandKind::SetNode(SetNode { node, state: NodeState::Lost.into(), ..SetNode::default() }),
        3 | 4 => CommandKind::JoinNode(JoinNode { node, disk_id: id(1_000 + step), ..JoinNode::default() }),
        5 | 6 => CommandKind::ConfirmGroup(ConfirmGroup { group, epoch }),
        7 => CommandKind::OpenShard(OpenShard { group, epoch }),
        _ => create(&format!("queue-{step}")),
    }
}

#[test]
fn founders_are_named_once_whatever_is_repeated_and_whichever_disk_is_lost() {
    let mut opened = 0;
    for seed in 0..100 {
        let mut rng = Rng::new(seed);
        let mut driver = with_one_shard(Feature::AddedShards.level());
        let mut model = BTreeMap::new();
        for step in 0..60 {
            let command = any_command(&mut rng, catalog(&driver), step);
            driver.one(command);
            invariants::check(&driver.machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            let catalog = catalog(&driver);
            for row in catalog.groups() {
                let founders = model.entry(row.group).or_insert_with(|| row.founders.clone());
                if row.is_open() && !std::mem::take(founders).is_empty() {
                    assert!(row.is_settled(), "seed {seed}");
                    assert!(row.replicas.iter().all(|one| catalog.is_on_current_disk(one)), "seed {seed}");
                    opened += 1;
                }
                assert_eq!(*founders, row.founders, "seed {seed}");
            }
            assert!(catalog.queues().all(|entry| model[&entry.group].is_empty()), "seed {seed}");
        }
    }
    assert!(opened > 10, "{opened}");
}
