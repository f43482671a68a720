//! A caller in a virtual host.
//!
//! Invariant: before the gateway acts for a caller, the session has checked the caller's permissions (see
//! `rights`).

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use phalanx_client::Client;
use phalanx_gateway::publish::{Sender, UnroutedBooks};
use phalanx_gateway::relay::FailureReasons;
use phalanx_gateway::{Caller, Features};

use super::RefusedMessages;
use super::errors::Result;
use super::host::VirtualHost;
use super::policies::Policies;
use super::queues::{ExclusiveOwner, Queues, is_client_queue, list_streams};
use super::records::{Entry, HostSettings};
use super::rights::CurrentPermission;
use super::routing::{Bindings, Exchanges};
use crate::statistics::HostTallies;

/// What one connection, or one request to the management API, may do. Clones are the same session.
#[derive(Clone)]
pub(crate) struct Session(Arc<SessionState>);

pub(crate) struct SessionState {
    pub(super) host: Arc<VirtualHost>,
    pub(crate) caller: Caller,
    pub(crate) settings: HostSettings,
    pub(super) owner: ExclusiveOwner,
    /// The caller has logged in with a password from RabbitMQ.
    pub(super) is_imported: bool,
    /// The caller, for what its permission allows.
    pub(super) vouched: Caller,
    pub(super) permission: CurrentPermission,
    /// Streams are read in the gateway's name, so the cluster cannot end such a consumer for lack of a right.
    pub(super) reads_streams: AtomicBool,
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
        let vouched = caller.vouched();
        let permission = CurrentPermission::new(&host, &caller);
        let acting = if permission.has_existed { &vouched } else { &caller };
        let client = host.callers.client_of(acting).in_namespace(host.client.namespace());
        let owner = ExclusiveOwner::new(Arc::clone(&host.owners));
        Self(Arc::new(SessionState {
            host,
            caller,
            settings,
            owner,
            is_imported,
            vouched,
            permission,
            reads_streams: AtomicBool::new(false),
            client,
        }))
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

    /// Why dead letters and delayed messages are not forwarded, by `queue/NAME` and `exchange/NAME`.
    pub(crate) async fn relay_failures(&self) -> Result<FailureReasons> {
        Ok(self.host.failures.read().await?)
    }

    /// Publishes in the caller's name.
    pub(crate) fn sender(&self) -> Arc<Sender> {
        self.new_sender().into()
    }

    /// A sender for the general rules of AMQP 1.0, by which a duplicate is neither refused nor a dead letter.
    pub(crate) fn general_sender(&self) -> Arc<Sender> {
        self.new_sender().accepting_duplicates().into()
    }

    fn new_sender(&self) -> Sender {
        let name = self.acting_caller().sender_name();
        Sender::new(&self.client, name.as_deref()).on_overflow(self.refused_messages())
    }

    /// Takes over the roles of the caller's new token. A new password changes nothing here.
    pub(crate) fn renew(&self, newer: &Caller) {
        self.caller.renew(newer);
    }

    pub(crate) fn unrouted(&self) -> &Arc<UnroutedBooks> {
        &self.host.unrouted
    }

    pub(crate) fn tallies(&self) -> &HostTallies {
        &self.host.tallies
    }

    pub(crate) fn refused_messages(&self) -> RefusedMessages {
        RefusedMessages(Arc::clone(&self.host))
    }

    /// Acts in the caller's name. If that has a permission, the cluster relies on the session's checks.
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

    /// Whether the virtual host has nothing of anybody, including what the caller may not see.
    pub(crate) async fn is_host_empty(&self) -> Result<bool> {
        let queues = self.host.client.admin().list_queues().await?;
        let streams = list_streams(&self.host.client, self.features()).await?;
        self.host.records.sync().await?;
        let table = self.host.records.read();
        Ok(streams.is_empty()
            && !queues.iter().any(|queue| is_client_queue(&queue.name))
            && table.entries.values().all(|stored| matches!(stored.entry, Entry::DeadLetterRoute(_))))
    }

    /// Deletes the session's exclusive queues.
    pub(crate) async fn close(&self) {
        self.owner.delete_queues().await;
    }

    /// Resolves when the virtual host or the session's exclusive queues are gone: the connection must end.
    pub(crate) async fn lost(&self) {
        self.owner.lost.cancelled().await;
    }

    /// The name in which [`Self::client`] acts.
    pub(crate) fn acting_name(&self) -> &str {
        self.acting_caller().name.as_deref().unwrap_or_default()
    }

    fn acting_caller(&self) -> &Caller {
        if self.permission.has_existed { &self.vouched } else { &self.caller }
    }

    pub(crate) fn features(&self) -> &Features {
        &self.host.features
    }
}
