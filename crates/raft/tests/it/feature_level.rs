//! Replicas store nothing that an older version cannot read, until the feature level allows it.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_raft::RaftOptions;
use phalanx_state_machine::command::{Batch, Command};

use crate::cluster::{Cluster, eventually, quiet};

const SEARCH_INTERVAL: Duration = Duration::from_millis(50);

/// Sends a message that is worth an index, and has every node write it to a page.
fn store_at_level(cluster: &Cluster, level: u32) {
    let send = cluster.new_send(&vec![7; 100_000]);
    eventually("it is applied", || {
        let leader = cluster.group(cluster.leader(1), 1);
        let term = leader.leadership().borrow().term;
        let batch = Batch { level, ..Batch::new(1, vec![Command::from(send.clone())]) };
        cluster.block_on(async { leader.propose(batch, term).await.ok()?.await.ok() })
    });
    cluster.agree(1);
    (1..=3).for_each(|node| cluster.checkpoint(node, 1));
}

#[test]
fn pages_get_indexes_only_from_their_level_on() {
    let cluster = Cluster::start(1, RaftOptions { page_index_interval: SEARCH_INTERVAL, ..quiet() });
    let has_index =
        |node: u64| !cluster.node(node).engine.scan(b"S", b"T", 1, usize::MAX).unwrap().is_empty();
    store_at_level(&cluster, Feature::PageIndex.level() - 1);
    // Two searches are enough for an index.
    std::thread::sleep(SEARCH_INTERVAL * 20);
    assert!(!(1..=3).any(has_index));
    store_at_level(&cluster, Feature::PageIndex.level());
    eventually("all have an index", || (1..=3).all(has_index).then_some(()));
    cluster.no_fatal();
}
