//! A node with a damaged log replaces the replicas that need the damaged part by new ones.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_proto::v1::{CreateQueueRequest, GetQueueRequest, StatusRequest};
use phalanx_storage::checkpoint::MemoryEngine;

use crate::support::{SOON, TestCluster, eventually, files};

/// Several times longer than a node needs to start.
const START_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(4);

/// The log's batches are aligned to blocks of this size, and begin with this magic. The seventh byte is the
/// kind of batch; 2 means records.
const BLOCK_BYTES: usize = 4096;
const BATCH_MAGIC: &[u8] = b"PXWB";
const BATCH_HEADER_BYTES: usize = 48;
/// The first byte of a record's header is its kind; 1 means an entry.
const RECORD_HEADER_BYTES: usize = 40;

/// File and offset of each batch with records, in order.
fn record_batches(wal: &Path) -> Vec<(PathBuf, usize)> {
    let mut found = Vec::new();
    for (path, bytes) in files(wal) {
        let starts = (0..bytes.len()).step_by(BLOCK_BYTES);
        let batches =
            starts.filter(|at| bytes[*at..].starts_with(BATCH_MAGIC) && bytes.get(at + 6) == Some(&2));
        found.extend(batches.map(|at| (path.clone(), at)));
    }
    found
}

/// In place, so that a running node can go on writing the file.
pub fn flip_bit(path: &Path, at: usize) {
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at as u64).unwrap();
}

/// Damages the first header of each segment with records, by more than the one bit that would be corrected.
fn damage_heads(cluster: &TestCluster, id: u64) {
    let batches = record_batches(&cluster.data_dir(id).join("wal"));
    for path in batches.into_iter().map(|(path, _)| path).collect::<BTreeSet<_>>() {
        flip_bit(&path, 20);
        flip_bit(&path, 21);
    }
}

/// Flips a bit at this offset in each batch that begins with an entry, but the last, which might be torn.
fn flip_in_batches_of_entries(cluster: &TestCluster, offset_in_batch: usize) {
    let wal = cluster.data_dir(3).join("wal");
    let segments = files(&wal);
    let mut batches = record_batches(&wal);
    batches.retain(|(path, at)| segments[path][at + BATCH_HEADER_BYTES] == 1);
    batches.pop();
    assert!(batches.len() > 4, "the log was not read: {batches:?}");
    batches.iter().for_each(|(path, at)| flip_bit(path, at + offset_in_batch));
}

async fn create(cluster: &TestCluster, at: u64, name: &str) {
    let request = CreateQueueRequest { name: name.to_owned(), ..Default::default() };
    cluster.queues(at).create_queue(request).await.expect("the queue is created");
}

/// Waits until all replicas of every group vote, and have applied the same entries with the same digest.
pub async fn agree(cluster: &TestCluster) {
    for group in 0..=3 {
        eventually("all replicas vote and have the same digest", async || {
            let mut seen = Vec::new();
            for node in 1..=3 {
                let status = cluster.cluster(node).status(StatusRequest::default()).await.ok()?.into_inner();
                let status = status.groups.into_iter().find(|status| status.group == group)?;
                if status.state != "healthy" || status.voter_nodes != [1, 2, 3] {
                    return None;
                }
                seen.push((status.applied_index, status.digest));
            }
            seen.windows(2).all(|pair| pair[0] == pair[1]).then_some(())
        })
        .await;
    }
}

/// Damages node 3 while it is down. Returns how many of its replicas are new afterwards.
async fn replaced_after(damage: impl FnOnce(&mut TestCluster)) -> usize {
    let mut cluster = TestCluster::started(3).await;
    for number in 0..6 {
        create(&cluster, number % 3 + 1, &format!("queue-{number}")).await;
    }
    cluster.crash(3).await;
    damage(&mut cluster);
    cluster.start_some(&[3]).await;
    agree(&cluster).await;
    create(&cluster, 3, "after").await;
    for name in ["queue-0", "queue-5", "after"] {
        let request = GetQueueRequest { name: name.to_owned(), ..Default::default() };
        cluster.queues(3).get_queue(request).await.expect("every queue is there");
    }
    // After another restart, the node still has the new replicas.
    let replicas = |cluster: &TestCluster| -> Vec<u64> {
        cluster.node(3).state().replicas().iter().map(|replica| replica.group.replica()).collect()
    };
    let before = replicas(&cluster);
    let planned = cluster.node(3).state().identity.plan.groups.iter().flat_map(|group| &group.replicas);
    let planned: Vec<u64> = planned.filter(|row| row.1 == 3).map(|row| row.0).collect();
    cluster.crash(3).await;
    cluster.start_some(&[3]).await;
    agree(&cluster).await;
    assert_eq!(replicas(&cluster), before);
    cluster.stop_all().await;
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
    before.iter().filter(|replica| !planned.contains(replica)).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bit_in_an_entry_that_no_checkpoint_covers_gives_its_group_a_new_replica() {
    let damage = |cluster: &mut TestCluster| {
        flip_in_batches_of_entries(cluster, BATCH_HEADER_BYTES + RECORD_HEADER_BYTES);
        cluster.set_engine(3, Arc::new(MemoryEngine::default()));
    };
    assert!(replaced_after(damage).await > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bit_in_a_header_costs_no_replica() {
    let damage = |cluster: &mut TestCluster| {
        flip_in_batches_of_entries(cluster, BATCH_HEADER_BYTES + 10);
        flip_in_batches_of_entries(cluster, 20);
    };
    assert_eq!(replaced_after(damage).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_head_of_the_newest_segment_gives_every_group_a_new_replica() {
    assert_eq!(replaced_after(|cluster| damage_heads(cluster, 3)).await, 4);
}

/// What a node stores besides its log: identity and checkpoints.
fn kept(cluster: &TestCluster, id: u64) -> (Vec<u8>, usize, bool) {
    let identity = std::fs::read(cluster.data_dir(id).join("identity")).unwrap();
    let rows = cluster.engine(id).scan(&[1], &[0xff], usize::MAX, usize::MAX).unwrap();
    let has_manifest = rows.iter().any(|(key, _)| key.first() == Some(&b'M'));
    (identity, rows.len(), has_manifest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_logs_on_a_majority_give_up_nothing_and_go_on_when_one_is_back() {
    let mut cluster = TestCluster::started(3).await;
    create(&cluster, 1, "queue").await;
    eventually("every group has a checkpoint everywhere", async || {
        let shards = |id| cluster.node(id).state().replicas();
        let all = (1..=3).all(|id| shards(id).iter().all(|replica| replica.group.status().checkpoint > 0));
        all.then_some(())
    })
    .await;
    for id in 1..=3 {
        cluster.crash(id).await;
    }
    let sound = files(&cluster.data_dir(2).join("wal"));
    for id in [2, 3] {
        damage_heads(&cluster, id);
    }
    let before = [2, 3].map(|id| kept(&cluster, id));
    assert!(before.iter().all(|(_, _, has_manifest)| *has_manifest));
    let second = tokio::spawn(cluster.start(2));
    let third = tokio::spawn(cluster.start(3));
    cluster.start_some(&[1]).await;
    tokio::time::sleep(START_TIME_MAX).await;
    // Only one of three logs is good, so the acknowledged entries are unknown, and the damaged logs may still
    // be needed.
    assert!(!second.is_finished() && !third.is_finished(), "they wait");
    assert_eq!([2, 3].map(|id| kept(&cluster, id)), before);
    // An administrator restores one log.
    second.abort();
    assert!(second.await.is_err());
    for (path, bytes) in sound {
        std::fs::write(path, bytes).unwrap();
    }
    for (path, _) in files(&cluster.data_dir(2).join("wal")) {
        if path.extension().is_some_and(|extension| extension == "rotten") {
            std::fs::remove_file(path).unwrap();
        }
    }
    cluster.start_some(&[2]).await;
    let third = tokio::time::timeout(SOON, third).await.expect("it goes on").unwrap();
    cluster.keep(3, third.expect("the node starts"));
    agree(&cluster).await;
    create(&cluster, 3, "after").await;
    cluster.stop_all().await;
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}
