//! Kills processes whose value log adopts segments of the log, on sled and real files.
//!
//! The recording sees neither hard links nor the allocation of spares, so there are no power cuts here. Those
//! are in `it/checkpoint/adoption_crashes.rs`, and in the workload `bulk` of jepsen-tests.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx_storage::checkpoint::{LoggedBody, ManifestFields, ReplicaCheckpoint, SplitRow};
use phalanx_storage::disk::RealDisk;
use phalanx_storage::wal::{LogEntry, Wal, WalOptions};

use crate::workload::Kind;

/// Set in a child: its data directory, and the last commit that an earlier child has reported.
const DIR_VARIABLE: &str = "PHALANX_CRASH_ADOPTION_DIR";
const REPORTED_VARIABLE: &str = "PHALANX_CRASH_ADOPTION_REPORTED";
const GROUP: u64 = 1;
/// Four entries fill a small segment.
const ENTRY_BYTES: u64 = 12_000;
/// More than the log holds, so it comes back to segments that it has lent.
const KEPT_ROWS: u64 = 48;
const KILLS: u32 = 12;
const COMMITS_BEFORE_KILL: usize = 13;
/// Each kill comes so much later after a commit than the one before.
const KILL_DELAY_STEP: Duration = Duration::from_micros(700);

/// No part of a body repeats elsewhere, so a wrong offset shows.
fn body(commit: u64) -> Bytes {
    (0..ENTRY_BYTES / 8).flat_map(|word| ((commit << 32) | word).to_le_bytes()).collect()
}

fn row(commit: u64) -> Bytes {
    [&b"head"[..], &body(commit)[..], &b"tail"[..]].concat().into()
}

fn key(commit: u64) -> Bytes {
    Bytes::copy_from_slice(&commit.to_be_bytes())
}

fn log_and_store(wal: &Wal, checkpoint: &ReplicaCheckpoint, commit: u64) {
    let index = wal.state(GROUP).last.map_or(0, |(_, index)| index) + 1;
    assert!(index >= commit, "the log has lost entries");
    let entry = body(commit);
    wal.append(GROUP, vec![LogEntry { index, term: 1, body: entry.clone() }], Box::new(drop)).unwrap();
    wal.purge(GROUP, (1, index - 1), Box::new(drop));
    while wal.commit_pending().unwrap() {}
    let logged = LoggedBody::within(GROUP, (1, index), &entry, &entry).unwrap();
    let mut rows = vec![(key(commit), Some(SplitRow::new("head".into(), entry, "tail".into())))];
    if commit > KEPT_ROWS {
        rows.insert(0, (key(commit - KEPT_ROWS), None));
    }
    let fields = ManifestFields { term: 1, index: commit, ..ManifestFields::default() };
    checkpoint.commit_logged(fields, rows, Vec::new(), &BTreeMap::from([(key(commit), logged)])).unwrap();
}

/// Not a test of its own: checks what earlier children have left, and commits until it is killed.
#[test]
fn adopting_child() {
    let Some(dir) = std::env::var_os(DIR_VARIABLE).map(PathBuf::from) else { return };
    let wal = Arc::new(Wal::open(Arc::new(RealDisk), &dir.join("wal"), WalOptions::small()).unwrap());
    assert!(wal.quarantined().is_empty(), "{:?}", wal.quarantined());
    while wal.prepare_step().unwrap() {}
    let engine = Kind::SledWithValueLog.open(&dir.join("store")).unwrap();
    engine.adopt_segments_of(&wal);
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), GROUP, 0).unwrap();
    let mut last = checkpoint.manifest().map_or(0, |manifest| manifest.fields.index);
    assert!(last >= crate::from_environment(REPORTED_VARIABLE, 0) as u64, "commits after {last} are lost");
    for commit in 1..=last {
        let expected = (commit + KEPT_ROWS > last).then(|| row(commit));
        assert!(checkpoint.get(&key(commit)).unwrap() == expected, "row {commit} of {last} differs");
    }
    loop {
        last += 1;
        log_and_store(&wal, &checkpoint, last);
        // This panics if the parent is gone.
        println!("committed {last} {}", engine.adopted_bytes());
        while engine.rewrite_step(u64::MAX).unwrap() {}
    }
}

/// The number of a commit, and the bytes that its process has adopted so far.
fn parse_report(line: &str) -> Option<(u64, u64)> {
    let (commit, adopted_bytes) = line.split_once("committed ")?.1.split_once(' ')?;
    Some((commit.parse().ok()?, adopted_bytes.parse().ok()?))
}

/// Returns the last commit that the child has reported.
fn run_and_kill(dir: &Path, reported: u64, delay: Duration) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["adoption::adopting_child", "--exact", "--nocapture"])
        .env(DIR_VARIABLE, dir)
        .env(REPORTED_VARIABLE, reported.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut reports = lines.map_while(Result::ok).filter_map(|line| parse_report(&line));
    let awaited = reports.nth(COMMITS_BEFORE_KILL - 1);
    std::thread::sleep(delay);
    child.kill().unwrap();
    let status = child.wait().unwrap();
    assert!(awaited.is_some() && status.signal() == Some(libc::SIGKILL), "the child has failed: {status}");
    let (commit, adopted_bytes) = reports.last().or(awaited).unwrap();
    assert!(adopted_bytes > 0, "nothing was adopted after commit {reported}");
    commit
}

#[test]
fn a_killed_process_loses_no_adopted_body() {
    let dir = tempfile::tempdir().unwrap();
    let mut reported = 0;
    for kill in 0..KILLS {
        reported = run_and_kill(dir.path(), reported, KILL_DELAY_STEP * kill);
    }
}
