//! The node's identity: a small file that decides whether this disk may take part in a cluster.
//!
//! It holds the node's id, the id of this disk (generated randomly at the first start) and, once the node
//! belongs to a cluster, the cluster's plan. The file is stored twice, so that the node survives a damaged
//! copy.
//!
//! Invariants:
//! - A file is replaced atomically (write a new file, sync it, rename it, sync the directory) before any
//!   response that relies on it is sent.
//! - The copy is replaced first, so it is never older than the main file.
//! - If both files are damaged, the node does not start. It never replaces them with a new identity.

mod plan;
pub mod standby;
pub mod store;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use phalanx_proto::raft::v1;
pub use phalanx_state_machine::ids::CATALOG;
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId, ReplicaId, replica_slot};
use phalanx_storage::disk::Disk;
use prost::Message as _;

pub use plan::{ClusterPlan, PlanGroup, PlanNode};

/// Name of the main file, in the data directory.
const FILE: &str = "identity";
/// Name of the second file, with the same content.
const COPY: &str = "identity.copy";
/// Temporary name of a file that is being replaced.
const FILE_NEW: &str = "identity.new";
/// First bytes of each file.
const MAGIC: [u8; 4] = *b"PHXI";
/// Version of the format.
const VERSION: u32 = 1;
/// Magic, version, length of the body, crc32c; 4 bytes each.
pub(crate) const HEADER_BYTES: usize = 16;
/// Maximum file size, in bytes. The plan of the largest cluster is far smaller.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The content of the file. Fields are only ever added.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredIdentity {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(message, required, tag = "2")]
    store_id: Id128,
    #[prost(message, optional, tag = "3")]
    plan: Option<v1::ClusterPlan>,
    #[prost(bool, tag = "4")]
    started: bool,
    #[prost(message, repeated, tag = "5")]
    replicas: Vec<ReplicaRecord>,
    #[prost(uint64, tag = "6")]
    slots_above: u64,
    #[prost(bool, tag = "7")]
    recovered: bool,
}

/// This disk's stored record of its replica of one group. It overrides the plan for a replica that has
/// replaced one with a damaged log, started empty on this node, or was moved to another node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReplicaRecord {
    /// The replica's Raft group.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// This node's newest replica of the group.
    #[prost(uint64, tag = "2")]
    pub replica: ReplicaId,
    /// The replica has entries in its log, or a vote. From then on an empty log means that data was lost. For
    /// a removed replica: some of its data is still on the disk.
    #[prost(bool, tag = "3")]
    pub has_log: bool,
    /// The replica was moved to another node. This node has no replica of the group now, and must never open
    /// this one again.
    #[prost(bool, tag = "4")]
    pub is_removed: bool,
}

/// The content of the identity file. The node may not belong to a cluster yet.
#[derive(Clone, Debug, PartialEq)]
pub struct IdentityRecord {
    /// Id of the node.
    pub node: NodeId,
    /// Id of this disk.
    pub store_id: Id128,
    /// The node's cluster; `None` before it joined one.
    pub plan: Option<ClusterPlan>,
    /// Every replica of this node has had entries in its log. From then on an empty log means that data was
    /// lost.
    pub started: bool,
    /// Records that take precedence over the plan, at most one for each group.
    pub replicas: Vec<ReplicaRecord>,
    /// The replicas of this disk have slots above this one. Planned replicas up to it were on an earlier disk
    /// of the node.
    pub slots_above: u64,
    /// `phalanx cluster recover` has made a backup of this disk, so no node may use it any more.
    pub recovered: bool,
}

/// The identity of a node that belongs to a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    /// Id of the node.
    pub node: NodeId,
    /// Id of this disk.
    pub store_id: Id128,
    /// The node's cluster.
    pub plan: ClusterPlan,
    /// The replicas of this disk have slots above this one: see [`IdentityRecord::slots_above`].
    pub slots_above: u64,
}

/// Why the identity file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// An I/O error.
    #[error("identity file in {dir}: {source}")]
    Disk {
        /// Data directory.
        dir: PathBuf,
        /// The underlying error.
        source: phalanx_storage::Error,
    },
    /// The content of the file is damaged. Nothing was changed.
    #[error(
        "the identity file {path} is damaged ({why}); the node does not start with it. Restore the file from \
         a backup, or wipe the data directory and replace the node as docs/operating describes"
    )]
    Damaged {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong with the file.
        why: String,
    },
    /// Another cluster was restored from this disk, and may have delivered its messages already.
    #[error(
        "what {dir} holds was taken for a new cluster with `phalanx cluster recover`: this node must not \
         serve it again. Wipe the data directory to use the machine for another node"
    )]
    Recovered {
        /// Data directory.
        dir: PathBuf,
    },
    /// The file belongs to another node than the configured one.
    #[error("the data directory belongs to node {found}, but node.id is {configured}")]
    OtherNode {
        /// Id in the file.
        found: NodeId,
        /// Id in the configuration.
        configured: NodeId,
    },
}

/// Reads a 16-byte id; `None` if it has another length or is all zero.
#[must_use]
pub fn read_id(bytes: &[u8]) -> Option<Id128> {
    let array: [u8; 16] = bytes.try_into().ok()?;
    (array != [0; 16]).then(|| Id128::from_bytes(array))
}

impl IdentityRecord {
    /// Reads the identity in `dir`; `None` if there is none. Changes nothing.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load(disk: &dyn Disk, dir: &Path, configured: NodeId) -> Result<Option<Self>, IdentityError> {
        let Some(record) = Self::load_any(disk, dir)? else { return Ok(None) };
        if record.node != configured {
            return Err(IdentityError::OtherNode { found: record.node, configured });
        }
        if record.recovered {
            return Err(IdentityError::Recovered { dir: dir.to_owned() });
        }
        Ok(Some(record))
    }

    /// Like [`IdentityRecord::load`], for any node, and even if the disk was recovered.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load_any(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, IdentityError> {
        let record = match (read_file(disk, dir, FILE)?, read_file(disk, dir, COPY)?) {
            (FileContent::Valid(record), _) | (_, FileContent::Valid(record)) => record,
            (FileContent::Missing, FileContent::Missing) => return Ok(None),
            (FileContent::Damaged(why), _) => {
                return Err(IdentityError::Damaged { path: dir.join(FILE), why: why.to_owned() });
            }
            (FileContent::Missing, FileContent::Damaged(why)) => {
                return Err(IdentityError::Damaged { path: dir.join(COPY), why: why.to_owned() });
            }
        };
        Ok(Some(record))
    }

    /// Whether both files hold this record.
    #[must_use]
    pub fn is_stored(&self, disk: &dyn Disk, dir: &Path) -> bool {
        let holds_it =
            |name| matches!(read_file(disk, dir, name), Ok(FileContent::Valid(stored)) if stored == *self);
        holds_it(FILE) && holds_it(COPY)
    }

    /// Rewrites each file that is missing, damaged or different. The change is durable when this returns.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn repair(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        for name in [COPY, FILE] {
            match read_file(disk, dir, name)? {
                FileContent::Valid(other) if other == *self => continue,
                FileContent::Valid(_) | FileContent::Missing => {}
                FileContent::Damaged(why) => {
                    let file = dir.join(name);
                    tracing::error!(
                        file = %file.display(),
                        why,
                        "a copy of the identity is damaged: restoring it from the other copy"
                    );
                }
            }
            self.write(disk, dir, name)?;
        }
        Ok(())
    }

    /// Replaces the identity; durable on return.
    ///
    /// # Errors
    /// When the disk failed. Each file then holds either the old identity or the new one.
    pub fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        self.write(disk, dir, COPY)?;
        self.write(disk, dir, FILE)
    }

    fn write(&self, disk: &dyn Disk, dir: &Path, name: &str) -> Result<(), IdentityError> {
        let wrap = |source| IdentityError::Disk { dir: dir.to_owned(), source };
        let new = dir.join(FILE_NEW);
        let file = disk.create(&new).map_err(wrap)?;
        file.write_at(0, &encode(self)).map_err(wrap)?;
        file.sync_data().map_err(wrap)?;
        disk.rename(&new, &dir.join(name)).map_err(wrap)?;
        disk.sync_dir(dir).map_err(wrap)
    }

    /// The replicas on this disk, the catalog's first; at most one for each group.
    #[must_use]
    pub fn hosted_replicas(&self) -> Vec<ReplicaRecord> {
        let groups = self.plan.iter().flat_map(|plan| &plan.groups);
        let planned = groups.filter_map(|group| {
            let is_own =
                |row: &&(ReplicaId, NodeId)| row.1 == self.node && replica_slot(row.0) > self.slots_above;
            let &(replica, _) = group.replicas.iter().find(is_own)?;
            Some(ReplicaRecord { group: group.group, replica, has_log: true, is_removed: false })
        });
        let mut replicas: BTreeMap<RaftGroupId, ReplicaRecord> =
            planned.map(|entry| (entry.group, entry)).collect();
        replicas.extend(self.replicas.iter().map(|entry| (entry.group, *entry)));
        replicas.into_values().filter(|entry| !entry.is_removed).collect()
    }

    /// The identity as a member of a cluster; `None` before the node joined one.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        Some(Identity {
            node: self.node,
            store_id: self.store_id,
            plan: self.plan.clone()?,
            slots_above: self.slots_above,
        })
    }
}

/// The content of one of the two files.
enum FileContent {
    Valid(IdentityRecord),
    Missing,
    Damaged(&'static str),
}

fn read_file(disk: &dyn Disk, dir: &Path, name: &str) -> Result<FileContent, IdentityError> {
    let wrap = |source| IdentityError::Disk { dir: dir.to_owned(), source };
    if !disk.list(dir).map_err(wrap)?.iter().any(|found| found == name) {
        return Ok(FileContent::Missing);
    }
    let file = disk.open(&dir.join(name)).map_err(wrap)?;
    let length = file.len().map_err(wrap)?;
    if length > FILE_BYTES_MAX {
        return Ok(FileContent::Damaged("too large"));
    }
    let mut bytes = vec![0; length as usize];
    let filled = file.read_at(0, &mut bytes).map_err(wrap)?;
    Ok(decode(&bytes[..filled]).map_or_else(FileContent::Damaged, FileContent::Valid))
}

pub(crate) fn encode(record: &IdentityRecord) -> Vec<u8> {
    let stored = StoredIdentity {
        node: record.node,
        store_id: record.store_id,
        plan: record.plan.as_ref().map(ClusterPlan::to_proto),
        started: record.started,
        replicas: record.replicas.clone(),
        slots_above: record.slots_above,
        recovered: record.recovered,
    };
    let body = stored.encode_to_vec();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&(body.len() as u32).to_be_bytes());
    bytes.extend_from_slice(&crc32c::crc32c_append(crc32c::crc32c(&bytes), &body).to_be_bytes());
    bytes.extend_from_slice(&body);
    bytes
}

pub(crate) fn decode(bytes: &[u8]) -> Result<IdentityRecord, &'static str> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or("shorter than its header")?;
    let field_at =
        |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
    if header[..4] != MAGIC {
        return Err("not an identity file");
    }
    if field_at(8) as usize != body.len() {
        return Err("its length does not match its header");
    }
    if crc32c::crc32c_append(crc32c::crc32c(&header[..12]), body) != field_at(12) {
        return Err("checksum");
    }
    if field_at(4) != VERSION {
        return Err("written by a newer version");
    }
    let stored = StoredIdentity::decode(body).map_err(|_| "its fields do not decode")?;
    let plan = match &stored.plan {
        None => None,
        Some(plan) => Some(ClusterPlan::from_proto(plan).ok_or("an id in its plan is malformed")?),
    };
    Ok(IdentityRecord {
        node: stored.node,
        store_id: stored.store_id,
        plan,
        started: stored.started,
        replicas: stored.replicas,
        slots_above: stored.slots_above,
        recovered: stored.recovered,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_record() -> IdentityRecord {
        let store = Id128 { hi: 3, lo: 4 };
        let node = PlanNode {
            node: 7,
            store_id: store,
            client_address: "a:1".to_owned(),
            peer_address: "a:2".to_owned(),
            zone: "z".to_owned(),
        };
        let group = PlanGroup { group: 0, replicas: vec![(1, 7)] };
        let plan =
            ClusterPlan { cluster: Id128 { hi: 1, lo: 2 }, nodes: vec![node], groups: vec![group], level: 1 };
        let replicas = vec![ReplicaRecord { group: 0, replica: 9, has_log: true, is_removed: false }];
        IdentityRecord {
            node: 7,
            store_id: store,
            plan: Some(plan),
            started: true,
            replicas,
            slots_above: 0,
            recovered: false,
        }
    }

    #[test]
    fn identity_comes_back_as_it_was_saved() {
        assert_eq!(decode(&encode(&sample_record())), Ok(sample_record()));
    }

    #[test]
    fn disk_hosts_what_was_planned_for_it_or_moved_here_and_nothing_of_an_earlier_disk() {
        let mut record = sample_record();
        let replica_record =
            |group, replica, left| ReplicaRecord { group, replica, has_log: true, is_removed: left };
        let mut plan = record.plan.clone().unwrap();
        plan.groups = (0..4).map(|group| PlanGroup { group, replicas: vec![(10 + group, 7)] }).collect();
        record.plan = Some(plan);
        record.replicas = vec![replica_record(1, 11, true), replica_record(2, 30, false)];
        assert_eq!(
            record.hosted_replicas(),
            [replica_record(0, 10, false), replica_record(2, 30, false), replica_record(3, 13, false)]
        );
        record.slots_above = 12;
        assert_eq!(record.hosted_replicas(), [replica_record(2, 30, false), replica_record(3, 13, false)]);
    }

    #[test]
    fn one_damaged_file_is_written_anew_from_the_other_and_two_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let disk = phalanx_storage::disk::RealDisk;
        sample_record().save(&disk, dir.path()).unwrap();
        let damage = |name: &str| {
            let path = dir.path().join(name);
            let mut bytes = std::fs::read(&path).unwrap();
            bytes[HEADER_BYTES + 3] ^= 4;
            std::fs::write(path, bytes).unwrap();
        };
        for name in [FILE, COPY] {
            damage(name);
            let found = IdentityRecord::load(&disk, dir.path(), 7).unwrap();
            assert_eq!(found, Some(sample_record()), "{name} damaged");
            sample_record().repair(&disk, dir.path()).unwrap();
            assert!(
                matches!(read_file(&disk, dir.path(), name).unwrap(), FileContent::Valid(_)),
                "{name} repaired"
            );
        }
        damage(FILE);
        damage(COPY);
        let refused = IdentityRecord::load(&disk, dir.path(), 7);
        assert!(matches!(refused, Err(IdentityError::Damaged { .. })), "{refused:?}");
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_detected() {
        let good = encode(&sample_record());
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bad).is_err(), "bit {bit}");
        }
        for length in 0..good.len() {
            assert!(decode(&good[..length]).is_err(), "length {length}");
        }
    }
}
