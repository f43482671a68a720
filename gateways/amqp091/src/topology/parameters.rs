//! Global parameters, and which virtual hosts must not be deleted. Both are among the records of `/`.

use std::collections::BTreeMap;

use phalanx_client::AccessAction;
use phalanx_gateway::{Caller, Resource};
use serde_json::Value;

use super::errors::{Result, access_refused, check_name, precondition_failed};
use super::records::{Entry, parameter_key, protection_key};
use super::{Topology, host_name};

/// The global parameter that names the cluster.
pub(crate) const CLUSTER_NAME: &str = "cluster_name";
/// Older gateways cannot read these records, and would delete a protected virtual host.
const PARAMETERS_LEVEL: u32 = 10;

impl Topology {
    /// Only who may manage the cluster sees any, since their values may be secrets.
    pub(crate) async fn global_parameters(&self, caller: &Caller) -> Result<BTreeMap<String, Value>> {
        let root = &self.0.root;
        if !root.callers.allows(caller, AccessAction::Manage, Resource::Cluster, None) {
            return Ok(BTreeMap::new());
        }
        root.records.sync().await?;
        Ok(root.records.read().global_parameters.clone())
    }

    /// `None` deletes the parameter.
    pub(crate) async fn set_global_parameter(
        &self,
        caller: &Caller,
        name: &str,
        value: Option<Value>,
    ) -> Result<()> {
        let root = &self.0.root;
        if !root.callers.allows(caller, AccessAction::Manage, Resource::Cluster, Some("amqp/parameter.set")) {
            return Err(access_refused("Not administrator user"));
        }
        check_name("parameter", name)?;
        let Some(value) = value else {
            return root.records.delete(&parameter_key(name), None).await.map(drop);
        };
        if name.starts_with("mqtt_") {
            return Err(precondition_failed("Phalanx has no listener for MQTT"));
        }
        if name == CLUSTER_NAME {
            check_name("cluster", value.as_str().unwrap_or_default())?;
        }
        self.put_at_level(&Entry::GlobalParameter { name: name.to_owned(), value }).await
    }

    /// From this gateway's copy, so that a handshake does not wait for the cluster.
    pub(crate) fn cluster_name(&self) -> Option<String> {
        self.0.root.records.read().global_parameters.get(CLUSTER_NAME)?.as_str().map(str::to_owned)
    }

    /// From this gateway's copy, which opening a session brings up to date.
    pub(crate) fn is_protected(&self, host: &str) -> bool {
        self.0.root.records.read().entries.contains_key(&protection_key(host))
    }

    pub(crate) async fn set_protected(&self, caller: &Caller, host: &str, is_protected: bool) -> Result<()> {
        let host = host_name(host);
        self.check_manages(caller, host, "amqp/vhost.put")?;
        if is_protected {
            return self.put_at_level(&Entry::DeletionProtection { host: host.to_owned() }).await;
        }
        self.0.root.records.delete(&protection_key(host), None).await.map(drop)
    }

    async fn put_at_level(&self, entry: &Entry) -> Result<()> {
        let root = &self.0.root;
        if !root.level.has_reached(PARAMETERS_LEVEL).await? {
            return Err(precondition_failed(format!(
                "{} needs feature level {PARAMETERS_LEVEL}",
                entry.key()
            )));
        }
        root.records.put(entry, None).await.map(drop)
    }
}
