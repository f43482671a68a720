//! Compares the placement in random clusters with an exhaustive search.

use super::tests::{apply_all, cluster, nodes_of};
use super::*;
use crate::control::placement::leaders::{Leaders, plan_transfers};

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

/// Founded by as many nodes as a shard has voters; the others have just joined.
fn grown(zones: &[&str], shard_count: usize, copies: usize) -> PlacementInput {
    let founders: Vec<NodeId> = (1..=copies as u64).collect();
    let mut input = cluster(zones, &vec![&founders[..]; shard_count], copies);
    input.groups.get_mut(&CATALOG).unwrap().replicas[copies..].iter_mut().for_each(|one| one.learner = true);
    input.is_balancing = true;
    input
}

fn random_cluster(random: &mut Random) -> PlacementInput {
    let copies = [3, 3, 5][random.below(3) as usize];
    let mut input = grown(&vec![""; copies + random.below(4) as usize], 1 + random.below(6) as usize, copies);
    let (zone_count, machine_count) = (random.below(5), 1 + random.below(8));
    for target in input.targets.values_mut() {
        let machine = random.below(machine_count);
        target.machine = machine.to_string();
        target.zone = machine.checked_rem(zone_count).map(|zone| zone.to_string()).unwrap_or_default();
    }
    input
}

/// Whether the loss of one machine, and the loss of one zone, can cost these nodes their quorum.
fn can_be_stopped(input: &PlacementInput, nodes: &[NodeId]) -> [bool; 2] {
    let names: [fn(&PlacementTarget) -> &String; 2] = [|target| &target.machine, |target| &target.zone];
    names.map(|name| {
        input.targets.values().map(name).filter(|lost| !lost.is_empty()).any(|lost| {
            nodes.iter().filter(|node| name(&input.targets[node]) != lost).count() * 2 <= nodes.len()
        })
    })
}

fn assert_safest(input: &PlacementInput, seed: u64) {
    let up: Vec<NodeId> =
        input.targets.keys().copied().filter(|node| input.accepts_replicas(*node)).collect();
    let best_of = |count: usize| {
        let subsets = (0..1_u32 << up.len()).filter(|bits| bits.count_ones() as usize == count);
        let nodes =
            |bits: u32| (0..up.len()).filter(|at| bits >> at & 1 == 1).map(|at| up[at]).collect::<Vec<_>>();
        subsets.map(|bits| can_be_stopped(input, &nodes(bits))).min().unwrap_or([true; 2])
    };
    let (of_catalog, of_shard) = (best_of(3).min(best_of(5)), best_of(input.replica_count));
    for row in input.groups.values() {
        let nodes: Vec<NodeId> = voters(&row.replicas).collect();
        assert!(nodes.iter().all(|node| up.contains(node)), "seed {seed}: {input:?}");
        assert!(row.group == CATALOG || nodes.len() == input.replica_count, "seed {seed}");
        let best = if row.group == CATALOG { of_catalog } else { of_shard };
        assert_eq!(can_be_stopped(input, &nodes), best, "seed {seed}, group {}: {input:?}", row.group);
        let reported = input.critical_domains().values().filter(|groups| groups.contains(&row.group)).count();
        assert_eq!(reported, best.iter().filter(|stops| **stops).count(), "seed {seed}");
    }
}

#[test]
fn no_zone_or_machine_holds_a_quorum_if_any_placement_avoids_it() {
    for seed in 0..500 {
        let mut random = Random(seed);
        let mut input = random_cluster(&mut random);
        apply_all(&mut input);
        assert_safest(&input, seed);
        let staying = input.replica_count + random.below(3) as usize;
        input.targets.values_mut().skip(staying).for_each(|target| target.state = NodeState::Draining);
        apply_all(&mut input);
        assert_safest(&input, seed);
    }
}

#[test]
fn a_restart_of_any_node_moves_no_replica() {
    for seed in 0..300 {
        let mut input = random_cluster(&mut Random(seed));
        apply_all(&mut input);
        for node in input.targets.keys() {
            let mut restarting = input.clone();
            restarting.targets.get_mut(node).unwrap().is_reachable = false;
            assert_eq!(restarting.next_change(), None, "seed {seed}, node {node}");
        }
    }
}

#[test]
fn a_move_to_a_node_that_is_gone_is_taken_back() {
    let mut input = grown(&[""; 4], 1, 3);
    let row = input.groups.get_mut(&1).unwrap();
    let old = std::mem::replace(&mut row.replicas[2], ReplicaRow { replica: 900, node: 4, learner: false });
    (row.leaving, row.epoch) = (vec![old], 1);
    let gone = input.targets.get_mut(&4).unwrap();
    (gone.is_lost, gone.is_reachable) = (true, false);
    input.targets.get_mut(&3).unwrap().keeps_slots_above = Some(old.replica);
    assert_eq!(input.next_change(), None, "that replica was on an earlier disk");
    input.targets.get_mut(&3).unwrap().keeps_slots_above = Some(0);
    assert!(input.next_change().unwrap().replicas.contains(&old));
}

fn led_counts(input: &PlacementInput, leaders: &Leaders) -> Vec<usize> {
    let healthy = input.targets.keys().filter(|node| input.is_healthy(**node));
    healthy.map(|node| leaders.values().filter(|leader| *leader == node).count()).collect()
}

#[test]
fn each_of_sixteen_nodes_leads_something_and_so_does_each_that_survives_a_zone() {
    let zones: Vec<&str> = ["a", "b", "c"].into_iter().cycle().take(16).collect();
    let mut input = grown(&zones, 16, 3);
    assert!(apply_all(&mut input) <= 41, "hardly a replica moves twice");
    for lost in ["", "a", "b", "c"] {
        input.targets.values_mut().for_each(|target| target.is_reachable = target.zone != lost);
        let elect = |group| nodes_of(&input, group).into_iter().find(|node| input.is_healthy(*node)).unwrap();
        let mut leaders: Leaders = input.groups.keys().map(|group| (*group, elect(*group))).collect();
        leaders.extend(plan_transfers(&input, &leaders, &|_, _| true));
        let counts = led_counts(&input, &leaders);
        assert!(counts.iter().all(|count| (1..=2).contains(count)), "without {lost:?}: {counts:?}");
        assert_eq!(plan_transfers(&input, &leaders, &|_, _| true), Leaders::new());
    }
}

#[test]
fn leaders_are_spread_evenly_over_the_nodes_that_are_fit() {
    let input = grown(&[""; 3], 8, 3);
    for (unfit, expected) in [(0, [3, 3, 3]), (2, [5, 0, 4])] {
        let mut leaders: Leaders = (0..=8).map(|group| (group, 1)).collect();
        leaders.extend(plan_transfers(&input, &leaders, &|node, _| node != unfit));
        assert_eq!(led_counts(&input, &leaders), expected);
    }
}

#[test]
fn new_shards_go_to_the_emptiest_nodes_of_different_zones() {
    let input = grown(&["a", "b", "c", "a", "a", "b"], 4, 3);
    assert_eq!(input.nodes_for_new_shards(2), [[4, 6, 3], [5, 6, 3]]);
}
