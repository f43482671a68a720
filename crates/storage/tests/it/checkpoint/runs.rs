//! Rows that are read in runs, without their checks.

use bytes::{Buf as _, Bytes};
use phalanx_storage::checkpoint::ReplicaCheckpoint;

use super::value_log::{files, fill, open};
use super::{fields, put};

#[test]
fn runs_have_the_rows_of_single_reads_and_neighbours_share_a_buffer() {
    let dir = tempfile::tempdir().unwrap();
    let checkpoint = ReplicaCheckpoint::open(open(dir.path()), 1, 0).unwrap();
    fill(&checkpoint, 3);
    let key = u16::to_be_bytes;
    let in_pieces: Vec<u8> = (0..=250).cycle().take(74_000).collect();
    let changes = vec![put(key(7), in_pieces), put(key(12), b"in the tree".repeat(2))];
    checkpoint.commit(fields(4), changes, vec![]).unwrap();
    checkpoint.read_ahead(&key(0), &key(99), usize::MAX);
    let rows = checkpoint.unverified_rows(&key(2), &key(25)).unwrap();
    let rows: Vec<Bytes> = rows.into_iter().map(|mut row| row.copy_to_bytes(row.remaining())).collect();
    let singly: Vec<Bytes> = (2..=25).map(|number| checkpoint.get(&key(number)).unwrap().unwrap()).collect();
    assert!(rows == singly);
    assert!(!rows[0].is_unique());
    std::fs::write(&files(dir.path())[0], "cut short").unwrap();
    assert!(checkpoint.unverified_rows(&key(2), &key(25)).is_err());
}
