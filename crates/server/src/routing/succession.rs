//! Fencing after the promotion of a standby: records which cluster has replaced which.
//!
//! The new cluster (the successor) has a record of its predecessor in its catalog. A node of the old cluster
//! writes the file `replaced`, with a human-readable notice, and does not start while that file exists.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use phalanx_canary::Canary;
use phalanx_proto::v1::PromoteRequest;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::catalog::records::{RecordRow, RecordSelection};
use phalanx_state_machine::ids::Id128;
use phalanx_storage::disk::Disk;
use tokio::sync::watch;
use tonic::Status;

use super::node_state::NodeState;
use crate::status::{self, Reason};

/// The file that keeps a node of a replaced cluster from starting.
pub(crate) const REPLACED_FILE: &str = "replaced";
/// The kind of the record that names the replaced cluster. Its prefix is reserved, so users cannot write it.
const RECORD_KIND: &str = "~gateway.replaced";
const NAMESPACE: &str = "default";

/// The cluster that another one has replaced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    /// The cluster's id, as a string.
    pub cluster: String,
    /// The peer addresses of the cluster's nodes.
    pub addresses: Vec<String>,
}

impl Predecessor {
    /// Encodes the predecessor as a catalog record. The key is the successor's id, because records are also
    /// inherited through backups and later promotions. The value has the predecessor's id and then its
    /// addresses, one on each line.
    pub(crate) fn to_record(&self, successor: Id128) -> RecordRow {
        let lines: Vec<&str> =
            [&self.cluster].into_iter().chain(&self.addresses).map(String::as_str).collect();
        RecordRow {
            namespace: NAMESPACE.to_owned(),
            kind: RECORD_KIND.to_owned(),
            key: successor.to_string(),
            value: lines.join("\n").into(),
            ..RecordRow::default()
        }
    }

    /// Reads the predecessor of the catalog's own cluster, if it has one.
    pub(crate) fn of(catalog: &Catalog) -> Option<Self> {
        let selection = RecordSelection {
            namespace: NAMESPACE.to_owned(),
            kind: RECORD_KIND.to_owned(),
            prefix: catalog.cluster()?.to_string(),
        };
        Self::parse(&catalog.list_records(&selection, None).next()?.1.value)
    }

    fn parse(value: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(value).ok()?.lines().map(str::to_owned);
        Some(Self { cluster: lines.next()?, addresses: lines.collect() })
    }
}

/// A node's knowledge of its cluster's predecessor and successor.
pub(crate) struct Succession {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The id of the predecessor, as the header value that clients are sent.
    pub(crate) predecessor: Arc<OnceLock<http::HeaderValue>>,
    /// The id of the cluster that has replaced this one, once the file is durable.
    pub(crate) successor: watch::Sender<Option<String>>,
}

impl Succession {
    pub(crate) fn new(disk: &Arc<dyn Disk>, dir: &Path) -> Self {
        Self {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            predecessor: Arc::default(),
            successor: watch::Sender::new(None),
        }
    }
}

/// Rejects a request that asks for the opposite of the promotion that is under way or complete.
///
/// # Errors
/// If a success would mislead the operator about whether the first region is stopped.
pub(crate) fn check_purpose(request: PromoteRequest, is_rehearsal: bool) -> Result<(), Status> {
    let why = match (request.stop_first_region, request.rehearsal) {
        (true, true) => "a rehearsal does not stop the first region: choose one",
        (true, false) if is_rehearsal => "this region's promotion is a rehearsal, and stops no other region",
        (false, true) if !is_rehearsal => {
            "this region's promotion is no rehearsal, and stops the first region"
        }
        _ => return Ok(()),
    };
    Err(status::new(Reason::Invalid, why))
}

/// The message that explains why a node of a replaced cluster stops.
pub(crate) fn replacement_notice(successor: &str) -> String {
    format!("its standby region was promoted, and cluster {successor} has replaced this one")
}

/// Records that this cluster was replaced, which stops the node.
///
/// # Errors
/// If the file could not be written. The node stops regardless.
pub(crate) async fn note_replacement(state: &NodeState, successor: String) -> Result<(), Status> {
    if Canary::ReplacedClusterServes.is_planted() {
        return Ok(());
    }
    let Succession { disk, dir, .. } = &state.succession;
    let disk = Arc::clone(disk);
    let dir = dir.clone();
    let notice = replacement_notice(&successor) + "\n";
    let stored = state.groups.on_disk(move |_, _| {
        let file = disk.create(&dir.join(REPLACED_FILE))?;
        // On a full disk the write may fail, but the file's existence is enough.
        let _ = file.write_at(0, notice.as_bytes()).and_then(|()| file.sync_data());
        disk.sync_dir(&dir)
    });
    let stored = stored.await;
    state.succession.successor.send_replace(Some(successor));
    stored.map_err(|error| status::unavailable(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_keeps_its_text() {
        let addresses = vec!["east-1:7520".to_owned(), "east-2:7520".to_owned()];
        let predecessor = Predecessor { cluster: "0a1b".to_owned(), addresses };
        let row = predecessor.to_record(Id128::default());
        assert_eq!(
            (&*row.kind, &row.value[..]),
            ("~gateway.replaced", &b"0a1b\neast-1:7520\neast-2:7520"[..])
        );
        assert_eq!(Predecessor::parse(&row.value), Some(predecessor));
    }
}
