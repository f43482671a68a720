//! A replica whose entries wait for space in its log gets on by itself.

use std::sync::Arc;

use phalanx_raft::RaftOptions;
use phalanx_storage::wal::{LogEntry, Wal, WalOptions};

use crate::cluster::{Cluster, eventually, replica_of};
use crate::copies::{options, small_log, was_called};

static BODY: [u8; 32 << 10] = [b'x'; 32 << 10];

/// Returns a follower that is down, and has missed 6 MiB. Its log will have a budget of `budget_bytes`.
fn cluster_with_follower_behind(options: RaftOptions, budget_bytes: u64) -> (Cluster, u64) {
    let large_log = WalOptions { budget_bytes: 16 << 20, ..small_log() };
    let mut cluster = Cluster::start_with(1, RaftOptions { log_keep_entries: 1_000, ..options }, large_log);
    cluster.agree(1);
    let follower = cluster.others(cluster.leader(1))[0];
    cluster.kill(follower);
    cluster.send(1, 192, &BODY);
    cluster.wal_options = WalOptions { budget_bytes, ..small_log() };
    (cluster, follower)
}

/// Begins a new term, which the node other than `follower` leads.
fn change_leader(cluster: &Cluster, follower: u64) {
    let leader = cluster.leader(1);
    let successor = cluster.others(leader).into_iter().find(|id| *id != follower).expect("a third node");
    let group = cluster.group(leader, 1);
    cluster.block_on(group.transfer_leader(replica_of(1, successor))).expect("handed over");
    eventually("the successor leads", || (cluster.leader(1) == successor).then_some(()));
}

/// Also checks that it has needed no copy, and that its disk has it all.
fn assert_catches_up(cluster: &mut Cluster, follower: u64) {
    let digest = cluster.agree(1).digest;
    assert!(!was_called(cluster, follower, "PushCopy"));
    cluster.kill(follower);
    cluster.boot(follower);
    assert_eq!(cluster.agree(1).digest, digest);
    assert!(!was_called(cluster, follower, "PushCopy"));
    cluster.no_fatal();
}

#[test]
fn a_follower_catches_up_although_an_append_is_larger_than_the_free_part_of_its_log() {
    let (mut cluster, follower) = cluster_with_follower_behind(options(), 3 << 20);
    cluster.boot(follower);
    assert_catches_up(&mut cluster, follower);
}

#[test]
fn a_follower_catches_up_although_its_vote_waits_behind_entries_that_find_no_space() {
    // The first append alone is more than the log holds.
    let options = RaftOptions { append_bytes_max: 8 << 20, ..options() };
    let (mut cluster, follower) = cluster_with_follower_behind(options, 2 << 20);
    // The old leader may still offer an append that it has read when there were fewer entries.
    change_leader(&cluster, follower);
    let last_index = cluster.agree(1).last_index;
    let engine = Arc::clone(&cluster.node(follower).watched);
    let no_checkpoints = engine.checkpoints.write();
    cluster.boot(follower);
    let wal = cluster.wal_of(follower);
    eventually("it applies what waits", || (cluster.status(follower, 1).applied >= last_index).then_some(()));

    let vote = wal.state(1).vote;
    change_leader(&cluster, follower);
    eventually("it votes", || (wal.state(1).vote != vote).then_some(()));
    assert!(wal.is_full() && !wal.is_idle());
    drop(no_checkpoints);

    cluster.send(1, 3, b"in the new term");
    cluster.agree(1);
    eventually("Raft knows what is purged", || {
        (Some(cluster.status(follower, 1).purged) == wal.state(1).purged.map(|(_, index)| index))
            .then_some(())
    });
    drop(wal);
    assert_catches_up(&mut cluster, follower);
}

/// Fills a log with entries that no other replica has, as a leader without a quorum does. They are too many
/// to be moved, and cannot be purged.
fn fill_with_uncommitted_entries(wal: &Wal) {
    let (term, last) = wal.state(1).last.expect("it has entries");
    let body = wal.read(1, last..last + 1, usize::MAX).expect("its last entry").remove(0).body;
    for index in (last + 1..).take_while(|_| !wal.is_full()) {
        wal.append(1, vec![LogEntry { index, term, body: body.clone() }], Box::new(drop)).expect("append");
        eventually("it is written", || (wal.is_idle() || wal.is_full()).then_some(()));
    }
}

#[test]
fn a_follower_catches_up_although_its_log_is_full_of_entries_that_the_leader_replaces() {
    let mut cluster = Cluster::start_with(1, options(), small_log());
    cluster.send(1, 1, &BODY);
    cluster.agree(1);
    let follower = cluster.others(cluster.leader(1))[0];
    cluster.flush_logs();
    cluster.stop(follower);
    change_leader(&cluster, follower);
    cluster.send(1, 3, b"in the new term");
    cluster.boot_empty(follower);
    fill_with_uncommitted_entries(&cluster.wal_of(follower));
    assert!(cluster.wal_of(follower).exceeds_budget());
    cluster.open(follower, 1, replica_of(1, follower)).expect("open");
    cluster.agree(1);
    eventually("its log shrinks", || (!cluster.wal_of(follower).exceeds_budget()).then_some(()));
    assert_catches_up(&mut cluster, follower);
}
