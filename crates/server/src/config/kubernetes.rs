//! `[kubernetes]`: what a node in a pod reads from the API server, and how it stops. Nothing is
//! auto-detected.

use std::path::PathBuf;

use serde::Deserialize;

use super::NodeConfig;
use super::rules::{ConfigError, is_loopback, require, split_address};

/// Maximum length of a zone or machine name in the catalog, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum of `kubernetes.stop_seconds`.
const STOP_SECONDS_MAX: u64 = 7 * 24 * 3600;

/// `[kubernetes]`: integration with Kubernetes.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct KubernetesSection {
    /// `kubernetes.api`: the URL of the API server. If empty, the API server is never called.
    pub api: String,
    /// `kubernetes.credentials_dir`: the directory with the service account's `token`, `ca.crt` and
    /// `namespace`.
    pub credentials_dir: PathBuf,
    /// `kubernetes.node_name`: the name of the Kubernetes node (the machine) that runs the pod.
    pub node_name: String,
    /// `kubernetes.zone_label`: the label of the Kubernetes node that holds its zone. If empty, no label is
    /// read.
    pub zone_label: String,
    /// `kubernetes.stateful_set`: the StatefulSet in which `node.id` is the pod's ordinal.
    pub stateful_set: String,
    /// `kubernetes.stop_seconds`: how long a shutdown may wait for a drain or for other nodes.
    pub stop_seconds: u64,
}

impl Default for KubernetesSection {
    fn default() -> Self {
        Self {
            api: String::new(),
            credentials_dir: PathBuf::new(),
            node_name: String::new(),
            zone_label: "topology.kubernetes.io/zone".to_owned(),
            stateful_set: String::new(),
            stop_seconds: 0,
        }
    }
}

impl NodeConfig {
    /// The name of this node's machine. If empty, the node is assumed to share it with no other node.
    #[must_use]
    pub fn machine(&self) -> &str {
        if self.node.machine.is_empty() { &self.kubernetes.node_name } else { &self.node.machine }
    }

    /// Whether the zone has yet to be read from the machine's label.
    #[must_use]
    pub fn needs_zone_label(&self) -> bool {
        let KubernetesSection { api, node_name, zone_label, .. } = &self.kubernetes;
        self.own_member().zone.is_empty() && [api, node_name, zone_label].iter().all(|text| !text.is_empty())
    }
}

pub(super) fn check(config: &NodeConfig) -> Result<(), ConfigError> {
    let section = &config.kubernetes;
    require(config.machine().len() <= NAME_BYTES_MAX, "node.machine", || {
        format!("the name of the machine has more than {NAME_BYTES_MAX} bytes")
    })?;
    require(section.stop_seconds <= STOP_SECONDS_MAX, "kubernetes.stop_seconds", || {
        format!("kubernetes.stop_seconds is {}, must be 0 to {STOP_SECONDS_MAX}", section.stop_seconds)
    })?;
    // These names become parts of a URL.
    for (key, name) in [("node_name", &section.node_name), ("stateful_set", &section.stateful_set)] {
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
        require(is_name && !name.starts_with('.'), "kubernetes.names", || {
            format!("kubernetes.{key} = {name:?} is not the name of an object")
        })?;
    }
    if section.api.is_empty() {
        return Ok(());
    }
    let plain = section.api.trim_end_matches('/').strip_prefix("http://").and_then(split_address);
    let is_private = section.api.starts_with("https://") || plain.is_some_and(|(host, _)| is_loopback(host));
    require(is_private, "kubernetes.api", || {
        format!("kubernetes.api = {:?} must be https://, or http:// with a port on loopback", section.api)
    })?;
    require(!section.credentials_dir.as_os_str().is_empty(), "kubernetes.api", || {
        "kubernetes.api needs kubernetes.credentials_dir".to_owned()
    })
}
