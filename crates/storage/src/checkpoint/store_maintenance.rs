//! Background maintenance of the whole checkpoint store, and the quarantine of a store that cannot be read.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Error;
use crate::keyspace;

use super::engine::{Engine, ValueHead};
use super::garbage::collect_destroyed;
use super::manifest::Manifest;
use super::rewriting_engine::sync_path;
use super::rows::{SCAN_BYTES, SCAN_PAIRS};

/// Does one step of background maintenance. First it deletes rows of destroyed replicas, `rows_max` at a
/// time. Then it frees value log files, and compacts the store if that takes many times the space of its live
/// rows. Returns whether there is more to do.
///
/// # Errors
/// Errors of the engine. The store stays usable unless the error is fatal.
pub fn maintain(engine: &dyn Engine, rows_max: usize) -> Result<bool, Error> {
    if collect_destroyed(engine, rows_max)? > 0 {
        return Ok(true);
    }
    engine.rewrite_step(live_bytes(engine)?)
}

/// Size of all rows that manifests count, bytes.
fn live_bytes(engine: &dyn Engine) -> Result<u64, Error> {
    let (start, end) = keyspace::MANIFESTS;
    let mut from = start.to_vec();
    let mut bytes = 0_u64;
    loop {
        let found = engine.scan(&from, end, SCAN_PAIRS, SCAN_BYTES)?;
        let Some((last, _)) = found.last() else { return Ok(bytes) };
        from = [&last[..], &[0]].concat();
        for (key, stored) in &found {
            // A damaged manifest is found when its replica is opened; here it adds nothing.
            let manifest = keyspace::parse_replica(key).map(|replica| Manifest::decode(replica, stored));
            if let Some(Ok(manifest)) = manifest {
                bytes = bytes.saturating_add(manifest.row_bytes);
            }
        }
    }
}

/// Calls `visit` with each key in `start..end` and the head of its value. For an engine without a value log,
/// the head is the whole value.
pub(super) fn for_each_head(
    engine: &dyn Engine,
    start: &[u8],
    end: &[u8],
    mut visit: impl FnMut(&[u8], &ValueHead) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut from = start.to_vec();
    while &from[..] < end {
        let found = engine.scan_heads(&from, end, SCAN_PAIRS, SCAN_BYTES)?;
        let Some((last, _)) = found.last() else { break };
        from = key_after(&from, last)?;
        found.iter().try_for_each(|(key, head)| visit(key, head))?;
    }
    Ok(())
}

/// The key at which to continue a scan that began at `from` and ended at `last`. Fails if the keys went
/// backwards, because a corrupt engine could otherwise make the scan loop forever.
pub(super) fn key_after(from: &[u8], last: &[u8]) -> Result<Vec<u8>, Error> {
    if last < from {
        return Err(Error::Corrupt {
            what: "checkpoint store".to_owned(),
            why: "its keys are not in order".to_owned(),
        });
    }
    Ok([last, &[0]].concat())
}

/// A store that was renamed because it could not be read.
#[derive(Clone, Debug)]
pub struct QuarantinedStore {
    /// The directory's new path.
    pub path: PathBuf,
    /// What is damaged.
    pub why: String,
}

/// Opens the store in `dir`. A damaged one is quarantined as a whole and replaced by an empty one. Its
/// replicas are then refilled from their peers, because the log remembers that they had checkpoints.
///
/// # Errors
/// Errors of `open`, except [`Error::Corrupt`].
pub fn open_or_quarantine(
    dir: &Path,
    open: impl Fn(&Path) -> Result<Arc<dyn Engine>, Error>,
) -> Result<(Arc<dyn Engine>, Option<QuarantinedStore>), Error> {
    match open(dir) {
        Ok(engine) => Ok((engine, None)),
        Err(error @ Error::Corrupt { .. }) => {
            let path = quarantine(dir)?;
            Ok((open(dir)?, Some(QuarantinedStore { path, why: error.to_string() })))
        }
        Err(error) => Err(error),
    }
}

/// Renames a directory to the first free `<dir>.damaged-<number>`, durably.
///
/// # Errors
/// When it cannot be renamed.
pub fn quarantine(dir: &Path) -> Result<PathBuf, Error> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut number = 1_u32;
    let path = loop {
        let path = dir.with_file_name(format!("{name}.damaged-{number}"));
        if !path.exists() {
            break path;
        }
        number += 1;
    };
    fs::rename(dir, &path).map_err(|error| Error::io("rename", dir, error))?;
    sync_path(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
    Ok(path)
}
