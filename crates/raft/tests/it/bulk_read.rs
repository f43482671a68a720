//! What a reader of a log asks of the store.

use std::sync::atomic::Ordering;

use crate::cluster::{Cluster, PATIENCE, QUEUE, eventually, quiet};

const BODY_BYTES: usize = 1000;
const LARGE_BODY_BYTES: usize = 20_000;

fn take_read_ahead_bytes(cluster: &Cluster) -> usize {
    eventually("a read-ahead", || {
        let bytes = cluster.node(1).watched.read_ahead_bytes.swap(0, Ordering::Relaxed);
        (bytes > 0).then_some(bytes)
    })
}

#[test]
fn a_reader_that_wants_half_of_each_page_has_as_many_whole_pages_read_ahead() {
    let cluster = Cluster::start(1, quiet());
    cluster.send(1, 32, &[b'x'; BODY_BYTES]);
    cluster.agree(1);
    cluster.checkpoint(1, 1);
    let group = cluster.group(1, 1);
    let sequences: Vec<u64> = (2..=30).step_by(2).collect();
    eventually("the pages are durable", || {
        let read = cluster.block_on(group.payloads_in_bulk(QUEUE, sequences.clone()));
        (read.found.len() == sequences.len()).then_some(())
    });
    let bytes = take_read_ahead_bytes(&cluster);
    assert!((25 * BODY_BYTES..40 * BODY_BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn a_reader_does_not_wait_for_the_read_ahead() {
    let cluster = Cluster::start(1, quiet());
    cluster.send(1, 32, &[b'x'; BODY_BYTES]);
    cluster.agree(1);
    cluster.checkpoint(1, 1);
    let group = cluster.group(1, 1);
    let read_count = || {
        let read = group.payloads_in_bulk(QUEUE, (1..=30).collect());
        cluster.block_on(async { tokio::time::timeout(PATIENCE, read).await }).unwrap().found.len()
    };
    eventually("the pages are durable", || (read_count() == 30).then_some(()));
    let bytes = take_read_ahead_bytes(&cluster);
    let held = cluster.node(1).watched.read_aheads.write();
    assert_eq!(read_count(), 30);
    drop(held);
    assert_eq!(take_read_ahead_bytes(&cluster), bytes);
}

#[test]
fn a_large_read_is_split_and_its_second_half_reads_ahead_for_both() {
    let cluster = Cluster::start(1, quiet());
    cluster.send(1, 35, &[b'x'; LARGE_BODY_BYTES]);
    cluster.agree(1);
    cluster.checkpoint(1, 1);
    let group = cluster.group(1, 1);
    let sequences: Vec<u64> = (1..=33).collect();
    let found = eventually("the pages are durable", || {
        let read = cluster.block_on(group.payloads_in_bulk(QUEUE, sequences.clone()));
        (read.found.len() == sequences.len()).then_some(read.found)
    });
    assert_eq!(take_read_ahead_bytes(&cluster) / LARGE_BODY_BYTES, 2 * 17);
    assert_eq!(found, cluster.block_on(group.payloads(QUEUE, sequences)).found);
}
