//! A single problem of a cluster, with its severity and description.

use std::fmt;

use phalanx_client::ConditionKind;

use phalanx_formats::format::{duration, listed};

/// A problem that an operator should look at. It is displayed as one lower-case clause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterTrouble {
    /// No quorum confirms a leader of these groups, so they serve no calls.
    NotServed { groups: Vec<u64> },
    /// No other node reaches this node.
    NodeSilent { node: u64 },
    /// Other nodes reach this node, but it returned no status: it is starting, is stuck, or has just exited.
    NoReport { node: u64 },
    /// The node's clock is far from the others'.
    ClockWrong { node: u64, ahead_ms: i64 },
    /// The node will soon reject sends.
    DiskNearlyFull { node: u64, free_bytes: u64, bytes: u64 },
    /// Any other condition of a node. Without `groups` it concerns the whole node.
    Reported { node: u64, kind: ConditionKind, is_critical: bool, groups: Vec<u64>, text: String },
}

impl ClusterTrouble {
    /// Whether clients are affected, or data is wrong. Otherwise the problem is a warning.
    #[must_use]
    pub fn is_critical(&self) -> bool {
        matches!(self, Self::NotServed { .. } | Self::Reported { is_critical: true, .. })
    }

    /// Whether a running node is not fully participating yet, so that no other node should be stopped.
    #[must_use]
    pub fn delays_restart(&self) -> bool {
        match self {
            Self::NotServed { .. } | Self::NoReport { .. } => true,
            Self::Reported { kind, .. } => kind.ends_readiness() || kind.waits_for_group(),
            Self::NodeSilent { .. } | Self::ClockWrong { .. } | Self::DiskNearlyFull { .. } => false,
        }
    }

    /// The machine-readable name of the problem.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotServed { .. } => "not_served",
            Self::NodeSilent { .. } => "node_silent",
            Self::NoReport { .. } => "no_report",
            Self::ClockWrong { .. } => ConditionKind::ClockWrong.name(),
            Self::DiskNearlyFull { .. } => ConditionKind::DiskNearlyFull.name(),
            Self::Reported { kind, .. } => kind.name(),
        }
    }

    /// The affected node, if the problem is about a single node.
    #[must_use]
    pub fn node(&self) -> Option<u64> {
        match *self {
            Self::NotServed { .. } => None,
            Self::NodeSilent { node }
            | Self::NoReport { node }
            | Self::ClockWrong { node, .. }
            | Self::DiskNearlyFull { node, .. }
            | Self::Reported { node, .. } => Some(node),
        }
    }

    /// The affected Raft groups; empty if the problem is about a whole node.
    #[must_use]
    pub fn groups(&self) -> &[u64] {
        match self {
            Self::NotServed { groups } | Self::Reported { groups, .. } => groups,
            _ => &[],
        }
    }
}

impl fmt::Display for ClusterTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotServed { groups } => {
                let (have, their) = if groups.len() == 1 { ("has", "its") } else { ("have", "their") };
                write!(f, "{} {have} no leader: {their} queues are not served", group_names(groups))
            }
            Self::NodeSilent { node } => write!(f, "node {node} does not answer"),
            Self::NoReport { node } => write!(f, "node {node} does not tell its status"),
            Self::ClockWrong { node, ahead_ms } => {
                let by = duration(ahead_ms.unsigned_abs());
                let direction = if *ahead_ms > 0 { "ahead of" } else { "behind" };
                write!(f, "the clock of node {node} is {by} {direction} the others'")
            }
            Self::DiskNearlyFull { node, free_bytes, bytes } => {
                let free_mib = free_bytes >> 20;
                let percent = free_bytes * 100 / bytes.max(&1);
                write!(f, "the disk of node {node} is nearly full: {free_mib} MiB are free ({percent} %)")
            }
            Self::Reported { node, groups, text, .. } if groups.is_empty() => {
                write!(f, "node {node}: {text}")
            }
            Self::Reported { node, groups, text, .. } => {
                write!(f, "{} on node {node}: {text}", group_names(groups))
            }
        }
    }
}

/// `the catalog`, or `shard 4`.
#[must_use]
pub fn group_name(group: u64) -> String {
    group_names(&[group])
}

/// Such as `the catalog and shards 1, 2 and 4`.
#[must_use]
pub fn group_names(groups: &[u64]) -> String {
    let shards: Vec<u64> = groups.iter().copied().filter(|group| *group > 0).collect();
    let catalog = groups.contains(&0).then(|| "the catalog".to_owned());
    let word = if shards.len() == 1 { "shard" } else { "shards" };
    listed(catalog.into_iter().chain((!shards.is_empty()).then(|| format!("{word} {}", listed(&shards)))))
}
