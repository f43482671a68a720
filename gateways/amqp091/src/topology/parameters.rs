//! Global parameters, the deletion protection of virtual hosts, and the limits on clients. All are records in
//! the namespace of `/`.

use std::collections::BTreeMap;

use phalanx_client::AccessAction;
use phalanx_gateway::{Caller, Resource};
use phalanx_levels::Feature;
use serde_json::Value;

use super::errors::{Result, access_refused, check_name, precondition_failed};
use super::records::{ClientLimit, Entry, parameter_key, protection_key};
use super::{Topology, host_name};

/// The global parameter that names the cluster.
pub(crate) const CLUSTER_NAME: &str = "cluster_name";
/// The other parameters, as JSON. They may be secrets, and observers can read the records of the topology.
const SECRET_KIND: &str = "~gateway.secret.amqp-parameter";

impl Topology {
    /// Returns the global parameters. Only a caller who may manage the cluster sees any, since their values
    /// may be secrets.
    pub(crate) async fn global_parameters(&self, caller: &Caller) -> Result<BTreeMap<String, Value>> {
        let root = &self.0.root;
        if !root.callers.allows(caller, AccessAction::Manage, Resource::Cluster, None) {
            return Ok(BTreeMap::new());
        }
        root.records.sync().await?;
        let mut parameters = root.records.read().global_parameters.clone();
        for record in root.client.records().list(SECRET_KIND, "").await? {
            parameters
                .extend(serde_json::from_slice::<Value>(&record.value).ok().map(|value| (record.key, value)));
        }
        Ok(parameters)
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
            root.client.records().delete(SECRET_KIND, name, None).await?;
            return root.records.delete(&parameter_key(name), None).await.map(drop);
        };
        if name.starts_with("mqtt_") {
            return Err(precondition_failed("Phalanx has no listener for MQTT"));
        }
        if name == CLUSTER_NAME {
            check_name("cluster", value.as_str().unwrap_or_default())?;
            return self.put_at_level(&Entry::GlobalParameter { name: name.to_owned(), value }).await;
        }
        self.check_parameters_level(&parameter_key(name))?;
        root.client.records().put(SECRET_KIND, name, value.to_string().into_bytes(), None).await?;
        Ok(())
    }

    /// Returns the cluster name from this gateway's copy, so that a handshake does not wait for the cluster.
    pub(crate) fn cluster_name(&self) -> Option<String> {
        self.0.root.records.read().global_parameters.get(CLUSTER_NAME)?.as_str().map(str::to_owned)
    }

    /// Whether a virtual host is protected from deletion, according to this gateway's copy. Opening a session
    /// refreshes that copy.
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

    /// Refreshes this gateway's copy of the parameters.
    pub(crate) async fn sync(&self) -> Result<()> {
        self.0.root.records.sync().await
    }

    /// Reads this gateway's copy. Opening a session refreshes it.
    pub(crate) fn client_limit(&self, limit: ClientLimit, subject: &str) -> Option<u64> {
        match self.0.root.records.read().entries.get(&limit.key(subject))?.entry {
            Entry::ClientLimit { value, .. } => Some(value),
            _ => None,
        }
    }

    /// `None` removes the limit.
    pub(crate) async fn set_client_limit(
        &self,
        caller: &Caller,
        limit: ClientLimit,
        subject: &str,
        value: Option<u64>,
    ) -> Result<()> {
        let root = &self.0.root;
        if !root.callers.allows(caller, AccessAction::Manage, Resource::Cluster, Some("amqp/limit.set")) {
            return Err(access_refused("Not administrator user"));
        }
        let Some(value) = value else { return self.remove_client_limit(limit, subject).await };
        if !root.features.has(Feature::RabbitLimits) {
            let level = Feature::RabbitLimits.level();
            return Err(precondition_failed(format!("this limit needs feature level {level}")));
        }
        root.records
            .put(&Entry::ClientLimit { limit, subject: subject.to_owned(), value }, None)
            .await
            .map(drop)
    }

    /// Acts in the gateway's name, for a subject that is being deleted.
    pub(crate) async fn remove_client_limit(&self, limit: ClientLimit, subject: &str) -> Result<()> {
        self.sync().await?;
        if self.client_limit(limit, subject).is_some() {
            self.0.root.records.delete(&limit.key(subject), None).await?;
        }
        Ok(())
    }

    async fn put_at_level(&self, entry: &Entry) -> Result<()> {
        self.check_parameters_level(&entry.key())?;
        self.0.root.records.put(entry, None).await.map(drop)
    }

    fn check_parameters_level(&self, key: &str) -> Result<()> {
        if self.0.root.features.has(Feature::RabbitParameters) {
            return Ok(());
        }
        Err(precondition_failed(format!("{key} needs feature level {}", Feature::RabbitParameters.level())))
    }
}
