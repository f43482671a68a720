//! What a reader of a log asks of the store.

use std::sync::atomic::Ordering;

use crate::cluster::{Cluster, QUEUE, eventually, quiet};

const BODY_BYTES: usize = 1000;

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
    let bytes = cluster.node(1).watched.read_ahead_bytes.load(Ordering::Relaxed);
    assert!((25 * BODY_BYTES..40 * BODY_BYTES).contains(&bytes), "{bytes}");
}
