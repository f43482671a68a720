//! A caller in a virtual host.
//!
//! Invariant: before the gateway does something for a caller in its own name, the session has checked that
//! the access rules allow it to the caller. Rules name exchanges as they name queues.

use std::ops::Deref;
use std::sync::Arc;

use phalanx_client::{AccessAction, Client};
use phalanx_gateway::{Caller, Resource};

use super::RefusedMessages;
use super::errors::{ObjectName, Result, access_refused};
use super::host::VirtualHost;
use super::policies::Policies;
use super::queues::{ExclusiveOwner, Queues};
use super::records::HostSettings;
use super::routing::{Bindings, Exchanges};

/// What one connection, or one request to the management API, may do. Clones are the same session.
#[derive(Clone)]
pub(crate) struct Session(Arc<SessionState>);

pub(crate) struct SessionState {
    pub(super) host: Arc<VirtualHost>,
    pub(super) caller: Caller,
    pub(crate) settings: HostSettings,
    pub(super) owner: ExclusiveOwner,
    /// The caller has logged in with a password from RabbitMQ.
    is_imported: bool,
    client: Client,
}

impl Deref for Session {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        &self.0
    }
}

impl Session {
    pub(super) fn new(
        host: Arc<VirtualHost>,
        caller: Caller,
        is_imported: bool,
        settings: HostSettings,
    ) -> Self {
        let client = host.callers.client_of(&caller).in_namespace(host.client.namespace());
        let owner = ExclusiveOwner::new(Arc::clone(&host.owners));
        Self(Arc::new(SessionState { host, caller, settings, owner, is_imported, client }))
    }

    pub(crate) fn queues(&self) -> Queues<'_> {
        Queues::new(self)
    }

    pub(crate) fn exchanges(&self) -> Exchanges<'_> {
        Exchanges::new(self)
    }

    pub(crate) fn bindings(&self) -> Bindings<'_> {
        Bindings::new(self)
    }

    pub(crate) fn policies(&self) -> Policies<'_> {
        Policies::new(self)
    }

    pub(crate) fn refused_messages(&self) -> RefusedMessages {
        RefusedMessages(Arc::clone(&self.host))
    }

    /// Acts in the caller's name.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Acts in the gateway's name.
    pub(crate) fn own_client(&self) -> &Client {
        &self.host.client
    }

    pub(crate) fn vhost(&self) -> &str {
        &self.host.name
    }

    /// Deletes the session's exclusive queues.
    pub(crate) async fn close(&self) {
        self.owner.delete_queues().await;
    }

    /// Resolves when the virtual host or the session's exclusive queues are gone: the connection must end.
    pub(crate) async fn lost(&self) {
        self.owner.lost.cancelled().await;
    }

    /// Resolves when the caller has no right left in the virtual host.
    pub(crate) async fn locked_out(&self) {
        let callers = &self.host.callers;
        let host = Resource::Namespace(self.client.namespace());
        callers.wait_for_denial(|| callers.allows(&self.caller, AccessAction::Observe, host, None)).await;
    }

    /// Checks that the caller may send direct replies.
    pub(crate) fn check_reply(&self) -> Result<()> {
        self.authorize_default_exchange("amqp/basic.publish")?;
        self.authorize(AccessAction::Send, self.host.queue("amq.rabbitmq.reply-to"), "amqp/basic.publish")
    }

    /// In RabbitMQ, `write` on a queue only allows to bind it. Publishing needs `write` on the exchange.
    pub(super) fn authorize_default_exchange(&self, operation: &'static str) -> Result<()> {
        if !self.is_imported {
            return Ok(());
        }
        self.authorize(AccessAction::Send, self.host.exchange("amq.default"), operation)
    }

    /// RabbitMQ lets only those purge a queue who may read it.
    pub(super) fn authorize_purge(&self, queue: &str, operation: &'static str) -> Result<()> {
        if !self.is_imported {
            return Ok(());
        }
        self.authorize(AccessAction::Receive, self.host.queue(queue), operation)
    }

    /// Checks a right. `operation` is for the audit log.
    pub(super) fn authorize(
        &self,
        action: AccessAction,
        object: ObjectName<'_>,
        operation: &'static str,
    ) -> Result<()> {
        let resource = Resource::Name { namespace: self.client.namespace(), name: object.name };
        if self.host.callers.allows(&self.caller, action, resource, Some(operation)) {
            return Ok(());
        }
        let permission = permission_name(action);
        let user = &self.caller.user;
        Err(access_refused(format!("{permission} access to {object} refused for user '{user}'")))
    }

    /// Checks a right on everything in the virtual host.
    pub(super) fn authorize_all(&self, action: AccessAction, operation: &'static str) -> Result<()> {
        let resource = Resource::Namespace(self.client.namespace());
        if self.host.callers.allows(&self.caller, action, resource, Some(operation)) {
            return Ok(());
        }
        let permission = permission_name(action);
        let host = self.vhost();
        let user = &self.caller.user;
        Err(access_refused(format!("{permission} access to all of vhost '{host}' refused for user '{user}'")))
    }

    /// Whether lists show the caller a queue or an exchange.
    pub(super) fn may_see(&self, name: &str) -> bool {
        let resource = Resource::Name { namespace: self.client.namespace(), name };
        self.host.callers.allows(&self.caller, AccessAction::Observe, resource, None)
    }
}

/// RabbitMQ's word for a right.
fn permission_name(action: AccessAction) -> &'static str {
    match action {
        AccessAction::Manage => "configure",
        AccessAction::Send => "write",
        _ => "read",
    }
}
