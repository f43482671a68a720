//! `[kubernetes]`: what a node in a pod asks the API server, and how it stops. Nothing is found by itself.

use std::path::PathBuf;

use serde::Deserialize;

use super::NodeConfig;
use super::rules::{ConfigError, is_loopback, require, split_address};

/// Longest zone or machine that the catalog stores, bytes.
const NAME_BYTES_MAX: usize = 255;
/// Longest `kubernetes.stop_seconds`.
const STOP_SECONDS_MAX: u64 = 7 * 24 * 3600;

/// `[kubernetes]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct KubernetesSection {
    /// `kubernetes.api`: URL of the API server. Empty: it is never called.
    pub api: String,
    /// `kubernetes.credentials_dir`: has the service account's `token`, `ca.crt` and `namespace`.
    pub credentials_dir: PathBuf,
    /// `kubernetes.node_name`: the machine that runs the pod.
    pub node_name: String,
    /// `kubernetes.zone_label`: the machine's label that names its zone. Empty: it is not read.
    pub zone_label: String,
    /// `kubernetes.stateful_set`: the StatefulSet in which `node.id` is the pod's ordinal.
    pub stateful_set: String,
    /// `kubernetes.stop_seconds`: how long a stop may wait for a drain or for other nodes.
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
    /// The machine of this node; empty: it shares none with another node.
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
    // They become parts of a URL.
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
