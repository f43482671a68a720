//! A copy of a replica ends under load, goes on after a break, and does not get in the way of backups.
//!
//! The tests decide when the receiver stores its next rows, so nothing depends on the speed of the machine.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use phalanx_proto::raft::v1::SnapshotPart;
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_raft::{RaftOptions, snapshot_rows};
use phalanx_state_machine::command::{CommandKind, DeleteMessages};
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_storage::checkpoint::Engine as _;
use phalanx_storage::wal::{LogEntry, WalOptions};

use crate::cluster::{Cluster, PATIENCE, QUEUE, eventually, quiet, replica_of};
use crate::watched_engine::WatchedEngine;

/// A message of this size is one row, and one chunk.
const BODY_BYTES: usize = 32 << 10;
static BODY: [u8; BODY_BYTES] = [b'x'; BODY_BYTES];
const MESSAGES: usize = 48;
const SHARD_BYTES: usize = MESSAGES * BODY_BYTES;

pub fn options() -> RaftOptions {
    RaftOptions {
        log_keep_entries: 0,
        snapshot_chunk_bytes: BODY_BYTES,
        snapshot_chunk_timeout: PATIENCE,
        // Leaders change only when a test asks for it.
        election_min: Duration::from_millis(1_500),
        election_max: Duration::from_secs(2),
        ..quiet()
    }
}

pub fn small_log() -> WalOptions {
    WalOptions {
        segment_bytes: 256 << 10,
        budget_bytes: 2 << 20,
        batch_bytes_max: 64 << 10,
        ..WalOptions::small()
    }
}

/// Kills a follower of group 1, and sends messages that it can only get by a copy. Returns its node.
fn leave_behind(cluster: &mut Cluster, messages: usize, body: &[u8]) -> u64 {
    let last_seen = cluster.agree(1).last_index;
    let follower = cluster.others(cluster.leader(1))[0];
    cluster.kill(follower);
    cluster.send(1, messages, body);
    eventually("the logs are purged", || {
        cluster.send(1, 1, b"");
        cluster.agree(1);
        cluster.others(follower).into_iter().for_each(|id| cluster.checkpoint(id, 1));
        cluster
            .others(follower)
            .into_iter()
            .all(|id| cluster.status(id, 1).purged > last_seen + 1)
            .then_some(())
    });
    follower
}

fn boot_gated(cluster: &mut Cluster, id: u64) -> Arc<WatchedEngine> {
    let engine = Arc::clone(&cluster.node(id).watched);
    engine.close_gate();
    cluster.boot(id);
    engine
}

/// What nodes have read for copies since the last call, bytes.
fn take_sent_bytes(cluster: &Cluster, receiver: u64) -> usize {
    cluster
        .others(receiver)
        .into_iter()
        .map(|id| cluster.node(id).watched.read_bytes.swap(0, Ordering::Relaxed))
        .sum()
}

/// Flips a bit of the last message in a node's store. Returns what undoes it.
fn damage_a_message(cluster: &Cluster, id: u64) -> Vec<(Vec<u8>, Option<Bytes>)> {
    let engine = &cluster.node(id).watched;
    let pairs = engine.scan(b"R", b"S", usize::MAX, usize::MAX).expect("scan");
    let (key, value) = pairs.into_iter().rfind(|(_, value)| value.len() > BODY_BYTES).expect("a message");
    let mut flipped = value.to_vec();
    flipped[1_000] ^= 1;
    engine.write(vec![(key.clone(), Some(flipped.into()))]).expect("damage");
    vec![(key, Some(value))]
}

pub fn was_called(cluster: &Cluster, id: u64, method: &str) -> bool {
    cluster.node(id).calls.lock().contains(&format!("/phalanx.raft.v1.Raft/{method}"))
}

/// Checks that the parts make the machine that their header names. Returns how many messages it has.
fn messages_in(cluster: &Cluster, backup: BoxStream<'static, Result<SnapshotPart, tonic::Status>>) -> u64 {
    let (mut digest, mut rows) = (None, Vec::new());
    for part in cluster.block_on(backup.collect::<Vec<_>>()) {
        match part.expect("the backup goes on").part.expect("a part") {
            Part::Header(header) => digest = Some(header.digest),
            Part::Rows(part) => rows.extend(snapshot_rows(part).expect("sound rows")),
            Part::Trailer(trailer) => assert_eq!(trailer.row_count, rows.len() as u64),
        }
    }
    let machine = Machine::load(MachineKind::Shard(1), rows.into_iter()).expect("a machine");
    assert_eq!(Some(machine.digest()), digest);
    machine.queue_info(QUEUE).expect("the queue").ready_count
}

#[test]
fn a_copy_ends_although_more_is_written_meanwhile_than_the_log_holds() {
    let mut cluster = Cluster::start_with(1, options(), small_log());
    let follower = leave_behind(&mut cluster, MESSAGES, &BODY);
    let gate = boot_gated(&mut cluster, follower);
    let mut chunks = 0;
    let has_caught_up = || cluster.sent_total(follower, 1) == cluster.sent_total(cluster.leader(1), 1);
    while eventually("rows, or the end", || {
        if gate.holds_rows() { Some(true) } else { has_caught_up().then_some(false) }
    }) {
        assert!(chunks < MESSAGES + 8, "the copy has begun again");
        if chunks == MESSAGES / 2 {
            let progress = cluster.group(follower, 1).copy_progress().expect("it receives a copy");
            assert!((40..60).contains(&(100 * progress.done_bytes / progress.total_bytes)), "{progress:?}");
        }
        cluster.send(1, 3, &BODY);
        gate.pass_rows();
        chunks += 1;
    }
    assert!(3 * chunks * BODY_BYTES > 2 * small_log().budget_bytes as usize);
    cluster.send(1, 1, b"by the log again");
    let digest = cluster.agree(1).digest;
    assert_eq!(cluster.group(follower, 1).copy_progress(), None);
    cluster.kill(follower);
    cluster.boot(follower);
    assert_eq!(cluster.agree(1).digest, digest);
    cluster.no_fatal();
}

#[test]
fn a_receiver_with_slow_jobs_applies_the_entries_that_only_its_copy_has() {
    let mut cluster = Cluster::start(1, options());
    let follower = leave_behind(&mut cluster, 16, &BODY);
    let gate = boot_gated(&mut cluster, follower);
    gate.wait_for_rows();
    let leader = cluster.leader(1);
    let copied = cluster.status(leader, 1).last_index;
    cluster.send(1, 3, b"these travel with the copy");
    // The sender compares the next rows after eight chunks, and then knows that the entries have arrived.
    (0..10).for_each(|_| gate.pass_rows());
    eventually("the log has lost the entry after the copy", || {
        cluster.send(1, 1, b"");
        cluster.checkpoint(leader, 1);
        (cluster.status(leader, 1).purged > copied).then_some(())
    });
    // A job alone now takes longer than a step of the copy is meant to.
    *cluster.node(follower).job_delay.lock() = Duration::from_millis(120);
    gate.open_gate();
    cluster.agree(1);
    cluster.no_fatal();
}

#[test]
fn a_copy_goes_on_where_it_was_after_a_broken_call_restarts_and_a_change_of_leader() {
    let mut cluster = Cluster::start(1, options());
    let follower = leave_behind(&mut cluster, 2 * MESSAGES, &BODY);
    take_sent_bytes(&cluster, follower);
    let gate = boot_gated(&mut cluster, follower);
    let advance = || {
        (0..MESSAGES / 3).for_each(|_| gate.pass_rows());
        gate.wait_for_rows();
    };
    advance();
    gate.fail_rows();
    advance();
    cluster.kill(follower);
    gate.fail_rows();
    cluster.boot(follower);
    advance();
    let leader = cluster.leader(1);
    let next = 6 - leader - follower;
    eventually("another leader", || {
        cluster.block_on(cluster.group(leader, 1).transfer_leader(replica_of(1, next))).ok()
    });
    advance();
    cluster.kill(next);
    cluster.boot(next);
    advance();
    gate.open_gate();
    cluster.agree(1);
    let (stored, sent) = (gate.written_bytes.load(Ordering::Relaxed), take_sent_bytes(&cluster, follower));
    assert!(stored < 2 * SHARD_BYTES + BODY_BYTES, "no message was stored twice: {stored}");
    // Each break loses the chunks that are on their way. Beginning again would cost 160 of them.
    assert!(sent < 2 * SHARD_BYTES + 4 * 8 * BODY_BYTES, "{sent}");
    cluster.no_fatal();
}

#[test]
fn a_replica_that_is_behind_or_damaged_is_sent_only_the_rows_that_it_lacks() {
    let mut cluster = Cluster::start(1, options());
    cluster.send(1, MESSAGES, &BODY);
    cluster.agree(1);
    (1..=3).for_each(|id| cluster.checkpoint(id, 1));
    let follower = leave_behind(&mut cluster, 3, &BODY);
    take_sent_bytes(&cluster, follower);
    cluster.boot(follower);
    cluster.agree(1);
    assert_eq!(take_sent_bytes(&cluster, follower) / BODY_BYTES, 3);
    eventually("the old rows are deleted", || {
        (cluster.node(follower).engine.disk_bytes() < SHARD_BYTES as u64 * 3 / 2).then_some(())
    });
    cluster.kill(follower);
    damage_a_message(&cluster, follower);
    cluster.boot(follower);
    cluster.agree(1);
    assert_eq!(take_sent_bytes(&cluster, follower) / BODY_BYTES, 1);
    cluster.no_fatal();
}

#[test]
fn entries_that_wait_for_a_copy_do_not_fill_the_log_of_the_other_groups() {
    let mut cluster = Cluster::start_with(2, options(), small_log());
    let follower = leave_behind(&mut cluster, 4, &BODY);
    // It has acknowledged an entry, and has not heard whether that is committed.
    let log = cluster.log_of(follower);
    let (term, last) = log.state(1).last.expect("entries");
    let blank = LogEntry { index: last + 1, term, body: Bytes::from_static(&[1]) };
    log.append(1, vec![blank], Box::new(|done| done.expect("append"))).expect("append");
    while log.commit_pending().expect("commit") {}
    drop(log);
    let gate = boot_gated(&mut cluster, follower);
    gate.wait_for_rows();
    for _ in 0..3 * small_log().budget_bytes as usize / BODY_BYTES / 8 {
        cluster.send(2, 8, &BODY);
        cluster.agree(2);
    }
    assert_eq!(cluster.status(follower, 1).last_index, last + 1);
    gate.open_gate();
    cluster.agree(1);
    cluster.no_fatal();
}

#[test]
fn older_nodes_get_and_give_whole_snapshots() {
    let mut cluster = Cluster::start(1, options());
    let follower = leave_behind(&mut cluster, 4, &BODY);
    cluster.node_mut(follower).is_old = true;
    cluster.boot(follower);
    cluster.agree(1);
    assert!(was_called(&cluster, follower, "InstallSnapshot"));
    let damaged = cluster.others(follower)[0];
    let absent = cluster.others(follower)[1];
    cluster.kill(absent);
    cluster.kill(damaged);
    damage_a_message(&cluster, damaged);
    cluster.boot(damaged);
    cluster.boot(absent);
    cluster.agree(1);
    assert!(was_called(&cluster, follower, "FetchSnapshot"));
    cluster.no_fatal();
}

#[test]
fn backups_beside_each_other_and_a_copy_keep_their_state_while_all_of_it_is_consumed() {
    // Of each reader, 16 MiB stay in memory.
    let (messages, body) = (80, vec![b'x'; 256 << 10]);
    let mut cluster = Cluster::start(1, options());
    let follower = leave_behind(&mut cluster, messages, &body);
    let gate = boot_gated(&mut cluster, follower);
    gate.wait_for_rows();
    let leader = cluster.group(cluster.leader(1), 1);
    let backup = || cluster.block_on(leader.backup(PATIENCE)).expect("a backup");
    let (sent, first) = (cluster.sent_total(cluster.leader(1), 1), backup());
    cluster.send(1, 1, b"only in the second");
    let second = backup();
    let delete = DeleteMessages { uid: QUEUE, sequences: (1..=sent + 1).collect(), end_reason: 0 };
    cluster.propose(1, &CommandKind::DeleteMessages(delete));
    cluster.block_on(leader.checkpoint_now()).expect("checkpoint");
    assert_eq!(messages_in(&cluster, backup()), 0);
    assert_eq!(messages_in(&cluster, first), sent);
    assert_eq!(messages_in(&cluster, second), sent + 1);
    gate.open_gate();
    cluster.agree(1);
    let engine = &cluster.node(cluster.leader(1)).engine;
    eventually("the saved rows are deleted", || (engine.disk_bytes() < body.len() as u64).then_some(()));
    cluster.no_fatal();
}

#[test]
fn a_backup_waits_for_the_repair_of_a_damaged_row() {
    let cluster = Cluster::start(1, options());
    cluster.send(1, 4, &BODY);
    let leader = cluster.leader(1);
    let mut backup = cluster.block_on(cluster.group(leader, 1).backup(PATIENCE)).expect("a backup");
    // After the header and some rows, all marks are known: only the read of the value meets the damage.
    let mut parts = cluster.block_on(backup.by_ref().take(2).collect::<Vec<_>>());
    let repair = damage_a_message(&cluster, leader);
    let engine = Arc::clone(&cluster.node(leader).watched);
    engine.read_bytes.store(0, Ordering::Relaxed);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let is_read_again = || engine.read_bytes.load(Ordering::Relaxed) > 4 * BODY_BYTES;
            eventually("the row is read again", || is_read_again().then_some(()));
            engine.write(repair).expect("repair");
        });
        parts.extend(cluster.block_on(backup.collect::<Vec<_>>()));
    });
    assert_eq!(messages_in(&cluster, futures::stream::iter(parts).boxed()), 4);
}
