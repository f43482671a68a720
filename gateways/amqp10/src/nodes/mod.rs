//! Resolves the source or target of a link to a node, and checks that the caller may use it.

mod ibm;
mod pin;
mod resolve;
mod service_bus;
mod source;
mod target;
mod temporary;

use std::sync::OnceLock;

use bytes::Bytes;
use phalanx_client::{AccessAction, Client, QueueSettings};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names;
use phalanx_gateway_amqp10_kit::subscriber::deciding_action;

use crate::{Error, Scope};
pub(crate) use source::{Source, source};
pub(crate) use target::{Target, relay_target, target};

/// What the audit log calls a refusal.
const OPERATION: &str = "amqp10/attach";

/// What the nodes of one connection share.
pub(crate) struct ConnectionNodes {
    /// Unique in the cluster.
    pub(crate) id: String,
    /// The connection's mark for `noLocal`: see [`crate::subscriptions::publisher_mark`].
    pub(crate) publisher_mark: OnceLock<Bytes>,
    owner: tokio::sync::Mutex<Option<temporary::Owner>>,
}

impl Default for ConnectionNodes {
    fn default() -> Self {
        Self { id: random_id(), publisher_mark: OnceLock::new(), owner: tokio::sync::Mutex::default() }
    }
}

pub(crate) fn random_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// Chooses a client as [`names::client_for`] does. Use it only for names that come from a source or a target.
pub(crate) fn client_for<'a>(
    scope: &Scope,
    uses: impl IntoIterator<Item = (AccessAction, &'a str)>,
) -> Client {
    if scope.caller.name.is_none() {
        return scope.client.clone();
    }
    names::client_for(&scope.state.callers, &scope.caller, &scope.namespace, uses)
}

/// Here and in the checks below, `Subscribe` stands for the permission of a link whose source is a topic.
pub(crate) fn allows(scope: &phalanx_gateway::Scope, action: AccessAction, name: &str) -> bool {
    // One right may replace the other between the two questions, and a wrong refusal would drop a message.
    (0..2).any(|_| scope.allows(action_of_link(scope, action, name), name))
}

fn action_of_link(scope: &phalanx_gateway::Scope, action: AccessAction, name: &str) -> AccessAction {
    if action == AccessAction::Subscribe { deciding_action(scope, name) } else { action }
}

/// Checks a permission. Only a denial is recorded in the audit log.
pub(crate) fn require(scope: &Scope, action: AccessAction, name: &str) -> Result<(), Error> {
    let action = action_of_link(scope, action, name);
    if scope.allows(action, name) { Ok(()) } else { Ok(scope.require(action, name, OPERATION)?) }
}

/// Checks a permission like [`require`], and ends the link when the permission is lost. The cluster does that
/// only for its own checks.
pub(crate) fn require_while_attached(
    scope: &Scope,
    link: &Link,
    action: AccessAction,
    name: &str,
) -> Result<(), Error> {
    require(scope, action, name)?;
    end_on_withdrawal(scope, link, action, name, true);
    Ok(())
}

/// Ends the link when the caller loses a permission. Unless it `is_granted`, the caller has to gain it first.
pub(crate) fn end_on_withdrawal(
    scope: &Scope,
    link: &Link,
    action: AccessAction,
    name: &str,
    is_granted: bool,
) {
    if scope.caller.name.is_some() {
        let scope = scope.clone();
        let link = link.handle();
        let name = name.to_owned();
        tokio::spawn(async move {
            let withdrawn = async {
                if !is_granted {
                    scope
                        .state
                        .callers
                        .wait_for_denial_of(&scope.caller, || !allows(&scope, action, &name))
                        .await;
                }
                scope.state.callers.wait_for_denial_of(&scope.caller, || allows(&scope, action, &name)).await;
            };
            tokio::select! {
                () = link.ended() => {}
                () = withdrawn => {
                    link.end(Error::unauthorized(format!("The right {action:?} on '{name}' was withdrawn.")));
                }
            }
        });
    }
}

fn queue_settings() -> QueueSettings {
    QueueSettings { body_bytes_max: Some(names::BODY_BYTES_MAX), ..QueueSettings::default() }
}
