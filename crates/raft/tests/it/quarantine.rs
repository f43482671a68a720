//! Damaged data is detected, quarantined, and replaced from a peer.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use phalanx_raft::{GroupSpec, OpenError, PeerNode, RaftOptions};
use phalanx_state_machine::machine::MachineKind;

use crate::cluster::{Cluster, QUEUE, eventually, quiet, replica_of};
use crate::copies::{options, small_log};

/// A cluster with a checkpoint on every node, and some log entries after it.
fn with_checkpoints() -> Cluster {
    let cluster = Cluster::start(1, quiet());
    cluster.send(1, 20, b"in the checkpoint");
    cluster.agree(1);
    for id in 1..=3 {
        cluster.checkpoint(id, 1);
    }
    cluster.send(1, 5, b"in the log");
    cluster.agree(1);
    cluster
}

/// All stored pairs of a node.
fn pairs(cluster: &Cluster, id: u64) -> Vec<(Vec<u8>, Bytes)> {
    cluster.node(id).engine.scan(&[], &[0xff; 32], usize::MAX, usize::MAX).expect("scan")
}

#[test]
fn a_flipped_bit_in_any_row_of_a_checkpoint_is_refilled_from_a_peer() {
    let mut cluster = with_checkpoints();
    let follower = cluster.others(cluster.leader(1))[0];
    let rows = pairs(&cluster, follower).len();
    assert!(rows >= 3, "a manifest and some rows: {rows}");
    for row in 0..rows {
        cluster.kill(follower);
        let (key, value) = pairs(&cluster, follower).swap_remove(row);
        let mut flipped = value.to_vec();
        let middle = flipped.len() / 2;
        flipped[middle] ^= 0x10;
        let engine = &cluster.node(follower).engine;
        engine.write(vec![(key, Some(flipped.into()))]).expect("damage");
        cluster.boot(follower);
        cluster.send(1, 1, b"after");
        cluster.agree(1);
        // The refilled checkpoint is durable: the next start needs no peer.
        cluster.checkpoint(follower, 1);
        if pairs(&cluster, follower).len() <= row + 1 {
            break;
        }
    }
    cluster.no_fatal();
}

#[test]
fn a_lost_checkpoint_of_a_purged_log_is_refilled_from_a_peer() {
    let mut cluster = with_checkpoints();
    let follower = cluster.others(cluster.leader(1))[0];
    cluster.kill(follower);
    let gone = pairs(&cluster, follower).into_iter().map(|(key, _)| (key, None)).collect();
    cluster.node(follower).engine.write(gone).expect("damage");
    cluster.boot(follower);
    cluster.send(1, 1, b"after");
    cluster.agree(1);
    assert!(cluster.status(follower, 1).checkpoint > 0);
    cluster.no_fatal();
}

#[test]
fn a_checkpoint_that_went_back_in_time_is_refilled_from_a_peer() {
    let mut cluster = with_checkpoints();
    let follower = cluster.others(cluster.leader(1))[0];
    let old = pairs(&cluster, follower);
    cluster.checkpoint(follower, 1);
    cluster.send(1, 1, b"one more");
    cluster.agree(1);
    cluster.checkpoint(follower, 1);
    cluster.kill(follower);
    // Every row is sound, but the checkpoint is not the newest one that was durable.
    let newer: Vec<_> = pairs(&cluster, follower).into_iter().map(|(key, _)| (key, None)).collect();
    let engine = &cluster.node(follower).engine;
    engine.write(newer).expect("damage");
    engine.write(old.into_iter().map(|(key, value)| (key, Some(value))).collect()).expect("damage");
    cluster.boot(follower);
    cluster.agree(1);
    cluster.no_fatal();
}

#[test]
fn a_damaged_checkpoint_without_a_peer_is_not_opened_and_not_deleted() {
    let mut cluster = with_checkpoints();
    let follower = cluster.others(cluster.leader(1))[0];
    for id in 1..=3 {
        cluster.kill(id);
    }
    let (key, value) = pairs(&cluster, follower).swap_remove(1);
    let mut flipped = value.to_vec();
    *flipped.last_mut().expect("a byte") ^= 1;
    cluster.node(follower).engine.write(vec![(key, Some(flipped.into()))]).expect("damage");
    let before = pairs(&cluster, follower);
    cluster.options.refill_timeout = std::time::Duration::from_millis(300);
    cluster.boot_empty(follower);
    let refused = cluster.open(follower, 1, replica_of(1, follower)).err().expect("refused");
    assert!(matches!(refused, OpenError::NoRefill { .. }), "{refused}");
    assert_eq!(pairs(&cluster, follower), before);
    // With its peers back it opens.
    for id in cluster.others(follower) {
        cluster.boot(id);
    }
    eventually("a peer refills it", || cluster.open(follower, 1, replica_of(1, follower)).ok());
    cluster.agree(1);
}

/// The segment files of a log.
fn segments(dir: &Path) -> Vec<PathBuf> {
    let files =
        std::fs::read_dir(dir).expect("the log's directory").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> =
        files.filter(|path| path.metadata().is_ok_and(|meta| meta.len() > 4096)).collect();
    files.sort();
    files
}

/// Damages the body of an acknowledged entry that is followed by a later batch.
fn rot(dir: &Path, needle: &[u8]) {
    for segment in segments(dir) {
        let mut bytes = std::fs::read(&segment).expect("read");
        if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
            bytes[at] ^= 0x01;
            std::fs::write(&segment, bytes).expect("damage");
            return;
        }
    }
    panic!("no segment holds the message");
}

#[test]
fn a_rotten_log_is_refused_and_its_replica_replaced_by_a_new_one() {
    let mut cluster = Cluster::start(1, quiet());
    cluster.send(1, 3, b"a body to be damaged");
    // Damage in the last write of a log counts as a write that power loss cut short. A follower that lags may
    // write all entries at once, so the later ones wait until it has these.
    cluster.agree(1);
    cluster.flush_logs();
    cluster.send(1, 10, b"later");
    cluster.agree(1);
    cluster.flush_logs();
    let leader = cluster.leader(1);
    let follower = cluster.others(leader)[0];
    cluster.kill(follower);
    rot(&cluster.node(follower).dir.clone(), b"a body to be damaged");
    cluster.boot_empty(follower);
    let old = replica_of(1, follower);
    let refused = cluster.open(follower, 1, old).err().expect("refused");
    assert!(matches!(refused, OpenError::LogDamaged { replica, .. } if replica == old), "{refused}");
    // How the operator, or the reconciler, repairs it.
    let new = old + 50;
    let groups = cluster.groups_of(follower);
    cluster.block_on(groups.discard(1, old)).expect("discard");
    drop(groups);
    cluster.open(follower, 1, new).expect("opens under its new id");
    let group = cluster.group(leader, 1);
    let node: PeerNode = cluster.peer(follower);
    cluster.block_on(group.replace_replica(old, new, node)).expect("replaced");
    drop(group);
    cluster.send(1, 3, b"after");
    let status = cluster.agree(1);
    let mut voters: Vec<_> = cluster.others(follower).into_iter().map(|id| replica_of(1, id)).collect();
    voters.push(new);
    assert_eq!(status.voters.into_keys().collect::<Vec<_>>(), voters);
    cluster.no_fatal();
}

#[test]
fn a_damaged_entry_that_the_checkpoint_covers_costs_no_replica_and_a_follower_that_needs_it_gets_a_copy() {
    let mut cluster = Cluster::start(1, quiet());
    cluster.agree(1);
    let behind = cluster.others(cluster.leader(1))[0];
    let damaged = cluster.others(behind);
    cluster.kill(behind);
    cluster.send(1, 1, b"a body to be damaged");
    cluster.send(1, 3, b"in the checkpoint");
    cluster.agree(1);
    cluster.flush_logs();
    damaged.iter().for_each(|id| cluster.checkpoint(*id, 1));
    cluster.send(1, 5, b"only in the log");
    let digest = cluster.agree(1).digest;
    cluster.flush_logs();
    for id in &damaged {
        cluster.kill(*id);
    }
    for id in damaged {
        rot(&cluster.node(id).dir, b"a body to be damaged");
        // This start ends before it opens the replica.
        assert!(cluster.log_of(id).quarantine_of(1).is_some());
        cluster.boot(id);
    }
    cluster.boot(behind);
    assert_eq!(cluster.agree(1).digest, digest);
    for id in 1..=3 {
        cluster.kill(id);
        cluster.boot(id);
    }
    assert_eq!(cluster.agree(1).digest, digest);
    assert_eq!(cluster.sent_total(behind, 1), 9);
    cluster.no_fatal();
}

#[test]
fn a_replica_that_needs_a_damaged_entry_can_be_read_up_to_that_entry() {
    let mut cluster = with_checkpoints();
    cluster.send(1, 1, b"a body to be damaged");
    cluster.agree(1);
    cluster.flush_logs();
    cluster.send(1, 2, b"behind the damage");
    let last = cluster.agree(1).last_index;
    cluster.flush_logs();
    cluster.kill(1);
    rot(&cluster.node(1).dir, b"a body to be damaged");
    // The first reading writes a checkpoint, and the second must still tell what is missing.
    for _ in 0..2 {
        cluster.boot_empty(1);
        let replica = replica_of(1, 1);
        assert!(matches!(cluster.open(1, 1, replica).err(), Some(OpenError::LogDamaged { .. })));
        let groups = cluster.groups_of(1);
        let spec = GroupSpec { group: 1, replica, kind: MachineKind::Shard(1), peers: Vec::new() };
        let missing = cluster.block_on(groups.salvage_log(spec.clone())).expect("salvage").expect("a loss");
        let read = cluster.block_on(groups.read_offline(spec)).expect("the rest is read");
        assert_eq!(read.read(|machine| machine.queue_info(QUEUE).expect("the queue").sent_total), 25);
        assert_eq!(missing.first, read.last().1 + 1);
        assert!(missing.last >= Some(last), "{missing:?}");
        drop((read, groups));
        cluster.kill(1);
    }
    cluster.no_fatal();
}

#[test]
fn a_replica_that_waits_for_a_refill_keeps_the_entries_that_its_damaged_checkpoint_covers() {
    let mut cluster =
        Cluster::start_with(2, RaftOptions { log_keep_entries: 1_000, ..options() }, small_log());
    let waiting = cluster.others(cluster.leader(2))[0];
    cluster.send(1, 3, b"in the checkpoint");
    cluster.agree(1);
    cluster.checkpoint(waiting, 1);
    cluster.flush_logs();
    cluster.kill(waiting);
    cluster.boot_empty(waiting);
    let before = cluster.wal_of(waiting).state(1);
    fill_log_beside_unopened_replica(&cluster, waiting);
    assert_eq!(cluster.wal_of(waiting).state(1), before);
}

/// Sends group 2 three times what a log can hold, while group 1 is not open on `node`.
fn fill_log_beside_unopened_replica(cluster: &Cluster, node: u64) {
    cluster.open(node, 2, replica_of(2, node)).expect("its log is intact");
    let spec =
        GroupSpec { group: 1, replica: replica_of(1, node), kind: MachineKind::Shard(1), peers: Vec::new() };
    for _ in 0..48 {
        cluster.send(2, 8, &[b'x'; 32 << 10]);
        let last_index = cluster.status(cluster.leader(2), 2).last_index;
        eventually("its other replica keeps up", || {
            cluster.block_on(cluster.groups_of(node).relieve_log(&spec));
            (cluster.status(node, 2).applied >= last_index).then_some(())
        });
    }
}

#[test]
fn a_replica_that_cannot_open_does_not_fill_the_log_of_the_other_groups() {
    let mut cluster = Cluster::start_with(2, options(), small_log());
    cluster.send(1, 3, b"a body to be damaged");
    cluster.agree(1);
    cluster.flush_logs();
    cluster.send(1, 1, b"later");
    cluster.agree(1);
    cluster.flush_logs();
    let damaged = cluster.others(cluster.leader(2))[0];
    cluster.kill(damaged);
    rot(&cluster.node(damaged).dir.clone(), b"a body to be damaged");
    cluster.boot_empty(damaged);
    fill_log_beside_unopened_replica(&cluster, damaged);
    assert!(matches!(cluster.open(damaged, 1, replica_of(1, damaged)), Err(OpenError::LogDamaged { .. })));
    cluster.no_fatal();
}
