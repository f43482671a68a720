//! The `[gateway.amqp10]` configuration section.

use phalanx_gateway::config::{ConfigError, require_namespace, require_within};
use phalanx_gateway_amqp10_kit::hosts;
use phalanx_gateway_amqp10_kit::transactions::CONNECTION_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::NodeKind;

/// The highest `transaction_bytes`. A commit has two minutes to stage its messages.
const TRANSACTION_BYTES_MAX: i128 = 1024 * 1024 * 1024;

/// Whose rules hold for a queue that a link creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum NewQueues {
    /// Those that a record of the namespace names, and without one those of Artemis.
    Namespace,
    /// Those of ActiveMQ Artemis.
    Artemis,
    /// Those of RabbitMQ, whose gateway declares the queue.
    RabbitMq,
}

/// Settings of the gateway.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// The namespace of clients that name none.
    pub namespace: String,
    /// Host names, or names of queue managers in their place, that stand for namespaces: `QM2=shop,...`.
    pub hosts: String,
    /// Whether clients that do not log in act as `user:ANONYMOUS`. Applies only with access rules.
    pub allow_anonymous: bool,
    /// Whether a connection ends an earlier one with its client id, without having asked for that.
    pub takeover: bool,
    /// What an address names if its client does not say.
    pub default_node: NodeKind,
    /// Whether a link creates its missing queue, if the caller may manage that.
    pub auto_create: bool,
    /// Whose rules hold for such a queue.
    pub new_queues: NewQueues,
    /// Whether new queues and subscriptions send their dead letters to `DLQ` and `ExpiryQueue`.
    pub default_targets: bool,
    /// What clients are told. A silent one is closed after twice as long.
    pub idle_timeout_ms: u32,
    /// What the open transactions of one connection may hold, with 1 KiB added for each step.
    pub transaction_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            namespace: "default".to_owned(),
            hosts: String::new(),
            allow_anonymous: false,
            takeover: false,
            default_node: NodeKind::Queue,
            auto_create: true,
            new_queues: NewQueues::Namespace,
            default_targets: true,
            idle_timeout_ms: 60_000,
            transaction_bytes: CONNECTION_BYTES_MAX,
        }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        require_namespace("gateway.amqp10.namespace", &self.namespace)?;
        hosts::check("gateway.amqp10.hosts", &self.hosts)?;
        require_within("gateway.amqp10.idle_timeout_ms", self.idle_timeout_ms.into(), 1_000..=86_400_000)?;
        let allowed = CONNECTION_BYTES_MAX as i128..=TRANSACTION_BYTES_MAX;
        require_within("gateway.amqp10.transaction_bytes", self.transaction_bytes as i128, allowed)?;
        Ok(())
    }
}
