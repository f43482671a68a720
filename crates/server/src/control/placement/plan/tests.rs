//! Examples of placements.

use super::*;

/// Nodes are numbered from 1 and have the given zones. `shards` lists the nodes of each shard's replicas.
pub(super) fn cluster(zones: &[&str], shards: &[&[NodeId]], copies: usize) -> PlacementInput {
    let target = |zone: &&str| PlacementTarget {
        zone: (*zone).to_owned(),
        is_reachable: true,
        ..PlacementTarget::default()
    };
    let targets = zones.iter().enumerate().map(|(at, zone)| (at as u64 + 1, target(zone)));
    let row = |group: usize, nodes: &[NodeId]| {
        let replicas =
            nodes.iter().map(|&node| ReplicaRow { replica: 100 * group as u64 + node, node, learner: false });
        GroupRow { group: group as u64, replicas: replicas.collect(), ..GroupRow::default() }
    };
    let all: Vec<NodeId> = (1..=zones.len() as u64).collect();
    let groups = [&all[..]].into_iter().chain(shards.iter().copied()).enumerate();
    let groups = groups.map(|(group, nodes)| (group as u64, row(group, nodes)));
    PlacementInput {
        targets: targets.collect(),
        groups: groups.collect(),
        group_bytes: BTreeMap::new(),
        replica_count: copies,
        is_balancing: false,
    }
}

/// Applies all changes, one after the other. Returns how many there were.
pub(super) fn apply_all(cluster: &mut PlacementInput) -> usize {
    for changes in 0..500 {
        let Some(change) = cluster.next_change() else { return changes };
        let row = cluster.groups.get_mut(&change.group).unwrap();
        assert!(change.replicas.iter().any(|replica| !replica.learner), "{change:?}");
        row.replicas = change.replicas;
        for (at, replica) in row.replicas.iter_mut().enumerate().filter(|(_, one)| one.replica == 0) {
            replica.replica = 10_000 + 10 * changes as u64 + at as u64;
        }
    }
    panic!("it never settles: {cluster:?}");
}

pub(super) fn nodes_of(cluster: &PlacementInput, group: RaftGroupId) -> Vec<NodeId> {
    let mut nodes: Vec<_> = cluster.groups[&group].replicas.iter().map(|replica| replica.node).collect();
    nodes.sort_unstable();
    nodes
}

fn voters(cluster: &PlacementInput) -> Vec<NodeId> {
    cluster.groups[&CATALOG].replicas.iter().filter(|one| !one.learner).map(|one| one.node).collect()
}

#[test]
fn healthy_cluster_is_left_alone() {
    assert_eq!(apply_all(&mut cluster(&["", "", ""], &[&[1, 2, 3], &[2, 3, 1]], 3)), 0);
    assert_eq!(apply_all(&mut cluster(&["", "", "", "", ""], &[&[1, 2, 3], &[2, 3, 4]], 3)), 0);
    assert_eq!(apply_all(&mut cluster(&[""], &[&[1]], 3)), 0);
    assert_eq!(apply_all(&mut cluster(&["", ""], &[&[1], &[2]], 3)), 0, "two nodes are no majority of three");
}

#[test]
fn cluster_grows_from_one_to_three_replicas_at_once_never_by_way_of_two() {
    let mut grown = cluster(&["", "", ""], &[&[1], &[1]], 3);
    for replica in grown.groups.get_mut(&CATALOG).unwrap().replicas.iter_mut().skip(1) {
        replica.learner = true;
    }
    assert_eq!(apply_all(&mut grown), 3);
    assert_eq!(
        (nodes_of(&grown, 1), nodes_of(&grown, 2), voters(&grown)),
        (vec![1, 2, 3], vec![1, 2, 3], vec![1, 2, 3])
    );
}

#[test]
fn draining_and_lost_nodes_are_left_when_others_can_take_their_replicas() {
    let mut drained = cluster(&["", "", "", ""], &[&[1, 2, 3], &[2, 3, 4]], 3);
    drained.groups.get_mut(&CATALOG).unwrap().replicas[3].learner = true;
    drained.targets.get_mut(&3).unwrap().state = NodeState::Draining;
    apply_all(&mut drained);
    assert_eq!((nodes_of(&drained, 1), nodes_of(&drained, 2)), (vec![1, 2, 4], vec![1, 2, 4]));
    assert_eq!(voters(&drained), [1, 2, 4]);

    let mut stuck = cluster(&["", "", ""], &[&[1, 2, 3]], 3);
    stuck.targets.get_mut(&3).unwrap().is_lost = true;
    stuck.targets.get_mut(&3).unwrap().is_reachable = false;
    assert_eq!(apply_all(&mut stuck), 0, "nobody can take its place");
}

#[test]
fn catalog_never_comes_down_to_two_votes_for_a_drain() {
    let mut drained = cluster(&["", "", ""], &[&[1, 2, 3]], 3);
    drained.targets.get_mut(&2).unwrap().state = NodeState::Draining;
    assert_eq!((apply_all(&mut drained), voters(&drained)), (0, vec![1, 2, 3]));
    let mut large = cluster(&["", "", "", "", ""], &[&[1, 2, 3]], 3);
    large.targets.get_mut(&5).unwrap().state = NodeState::Draining;
    apply_all(&mut large);
    assert_eq!(voters(&large), [1, 2, 3]);
}

#[test]
fn replicas_go_to_zones_that_have_none() {
    let mut zones = cluster(&["a", "a", "b", "c", "b"], &[&[1, 2, 3]], 3);
    zones.targets.get_mut(&2).unwrap().state = NodeState::Removed;
    apply_all(&mut zones);
    assert_eq!(nodes_of(&zones, 1), [1, 3, 4]);
    let mut crowded = cluster(&["a", "a", "b", "c", "b"], &[&[1, 2, 3]], 3);
    assert_eq!(apply_all(&mut crowded), 0, "nothing is moved that nobody asked for");
    crowded.is_balancing = true;
    apply_all(&mut crowded);
    assert_eq!(nodes_of(&crowded, 1).iter().filter(|node| [1, 2].contains(node)).count(), 1);
}

#[test]
fn balance_is_complete_only_with_all_who_may_come_back() {
    let mut joined = cluster(&["", "", "", ""], &[&[1, 2, 3], &[1, 2, 3]], 3);
    joined.is_balancing = true;
    joined.targets.get_mut(&4).unwrap().is_reachable = false;
    assert_eq!((apply_all(&mut joined), joined.is_every_node_present()), (0, false), "it was just started");
    joined.targets.get_mut(&4).unwrap().is_lost = true;
    assert!(joined.is_every_node_present());
}

#[test]
fn balancing_evens_out_and_ends() {
    let shards: Vec<&[NodeId]> = vec![&[1, 2, 3]; 8];
    let mut uneven = cluster(&["", "", "", "", ""], &shards, 3);
    uneven.is_balancing = true;
    apply_all(&mut uneven);
    let loads: Vec<usize> = (1..=5).map(|node| load(&uneven.loads(), node)).collect();
    assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= IMBALANCE_MAX, "{loads:?}");
}
