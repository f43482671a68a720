//! The emulator's `Config.json` for `phalanx dev`, which loads it before any gateway serves.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_client::{Client, Id};
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Caller, Callers, Features, GatewayContext, OpenDirectory};
use tokio_util::sync::CancellationToken;

use crate::{Scope, Settings, State, emulator};

/// The entities that a `Config.json` of Microsoft's emulator declares.
pub struct EmulatorConfig {
    config: emulator::Config,
    settings: Settings,
}

impl EmulatorConfig {
    /// Reads the file for a gateway with these keys, such as `gateway.servicebus.namespace`.
    ///
    /// # Errors
    /// What is wrong with the file or the keys.
    pub fn parse(document: &[u8], keys: &[(String, String)]) -> Result<Self, String> {
        let section = keys
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("gateway.servicebus.")?, value.as_str())))
            .collect();
        Ok(Self {
            config: emulator::parse(document).map_err(|error| error.to_string())?,
            settings: serde_json::from_value(section)
                .map_err(|error| format!("gateway.servicebus: {error}"))?,
        })
    }

    /// Creates them in a cluster without access rules.
    ///
    /// # Errors
    /// Why one of them was not created.
    pub fn load(self, client: Client) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let features = Features::read(&client).await.map_err(|error| error.to_string())?;
            let context = GatewayContext {
                listeners: Vec::new(),
                callers: Callers::new(client, OpenDirectory, features),
                metrics: Metrics::default(),
                shutdown: CancellationToken::new(),
                node: NodeSettings::default(),
                // Only the ids of messages depend on it.
                cluster_id: Id::from_u128(0),
                interfaces: Default::default(),
                objects: Default::default(),
            };
            let state = Arc::new(State::new(self.settings, &context));
            let scope = Scope::new(&state, &state.settings.namespace, Caller::default());
            emulator::load(&scope, &self.config).await.map_err(|error| error.to_string())
        })
    }
}
