//! The configuration of a node together with that of its gateways.

mod credential_files;
mod file;
mod numbers;

use std::sync::LazyLock;

use phalanx_formats::document;
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::{ListenerSpec, Protocol, Starter};
use phalanx_server::config::{self, ConfigError, Key, NodeConfig, ValueKind, split_address};
use toml::Value;

use crate::PROTOCOLS;
use crate::services::is_needed_by;
use file::FileValues;

/// A configuration that satisfies all rules, those of the gateways included.
pub struct Config {
    pub(crate) node: NodeConfig,
    /// The gateways to run: those that have a listen address, and those that one of them depends on.
    pub(crate) gateways: Vec<ConfiguredGateway>,
}

/// A gateway that is ready to be started.
pub(crate) struct ConfiguredGateway {
    pub(crate) protocol: &'static Protocol,
    /// The enabled listeners, with their addresses.
    pub(crate) addresses: Vec<(&'static ListenerSpec, String)>,
    pub(crate) start: Starter,
}

impl Config {
    /// Parses TOML, YAML or JSON, applies the `PHALANX_` environment variables on top, and validates the
    /// result.
    ///
    /// # Errors
    /// The text cannot be parsed, or a rule is violated.
    pub fn load(text: &str, environment: Vec<(String, String)>) -> Result<Self, ConfigError> {
        let mut node = read_keys(text, environment)?;
        node.limits.detect_memory();
        node.host.gateway_listeners = listener_count();
        let mut gateways: Vec<ConfiguredGateway> = Vec::new();
        for protocol in PROTOCOLS.0 {
            let gateway = configure(protocol, &node)?;
            let is_needed = gateways.iter().any(|earlier| is_needed_by(protocol, earlier.protocol));
            if is_needed || !gateway.addresses.is_empty() {
                gateways.push(gateway);
            }
        }
        Ok(Self { node, gateways })
    }

    /// The keys of all gateways, with the types of their values.
    #[must_use]
    pub fn gateway_keys() -> Vec<(String, ValueKind)> {
        let mut keys = Vec::new();
        for protocol in PROTOCOLS.0 {
            for (field, default) in protocol.defaults() {
                let kind = match default {
                    Value::Integer(_) => ValueKind::Number,
                    Value::Boolean(_) => ValueKind::Boolean,
                    _ => ValueKind::Text,
                };
                keys.push((format!("gateway.{}.{field}", protocol.name), kind));
            }
        }
        keys
    }

    /// The key and the address of each enabled gateway listener.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = self.gateways.iter().flat_map(|gateway| &gateway.addresses);
        all.map(|(listener, address)| (listener.key, address.as_str()))
    }
}

/// Reads all keys from a file and the environment. Validates the node's keys, but not those of gateways.
pub(crate) fn read_keys(
    text: &str,
    mut environment: Vec<(String, String)>,
) -> Result<NodeConfig, ConfigError> {
    let keys: Vec<Key<'_>> = all_keys().collect();
    let FileValues(values) =
        document::read(text).map_err(|message| ConfigError { rule: "file.shape", message })?;
    numbers::convert_variables(&mut environment, &keys)?;
    config::load_values(values, environment, &keys)
}

/// The number of listeners of all gateways, enabled or not.
pub(crate) fn listener_count() -> u64 {
    PROTOCOLS.0.iter().map(|protocol| protocol.listeners.len() as u64).sum()
}

/// The part of the node's configuration that gateways see.
pub(crate) fn node_settings(config: &NodeConfig) -> NodeSettings {
    let client_address = config.client_address();
    let mut settings = NodeSettings::default();
    settings.id = config.node.id;
    settings.client_host = split_address(&client_address).map_or("", |(host, _)| host).to_owned();
    settings.request_bytes_max = config.limits.request_bytes as usize;
    settings.is_access_enabled = config.access.enabled;
    settings.has_access_keys = !config.access.key_secret.as_os_str().is_empty();
    settings
}

fn configure(protocol: &'static Protocol, node: &NodeConfig) -> Result<ConfiguredGateway, ConfigError> {
    let section = node.gateway.get(protocol.name).and_then(Value::as_table).cloned().unwrap_or_default();
    let mut addresses = Vec::new();
    for listener in protocol.listeners {
        let address = section.get(listener.field()).and_then(Value::as_str).unwrap_or_default();
        if !address.is_empty() {
            node.check_listener(listener.key, address)?;
            addresses.push((listener, address.to_owned()));
        }
    }
    let start = protocol
        .configure(section, &node_settings(node))
        .map_err(|error| ConfigError { rule: error.rule, message: error.message })?;
    Ok(ConfiguredGateway { protocol, addresses, start })
}

/// The keys of the node and of its gateways.
fn all_keys() -> impl Iterator<Item = Key<'static>> {
    static OF_GATEWAYS: LazyLock<Vec<(String, ValueKind)>> = LazyLock::new(Config::gateway_keys);
    config::KEYS.iter().copied().chain(OF_GATEWAYS.iter().map(|(name, kind)| Key { name, kind: *kind }))
}
