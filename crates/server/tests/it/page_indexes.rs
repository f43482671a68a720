//! Startup skips indexed pages. Damage in them is still found and repaired, and is never delivered.

use std::sync::Arc;

use bytes::Bytes;
use memchr::memmem;
use phalanx_client::{Client, QueueSettings};
use phalanx_raft::Group;
use phalanx_storage::checkpoint::{CheckpointItem, Engine, NewSummary, ReplicaCheckpoint};

use crate::repair::{checkpoint_all, damage_page};
use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

const MESSAGES: usize = 40;
const DAMAGED: &str = "message 0020";

fn bodies() -> Vec<String> {
    (0..MESSAGES).map(|number| format!("message {number:04}{:2000}", "")).collect()
}

async fn group(cluster: &TestCluster, node: u64, shard: u64) -> Arc<Group> {
    eventually("it is open", async || cluster.node(node).state().groups.get(shard)).await
}

/// Three stopped nodes whose scrubbers make no passes, the shard of an indexed backlog, and its replicas.
async fn stopped_with_indexes() -> (TestCluster, Client, u64, Vec<u64>) {
    let mut cluster = TestCluster::new(3);
    (1..=3).for_each(|node| cluster.config_mut(node).scrub.interval_seconds = 0);
    cluster.start_all().await;
    let client = client(&cluster).await;
    let shard = client.admin().create_queue("jobs", QueueSettings::default()).await.unwrap().shard;
    client.send("jobs", bodies()).await.unwrap();
    checkpoint_all(&cluster, &[1, 2, 3]).await;
    let mut replicas = Vec::new();
    for node in 1..=3 {
        let group = group(&cluster, node, shard).await;
        eventually("it has an index", async || (group.indexed_bytes() > 0).then_some(())).await;
        replicas.push(group.replica());
    }
    cluster.stop_all().await;
    (cluster, client, shard, replicas)
}

/// The stored key of the page that has the message intact.
fn intact_page(engine: &dyn Engine) -> Option<Vec<u8>> {
    let mut pairs = engine.scan(b"R", b"S", usize::MAX, usize::MAX).unwrap().into_iter();
    pairs.find(|(_, value)| memmem::find(value, DAMAGED.as_bytes()).is_some()).map(|(key, _)| key)
}

/// Stores the page of the message and its index again with right checksums, as after an error of memory.
fn store_changed(engine: Arc<dyn Engine>, replica: u64, change: impl FnOnce(&mut [u8], &mut [u8])) {
    let contents = |item| if let CheckpointItem::Summary(_, index) = item { Some(index) } else { None };
    let opened =
        ReplicaCheckpoint::open_reading(engine, replica, 0, true, |items| items.filter_map(contents).last());
    let (checkpoint, index) = opened.unwrap();
    let (start, end) = checkpoint.summary_from(&[]).unwrap();
    let mut pages = checkpoint.rows_from(&start, usize::MAX).unwrap();
    pages.retain(|(key, _)| *key < end);
    let with_message = |(key, page): &(Bytes, Bytes)| {
        memmem::find(page, DAMAGED.as_bytes()).map(|at| (key.clone(), page.to_vec(), at))
    };
    let (key, mut page, at) = pages.iter().find_map(with_message).unwrap();
    let mut index = index.unwrap().to_vec();
    change(&mut page[at..], &mut index);
    checkpoint.commit(checkpoint.manifest().unwrap().fields, vec![(key, Some(page.into()))], vec![]).unwrap();
    let summary = NewSummary { start, end, row_count: pages.len() as u64, contents: index.into() };
    assert_eq!(checkpoint.add_summaries(vec![summary]).unwrap(), 1);
}

async fn wait_for_repair(cluster: &TestCluster, node: u64) {
    eventually("the page is repaired", async || {
        let status = cluster.node(node).state().scrub.status();
        intact_page(&*cluster.engine(node)).filter(|_| status.repaired > 0 && status.pending == 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_that_nobody_reads_are_repaired_after_a_start_and_a_wrong_index_needs_no_peer() {
    let (mut cluster, client, shard, replicas) = stopped_with_indexes().await;
    damage_page(&*cluster.engine(1), DAMAGED);
    store_changed(cluster.engine(2), replicas[1], |body, _| body[0] ^= 1);
    // An index ends with the hashes.
    store_changed(cluster.engine(3), replicas[2], |_, index| *index.last_mut().unwrap() ^= 1);
    // Without a good copy, they open only if they do not read the page.
    cluster.start_some(&[1, 2]).await;
    for node in [1, 2] {
        assert!(!group(&cluster, node, shard).await.had_wrong_index());
    }
    cluster.start_some(&[3]).await;
    assert!(group(&cluster, 3, shard).await.had_wrong_index());
    wait_for_repair(&cluster, 1).await;
    wait_for_repair(&cluster, 2).await;
    assert_eq!(drain(&client, "jobs", MESSAGES).await, bodies());
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_body_is_not_read_back_and_a_replica_that_has_lost_a_page_is_refilled() {
    let (mut cluster, client, shard, replicas) = stopped_with_indexes().await;
    store_changed(cluster.engine(1), replicas[0], |body, _| body[0] ^= 1);
    let engine = cluster.engine(2);
    engine.write(vec![(intact_page(&*engine).unwrap(), None)]).unwrap();
    // Alone, it cannot repair the page first.
    cluster.start_some(&[1]).await;
    let alone = group(&cluster, 1, shard).await;
    let uid = alone.read(|machine| machine.queue_uids().max()).unwrap();
    assert_eq!(alone.payloads(uid, vec![20, 21, 22]).await.failed, [21]);
    // Readers of logs get the same, also around a hole.
    let sequences: Vec<u64> = (2..8).chain(17..30).collect();
    let bulk = alone.payloads_in_bulk(uid, sequences.clone()).await;
    assert_eq!(bulk.failed, [21]);
    assert!(bulk.found == alone.payloads(uid, sequences).await.found);
    cluster.start_some(&[2, 3]).await;
    wait_for_repair(&cluster, 2).await;
    assert_eq!(drain(&client, "jobs", MESSAGES).await, bodies());
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bulk_read_goes_by_the_hash_of_each_body_and_not_by_the_checksum_of_its_page() {
    let (mut cluster, _client, shard, _) = stopped_with_indexes().await;
    damage_page(&*cluster.engine(1), DAMAGED);
    cluster.start_some(&[1]).await;
    let alone = group(&cluster, 1, shard).await;
    let uid = alone.read(|machine| machine.queue_uids().max()).unwrap();
    let read = alone.payloads_in_bulk(uid, (10..30).collect()).await;
    assert_eq!(read.failed, [21]);
    assert_eq!(read.found.len(), 19);
}
