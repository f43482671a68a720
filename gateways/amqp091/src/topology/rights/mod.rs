//! Authorization of a session's caller (docs/adr/0056).
//!
//! A RabbitMQ permission allows what it allows in RabbitMQ, unless an access rule denies it. Access rules can
//! allow more, and they name exchanges in the same way as queues. For a caller with a password imported from
//! RabbitMQ, the rules only allow observing and administering. Each `operation` is the name for the audit
//! log.

mod current;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use phalanx_client::{AccessAction, Client};
use phalanx_gateway::{Caller, Resource};

use super::Session;
use super::errors::{ObjectName, Result, access_refused};
use super::host::VirtualHost;
use crate::error::{ReplyCode, ReplyError};
use crate::users::{PERMISSIONS, Permission};
pub(super) use current::{CompiledPermissions, CurrentPermission};

/// What has allowed something. Rules ask for more than RabbitMQ in some operations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grant {
    Permission,
    Rules,
}

impl Session {
    /// Checks that the caller may have a connection to the virtual host. No tag allows that.
    pub(crate) fn check_connect(&self) -> Result<()> {
        if self.may_connect() {
            return Ok(());
        }
        self.record_refusal(AccessAction::Observe, self.whole_host(), "amqp/connection.open");
        Err(host_refused(self.vhost(), &self.caller))
    }

    /// Resolves when the caller has no right left in the virtual host, or may no longer read one of the
    /// `consumed` queues. Without a permission, the cluster ends such a consumer, unless its roles changed.
    pub(crate) async fn locked_out(&self, consumed: impl Fn() -> Vec<String>) {
        let may_consume =
            || consumed().iter().all(|queue| self.check_read(queue, "amqp/basic.consume").is_ok());
        let is_checked_by_cluster = || {
            !self.permission.has_existed
                && !self.caller.have_roles_changed()
                && !self.reads_streams.load(Ordering::Relaxed)
        };
        self.host
            .callers
            .wait_for_denial_of(&self.caller, || {
                self.may_connect() && (is_checked_by_cluster() || may_consume())
            })
            .await;
    }

    /// Checks that the caller may receive from a queue.
    pub(crate) fn check_read(&self, queue: &str, operation: &'static str) -> Result<()> {
        self.authorize(AccessAction::Receive, self.host.queue(queue), operation).map(drop)
    }

    /// Checks a step of a commit in the gateway's name, as the cluster would for [`Self::client`].
    pub(crate) fn check_commit_step(&self, action: AccessAction, queue: &str) -> Result<()> {
        let grant = if self.permission.has_existed { Grant::Permission } else { Grant::Rules };
        self.authorize_by(grant, action, self.host.queue(queue), "amqp/tx.commit")
    }

    /// Checks that the caller may send direct replies.
    pub(crate) fn check_reply(&self) -> Result<()> {
        let grant = self.authorize_exchange("", "amqp/basic.publish")?;
        self.authorize_target(grant, "amq.rabbitmq.reply-to", "amqp/basic.publish")
    }

    /// A client that may change the native settings of a queue. Only rules allow that: such a setting can
    /// send messages where no permission lets the caller send them.
    pub(crate) fn client_for_settings(&self, queue: &str) -> Result<Client> {
        if !self.host.callers.allows(&self.caller, AccessAction::Manage, self.resource(queue), None) {
            return Err(self.refusal(AccessAction::Manage, self.host.queue(queue)));
        }
        Ok(self.host.callers.client_of(&self.caller).in_namespace(self.host.client.namespace()))
    }

    /// Checks the permission to publish. Rules do not know the default exchange, and decide by the targets.
    pub(super) fn authorize_exchange(&self, name: &str, operation: &'static str) -> Result<Grant> {
        let object = self.host.exchange(name_in_permissions(name));
        match self.grant_for(AccessAction::Send, object.name) {
            Grant::Rules if name.is_empty() && !self.is_imported => Ok(Grant::Rules),
            Grant::Rules if self.is_imported => self.authorize(AccessAction::Send, object, operation),
            grant => self.authorize_by(grant, AccessAction::Send, object, operation).map(|()| grant),
        }
    }

    /// Checks a queue that a message reaches through an exchange, for which the caller has `grant`.
    pub(super) fn authorize_target(&self, grant: Grant, queue: &str, operation: &'static str) -> Result<()> {
        self.authorize_by(grant, AccessAction::Send, self.host.queue(queue), operation)
    }

    /// A new binding needs no allowance of `subscribe` on its source, but a denial stops it.
    pub(super) fn check_subscribe(&self, exchange: &str, operation: &'static str) -> Result<()> {
        if !self.host.callers.denies(&self.caller, AccessAction::Subscribe, self.resource(exchange)) {
            return Ok(());
        }
        self.record_refusal(AccessAction::Subscribe, self.resource(exchange), operation);
        Err(self.refusal(AccessAction::Subscribe, self.host.exchange(exchange)))
    }

    /// Checks that the caller may purge a queue. In RabbitMQ that needs the `read` permission.
    pub(super) fn authorize_purge(&self, queue: &str, operation: &'static str) -> Result<()> {
        let mut grant = Grant::Rules;
        if self.is_imported || self.is_permitted(AccessAction::Receive, queue) {
            grant = self.authorize(AccessAction::Receive, self.host.queue(queue), operation)?;
        }
        self.authorize_by(grant, AccessAction::Manage, self.host.queue(queue), operation)
    }

    /// Checks a permission on one object.
    pub(super) fn authorize(
        &self,
        action: AccessAction,
        object: ObjectName<'_>,
        operation: &'static str,
    ) -> Result<Grant> {
        let grant = self.grant_for(action, object.name);
        if grant == Grant::Rules && self.is_imported && action != AccessAction::Observe {
            self.record_refusal(action, self.resource(object.name), operation);
            return Err(self.refusal(action, object));
        }
        self.authorize_by(grant, action, object, operation).map(|()| grant)
    }

    /// Asks the rules: whether they allow it, or under a permission only whether they deny it.
    pub(super) fn authorize_by(
        &self,
        grant: Grant,
        action: AccessAction,
        object: ObjectName<'_>,
        operation: &'static str,
    ) -> Result<()> {
        if self.host.callers.allows_literally(
            self.caller_for(grant),
            action,
            self.resource(object.name),
            Some(operation),
        ) {
            return Ok(());
        }
        Err(self.refusal(action, object))
    }

    /// Checks the permission to configure an object. The audit log merges the lines of temporary ones.
    pub(super) fn authorize_configure(
        &self,
        object: ObjectName<'_>,
        operation: &'static str,
        is_temporary: bool,
    ) -> Result<()> {
        let grant = self.grant_for(AccessAction::Manage, object.name);
        if grant == Grant::Rules && self.is_imported {
            return self.authorize(AccessAction::Manage, object, operation).map(drop);
        }
        self.authorize_configure_by(grant, object, operation, is_temporary)
    }

    /// Like [`Self::authorize_configure`], with the grant of an earlier check.
    pub(super) fn authorize_configure_by(
        &self,
        grant: Grant,
        object: ObjectName<'_>,
        operation: &'static str,
        is_temporary: bool,
    ) -> Result<()> {
        let callers = &self.host.callers;
        let caller = self.caller_for(grant);
        let resource = self.resource(object.name);
        if is_temporary
            && self.is_audited()
            && callers.allows_literally(caller, AccessAction::Manage, resource, None)
        {
            callers.directory().record_temporary(caller, AccessAction::Manage, resource, operation);
            return Ok(());
        }
        self.authorize_by(grant, AccessAction::Manage, object, operation)
    }

    /// Whether operations get lines in the audit log. Without a name they do not.
    pub(super) fn is_audited(&self) -> bool {
        self.caller.name.is_some()
    }

    /// Checks a permission on everything in the virtual host, which a policy needs. With a password from
    /// RabbitMQ that takes any permission, and a tag that the management API has checked.
    pub(super) fn authorize_all(&self, action: AccessAction, operation: &'static str) -> Result<()> {
        let is_permitted = self.is_imported && self.current_permission().is_some();
        let caller = if is_permitted { &self.vouched } else { &self.caller };
        if self.host.callers.allows(caller, action, self.whole_host(), Some(operation)) {
            return Ok(());
        }
        Err(self.refusal(action, format!("all of vhost '{}'", self.vhost())))
    }

    /// Whether lists show the caller a queue or an exchange.
    pub(crate) fn may_see(&self, name: &str) -> bool {
        self.may(AccessAction::Observe, name)
    }

    /// Whether to offer the caller something. Doing it has its own check.
    pub(crate) fn may(&self, action: AccessAction, name: &str) -> bool {
        let caller = self.caller_for(self.grant_for(action, name));
        self.host.callers.allows_literally(caller, action, self.resource(name), None)
    }

    /// Whether the caller needs no `configure` to declare what exists.
    pub(super) fn may_redeclare(&self, name: &str) -> bool {
        !self.is_imported
            && self.host.callers.allows_literally(
                &self.caller,
                AccessAction::Observe,
                self.resource(name),
                None,
            )
    }

    fn caller_for(&self, grant: Grant) -> &Caller {
        match grant {
            Grant::Permission => &self.vouched,
            Grant::Rules => &self.caller,
        }
    }

    fn may_connect(&self) -> bool {
        if self.is_imported {
            return self.current_permission().is_some();
        }
        self.host.callers.allows(&self.caller, AccessAction::Observe, self.whole_host(), None)
    }

    fn grant_for(&self, action: AccessAction, name: &str) -> Grant {
        if self.is_permitted(action, name) { Grant::Permission } else { Grant::Rules }
    }

    fn is_permitted(&self, action: AccessAction, name: &str) -> bool {
        self.current_permission().is_some_and(|permission| permission.allows(action, name))
    }

    fn current_permission(&self) -> Option<Arc<Permission>> {
        self.permission.get(&self.host, &self.caller)
    }

    fn resource<'a>(&'a self, name: &'a str) -> Resource<'a> {
        Resource::Name { namespace: self.host.client.namespace(), name }
    }

    fn whole_host(&self) -> Resource<'_> {
        Resource::Namespace(self.host.client.namespace())
    }

    fn record_refusal(&self, action: AccessAction, resource: Resource<'_>, operation: &'static str) {
        self.host.callers.directory().record_refusal(&self.caller, action, resource, operation);
    }

    fn refusal(&self, action: AccessAction, object: impl std::fmt::Display) -> ReplyError {
        let permission =
            PERMISSIONS.iter().find(|(_, other)| *other == action).map_or("read", |(name, _)| name);
        access_refused(format!("{permission} access to {object} refused for user '{}'", self.caller.user))
    }
}

/// The caller `name` as a publisher to an exchange, by the permissions that it has now.
pub(super) fn publisher_to(host: &VirtualHost, name: &str, exchange: &str) -> Caller {
    let caller = Caller::proven(name, None);
    let may_write =
        |permission: Arc<Permission>| permission.allows(AccessAction::Send, name_in_permissions(exchange));
    if current::read(host, &caller).is_some_and(may_write) { caller.vouched() } else { caller }
}

fn name_in_permissions(exchange: &str) -> &str {
    if exchange.is_empty() { "amq.default" } else { exchange }
}

pub(super) fn host_refused(host: &str, caller: &Caller) -> ReplyError {
    ReplyError::new(
        ReplyCode::NotAllowed,
        format!("access to vhost '{host}' refused for user '{}'", caller.user),
    )
}
