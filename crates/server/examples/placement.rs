//! What the placement of replicas costs, and how even it stays, in a cluster far larger than one may be: by
//! default 1,000 nodes in ten zones with 100,000 shards of three replicas. `docs/operating/capacity.md` has
//! the figures.
//!
//! ```text
//! cargo run --release -p phalanx-server --example placement [NODES [SHARDS]]
//! ```
#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;
use std::time::Instant;

use phalanx_server::control::placement::plan::{PlacementInput, PlacementTarget};
use phalanx_state_machine::command::{GroupRow, NodeState, ReplicaRow};

const ZONES: u64 = 10;
const COPIES: u64 = 3;

/// Replicas spread as a first start does it.
fn scene(nodes: u64, shards: u64) -> PlacementInput {
    let site = |node| PlacementTarget {
        zone: format!("zone {}", node % ZONES),
        is_reachable: true,
        ..PlacementTarget::default()
    };
    let row = |group: u64| {
        let replica = |place| ReplicaRow {
            replica: group * COPIES + place + 1,
            node: (group + place) % nodes + 1,
            learner: false,
        };
        GroupRow { group, replicas: (0..COPIES).map(replica).collect(), ..GroupRow::default() }
    };
    PlacementInput {
        targets: (1..=nodes).map(|node| (node, site(node))).collect(),
        groups: (1..=shards).map(|group| (group, row(group))).collect(),
        group_bytes: std::collections::BTreeMap::new(),
        replica_count: COPIES as usize,
        is_balancing: false,
    }
}

/// Carries changes out one after the other, until there are none, and says what they came to.
fn settle(what: &str, scene: &mut PlacementInput) {
    let (begin, mut changes) = (Instant::now(), 0_u32);
    while let Some(change) = scene.next_change() {
        changes += 1;
        let Some(row) = scene.groups.get_mut(&change.group) else { break };
        row.replicas = change.replicas;
        // Numbers need only differ.
        for replica in row.replicas.iter_mut().filter(|replica| replica.replica == 0) {
            replica.replica = u64::from(u32::MAX) + u64::from(changes);
        }
    }
    let each = begin.elapsed() / changes.max(1);
    let mut loads: BTreeMap<u64, usize> = BTreeMap::new();
    let mut crowded = 0;
    for row in scene.groups.values() {
        let mut zones: Vec<&str> =
            row.replicas.iter().map(|replica| scene.targets[&replica.node].zone.as_str()).collect();
        zones.sort_unstable();
        zones.dedup();
        crowded += usize::from(zones.len() < row.replicas.len());
        row.replicas.iter().for_each(|replica| *loads.entry(replica.node).or_default() += 1);
    }
    let (least, most) = (loads.values().min().unwrap_or(&0), loads.values().max().unwrap_or(&0));
    println!(
        "{what}: {changes} replicas moved, {each:.1?} to decide on each; {least} to {most} replicas a node, {crowded} shards with two in a zone"
    );
}

fn main() {
    let mut numbers = std::env::args().skip(1).map(|word| word.parse().expect("a number"));
    let (nodes, shards) = (numbers.next().unwrap_or(1_000), numbers.next().unwrap_or(100_000));
    let mut scene = scene(nodes, shards);
    settle("as founded", &mut scene);
    if let Some(site) = scene.targets.get_mut(&7) {
        (site.is_reachable, site.is_lost) = (false, true);
    }
    settle("one node is lost", &mut scene);
    if let Some(site) = scene.targets.get_mut(&3) {
        site.state = NodeState::Draining;
    }
    settle("another is drained", &mut scene);
    let node = nodes + 1;
    scene.targets.insert(
        node,
        PlacementTarget {
            zone: format!("zone {}", node % ZONES),
            is_reachable: true,
            ..PlacementTarget::default()
        },
    );
    scene.is_balancing = true;
    settle("a new one joins, and all is spread evenly", &mut scene);
}
