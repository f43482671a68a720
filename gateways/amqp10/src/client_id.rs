//! Allows one connection for each client id in the whole cluster (OASIS, "Enforcing Connection Uniqueness").
//!
//! A client id is an ordering group of one queue, and its connection holds that group. A message in the group
//! asks the holder to disconnect. The hold of a crashed node expires.

use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Error as AmqpError, Value, condition};
use phalanx_client::{Client, Error, HoldOptions, Id, Message, QueueSettings, ReceiveOptions};
use phalanx_gateway::Backoff;
use phalanx_gateway::metrics::IntCounter;
use phalanx_gateway_amqp10_kit::port::forced;
use ring::digest::{Context, SHA256};
use tokio::time::{Instant, sleep, timeout};

use crate::Scope;

pub(crate) const SOLE_CONNECTION: &str = "sole-connection-for-container";
pub(crate) const DETECTION_POLICY: &str = "sole-connection-detection-policy";
/// Weak detection: only connections that ask for uniqueness are compared.
pub(crate) const WEAK_DETECTION: u32 = 1;
const ENFORCEMENT_POLICY: &str = "sole-connection-enforcement-policy";
const CLOSE_EXISTING: u32 = 1;

const QUEUE: &str = "~gateway.amqp10.client-ids";
/// Shorter than the 15 s for which Qpid JMS waits for an open.
const LEASE: Duration = Duration::from_secs(12);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(4);
/// A client that has just lost its socket may be faster than the end of its old connection.
const REFUSAL_WAIT: Duration = Duration::from_secs(1);
const TAKEOVER_WAIT: Duration = LEASE.saturating_add(RENEWAL_INTERVAL);
const RELEASE_WAIT: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const REQUESTS_PER_READ: u32 = 1024;

pub(crate) struct ClientIdLock {
    client: Client,
    group: Bytes,
    holder: Id,
    takes_over: bool,
    /// Whether the client has asked to be the sole one, and so knows the errors of that specification.
    is_requested: bool,
    takeovers: IntCounter,
}

impl ClientIdLock {
    /// `None`: the connection may share its id. Proton and rhea give all connections of a program the same.
    pub(crate) fn of(scope: &Scope) -> Option<Self> {
        // Spring's starter for Service Bus gives one id to all listeners, in all instances of a program.
        if scope.connection.service_bus.is_some() {
            return None;
        }
        let open = &scope.connection.open;
        let client_id = scope.client_id();
        let is_requested = open.desired_capabilities.iter().any(|name| name.as_str() == SOLE_CONNECTION);
        if !(is_requested || scope.state.settings.takeover) || client_id.is_empty() || is_generated(client_id)
        {
            return None;
        }
        let policy = open.properties.get(ENFORCEMENT_POLICY).and_then(Value::as_u32);
        let user = scope.caller.identity().unwrap_or(&scope.caller.user);
        Some(Self {
            client: scope.state.callers.own(),
            group: group_of(&scope.namespace, user, client_id),
            holder: scope.client.random_id(),
            takes_over: !is_requested || policy == Some(CLOSE_EXISTING),
            is_requested,
            takeovers: scope.state.metrics.takeovers.clone(),
        })
    }

    pub(crate) async fn acquire(&mut self) -> Result<(), AmqpError> {
        let failed = |error: Error| forced(format!("The client id cannot be registered: {error}"));
        let deadline = Instant::now() + if self.takes_over { TAKEOVER_WAIT } else { REFUSAL_WAIT };
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        while !self.try_hold().await.map_err(failed)? {
            if Instant::now() >= deadline {
                let mut error = AmqpError::new(condition::INVALID_FIELD, "The client id is in use.");
                error.info.push(Value::symbol("invalid-field"), Value::symbol("container-id"));
                return Err(error);
            }
            // Each time, because the holder may have changed.
            if self.takes_over {
                let request = Message::new("").group(self.group.clone()).ttl(LEASE);
                self.client.send(QUEUE, [request]).await.map_err(failed)?;
            }
            backoff.wait().await;
        }
        // These were meant for earlier holders.
        while self.is_asked_to_leave(Duration::ZERO).await.map_err(failed)? {}
        Ok(())
    }

    /// Resolves when another connection wants or has the id. An outage alone ends no connection.
    pub(crate) async fn keep(&mut self) -> AmqpError {
        loop {
            match self.renew().await {
                Ok(true) => {}
                Ok(false) => break,
                Err(_) => sleep(PAUSE_MAX).await,
            }
        }
        self.takeovers.inc();
        let condition = if self.is_requested { condition::RESOURCE_LOCKED } else { condition::STOLEN };
        let mut error = AmqpError::new(condition, "Another connection has taken over the client id.");
        error.info.push(Value::symbol("sole-connection-enforcement"), true);
        error
    }

    pub(crate) async fn release(self) {
        // A slow release goes on while the connection closes. If it fails, the hold runs out.
        let release = tokio::spawn(async move { self.client.release_hold(QUEUE, self.holder).await });
        let _ = timeout(RELEASE_WAIT, release).await;
    }

    /// Returns whether the connection may stay.
    async fn renew(&mut self) -> Result<bool, Error> {
        // An error here must not keep the hold from being renewed.
        let asked = self.is_asked_to_leave(RENEWAL_INTERVAL).await;
        if matches!(asked, Ok(true)) {
            return Ok(false);
        }
        match self.client.renew_hold(QUEUE, self.holder).await {
            Err(error) if error.is_hold_lost() || error.is_queue_missing() => self.try_hold().await,
            renewed => renewed.and(asked).map(|_| true),
        }
    }

    async fn try_hold(&mut self) -> Result<bool, Error> {
        let mut options = HoldOptions::default();
        options.group = Some(self.group.clone());
        options.lease = Some(LEASE);
        self.holder = self.client.random_id();
        let mut held = self.client.hold_group(QUEUE, self.holder, options.clone()).await;
        if held.as_ref().is_err_and(Error::is_queue_missing) {
            match self.client.admin().create_queue(QUEUE, QueueSettings::default()).await {
                Ok(_) | Err(Error::AlreadyExists { .. }) => {}
                Err(error) => return Err(error),
            }
            held = self.client.hold_group(QUEUE, self.holder, options).await;
        }
        match held {
            Err(error) if error.is_group_held() => Ok(false),
            held => Ok(held?.is_some()),
        }
    }

    async fn is_asked_to_leave(&self, wait: Duration) -> Result<bool, Error> {
        let mut options = ReceiveOptions::default();
        options.held_group = true;
        options.auto_ack = true;
        options.messages = REQUESTS_PER_READ;
        options.wait = wait;
        Ok(!self.client.receive_as(QUEUE, self.holder, options).await?.is_empty())
    }
}

/// Qpid JMS makes `ID:<UUID>:<number>` for a program that sets none. Only that connection itself can come
/// with it again, after a failover, and should not have to wait.
fn is_generated(client_id: &str) -> bool {
    client_id.strip_prefix("ID:").and_then(|rest| rest.split_once(':')).is_some_and(|(uuid, number)| {
        uuid.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && number.parse::<u64>().is_ok()
    })
}

/// Returns the group key of a client id. It includes the user, so that nobody can close or lock out another
/// user's connection.
fn group_of(namespace: &str, user: &str, client_id: &str) -> Bytes {
    let mut hash = Context::new(&SHA256);
    for part in [namespace, user, client_id] {
        hash.update(&(part.len() as u32).to_be_bytes());
        hash.update(part.as_bytes());
    }
    Bytes::copy_from_slice(hash.finish().as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_all_versions_agree_on_the_group_of_a_client_id() {
        let group = format!("{:x}", group_of("default", "user:ann", "billing"));
        assert_eq!(QUEUE, "~gateway.amqp10.client-ids");
        assert_eq!(group, "4397ed3954c1d000ce1e21504831979db2ee7ee858795b69c834c681e83d800b");
    }
}
