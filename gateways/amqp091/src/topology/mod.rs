//! Virtual hosts, exchanges, bindings, declared queues and policies, and where a message goes.
//!
//! A virtual host is a namespace. Each job in it has a folder, with a part of the [`VirtualHost`] that acts
//! in the gateway's own name. A connection gets its side of each job from its [`Session`]. That side checks
//! the caller's `rights` first.
//!
//! | Folder | Job | In the gateway's name | In a caller's name |
//! |---|---|---|---|
//! | `records/` | what is stored, and this gateway's copy | `RecordStore` | |
//! | `queues/` | declared and exclusive queues, and streams | `QueueStore`, `ExclusiveOwners` | `Queues` |
//! | `routing/` | which queues a message goes to | `Router` | `Exchanges`, `Bindings` |
//! | `dead_letters/` | dead-letter exchanges | `DeadLetterRoutes`, `Forwarder` | |
//! | `delays/` | delayed exchanges | `DelayQueue` | |
//! | `policies/` | arguments for many queues at once | `PolicyApplier` | `Policies` |
//! | `keys/` | which arguments and policy keys are accepted | | |
//! | `sweep/` | removing what was left behind | `Sweeper` | |
//! | `upgrade/` | arguments that an earlier release has only stored | | |

pub(crate) mod arguments;
mod dead_letters;
mod delays;
mod errors;
mod host;
pub(crate) mod keys;
mod parameters;
mod pattern;
mod policies;
mod queues;
pub(crate) mod records;
mod rights;
mod routing;
mod session;
mod sweep;
#[cfg(test)]
mod tests;
mod upgrade;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use phalanx_client::AccessAction;
use phalanx_gateway::relay::RelayMemory;
use phalanx_gateway::{Caller, Callers, Resource};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::error::{ReplyCode, ReplyError};
use crate::statistics::{Subject, Tally};
use crate::users::UserRecords;
pub(crate) use dead_letters::{
    LEAVING_WAIT, RefusedMessages, dead_letter_queues, dead_letter_targets, is_transit_queue,
    wait_for_dead_letters,
};
pub(crate) use delays::{DELAY_QUEUE, Delay};
pub(crate) use errors::without_line_ends;
use errors::{Result, precondition_failed};
use host::VirtualHost;
pub(crate) use parameters::CLUSTER_NAME;
pub(crate) use pattern::NamePattern;
pub(crate) use policies::{MISSES_QUEUES, PolicyTarget};
pub(crate) use queues::{
    ANNOTATION, DeclaredQueue, DeclaredTimeout, DelayedRetry, QueueDeclaration, QueueStatus, RESUME,
    is_client_queue, list_streams, read_queue,
};
pub(crate) use records::Destination;
use records::{Entry, HostSettings};
pub(crate) use routing::{ExchangeDeclaration, Explanation, RoutingStep};
pub(crate) use session::Session;
pub(crate) use upgrade::preview_upgrade;

/// The virtual host that always exists. It has the records of the others.
pub(crate) const ROOT: &str = "/";
/// The namespace of [`ROOT`].
const ROOT_NAMESPACE: &str = "default";
/// Each virtual host takes one of the 1,000 watches of records that a node allows.
const HOSTS_MAX: usize = 512;
/// Time for background work to end in order.
const STOP_WAIT: Duration = Duration::from_secs(2);
/// Calls at once of work that concerns many queues or records.
pub(crate) const PARALLEL_CALLS: usize = 32;

/// The virtual hosts of a gateway. Clones share them.
#[derive(Clone)]
pub(crate) struct Topology(Arc<Hosts>);

struct Hosts {
    root: Arc<VirtualHost>,
    /// The others that are in use.
    open: Mutex<HashMap<String, Arc<VirtualHost>>>,
    /// Names that need no record.
    configured: Vec<String>,
}

impl Topology {
    /// Follows the records of all virtual hosts until [`Self::stop`]. Routes their dead letters and removes
    /// what deleted queues left behind until `shutdown`.
    pub(crate) fn start(
        callers: Callers,
        configured: Vec<String>,
        memory: RelayMemory,
        shutdown: CancellationToken,
    ) -> Self {
        let topology = Self::without_maintenance(callers, configured);
        let maintenance =
            shutdown.clone().run_until_cancelled_owned(topology.clone().maintain(memory, shutdown));
        topology.0.root.spawn(maintenance);
        topology
    }

    /// Creates a topology without background maintenance, for a program that only changes definitions.
    pub(crate) fn without_maintenance(callers: Callers, configured: Vec<String>) -> Self {
        let root =
            VirtualHost::open(ROOT, callers, Arc::default(), TaskTracker::new(), CancellationToken::new());
        let configured = configured.iter().map(|name| host_name(name).to_owned()).collect();
        Self(Arc::new(Hosts { root, open: Mutex::default(), configured }))
    }

    /// Ends the background work. The cluster then deletes the exclusive queues that are left.
    pub(crate) async fn stop(&self) {
        let root = &self.0.root;
        root.closed.cancel();
        root.tasks.close();
        if tokio::time::timeout(STOP_WAIT, root.tasks.wait()).await.is_err() {
            tracing::debug!("background work of the AMQP gateway did not end in time");
        }
    }

    /// Lets a caller into a virtual host.
    pub(crate) async fn open(&self, caller: &Caller, name: &str) -> Result<Session> {
        self.open_as(caller, false, name).await
    }

    /// Opens a session in a virtual host, for a caller who may have logged in with a password imported from
    /// RabbitMQ.
    pub(crate) async fn open_as(&self, caller: &Caller, is_imported: bool, name: &str) -> Result<Session> {
        let root = &self.0.root;
        let name = host_name(name);
        if !self.allows(caller, AccessAction::Observe, name, Some("amqp/connection.open")) {
            return Err(rights::host_refused(name, caller));
        }
        root.records.sync().await?;
        let settings = root.records.read().hosts.get(name).cloned();
        let settings = settings.or_else(|| self.is_permanent(name).then(HostSettings::default));
        let settings = settings
            .ok_or_else(|| ReplyError::new(ReplyCode::NotAllowed, format!("vhost {name} not found")))?;
        Ok(Session::new(self.host(name), caller.clone(), is_imported, settings))
    }

    /// A session in each of the wanted virtual hosts that the caller may use.
    pub(crate) async fn open_each(
        &self,
        caller: &Caller,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<Session>> {
        let hosts = self.hosts(caller).await?.into_iter().filter(|(name, _)| is_wanted(name));
        Ok(hosts
            .map(|(name, settings)| Session::new(self.host(&name), caller.clone(), false, settings))
            .collect())
    }

    /// Leaves the settings of a virtual host that somebody else has just created.
    pub(crate) async fn open_or_create(&self, caller: &Caller, name: &str) -> Result<Session> {
        if self.plan_host(caller, name).await? {
            let entry = Entry::Host { name: name.to_owned(), settings: HostSettings::default() };
            self.0.root.records.put(&entry, Some(0)).await?;
        }
        self.open(caller, name).await
    }

    /// The counters for all virtual hosts.
    pub(crate) fn cluster_tally(&self) -> &Arc<Tally> {
        &self.0.root.tallies.cluster
    }

    /// `None`: this gateway does not know the subject. A queue gets a tally only if `is_used`.
    pub(crate) fn tally_of(&self, subject: &Subject, is_used: bool) -> Option<Arc<Tally>> {
        let open = |name: &str| {
            if name == ROOT { Some(Arc::clone(&self.0.root)) } else { self.0.open.lock().get(name).cloned() }
        };
        match subject {
            Subject::Cluster => Some(Arc::clone(self.cluster_tally())),
            Subject::Host(host) => Some(Arc::clone(&open(host)?.tallies.host)),
            Subject::Exchange { host, name } => open(host)?.records.read().tallies.get(name).cloned(),
            Subject::Queue { host, uid } if is_used => Some(open(host)?.tallies.queue(*uid)),
            Subject::Queue { host, uid } => open(host)?.tallies.existing_queue(*uid),
        }
    }

    pub(crate) fn user_records(&self) -> UserRecords {
        UserRecords::new(self.0.root.client.records(), self.0.root.features.clone())
    }

    /// The virtual hosts that a caller may use.
    pub(crate) async fn hosts(&self, caller: &Caller) -> Result<BTreeMap<String, HostSettings>> {
        self.0.root.records.sync().await?;
        let mut hosts = self.known_hosts();
        hosts.retain(|name, _| self.allows(caller, AccessAction::Observe, name, None));
        Ok(hosts)
    }

    /// Creates or changes a virtual host. Returns whether it is new.
    pub(crate) async fn put_host(&self, caller: &Caller, name: &str, settings: HostSettings) -> Result<bool> {
        let is_new = self.plan_host(caller, name).await?;
        self.0.root.records.put(&Entry::Host { name: host_name(name).to_owned(), settings }, None).await?;
        Ok(is_new)
    }

    /// Opens a dry-run session in a virtual host that is not created yet. The session ends with the guard.
    pub(crate) async fn open_planned(&self, caller: &Caller, name: &str) -> Result<(Session, DropGuard)> {
        self.plan_host(caller, name).await?;
        let root = &self.0.root;
        let closed = root.closed.child_token();
        let host = root.open_other(name, closed.clone());
        Ok((Session::new(host, caller.clone(), false, HostSettings::default()), closed.drop_guard()))
    }

    /// Makes the checks of [`Self::put_host`], and returns the same.
    pub(crate) async fn plan_host(&self, caller: &Caller, name: &str) -> Result<bool> {
        let root = &self.0.root;
        if name == ROOT_NAMESPACE {
            return Err(precondition_failed(format!(
                "cannot create vhost '{name}': it would share its queues with '{ROOT}'. Choose another name"
            )));
        }
        let name = host_name(name);
        self.check_manages(caller, name, "amqp/vhost.put")?;
        errors::check_name("vhost", name)?;
        root.records.sync().await?;
        let known = self.known_hosts();
        let is_new = !known.contains_key(name);
        if is_new && known.len() >= HOSTS_MAX {
            return Err(precondition_failed(format!(
                "cannot create vhost '{name}': vhost limit of {HOSTS_MAX} is reached"
            )));
        }
        Ok(is_new)
    }

    /// Checks that the caller may delete its virtual host. The returned future deletes it with all that was
    /// declared in it. Queues of other protocols stay.
    pub(crate) fn prepare_deletion(&self, session: &Session) -> Result<impl Future<Output = Result<()>>> {
        let name = session.vhost();
        self.check_manages(&session.caller, name, "amqp/vhost.delete")?;
        if self.is_permanent(name) {
            return Err(precondition_failed(format!("vhost '{name}' is part of the node's configuration")));
        }
        Ok(async move {
            // The record goes last, so that a deletion that was interrupted can be repeated.
            session.host.delete_contents().await?;
            self.remove_client_limit(records::ClientLimit::HostConnections, name).await?;
            self.0.root.records.delete(&records::host_key(name), None).await.map(drop)
        })
    }

    fn allows(
        &self,
        caller: &Caller,
        action: AccessAction,
        host: &str,
        operation: Option<&'static str>,
    ) -> bool {
        self.0.root.callers.allows(caller, action, Resource::Namespace(namespace_of(host)), operation)
    }

    fn check_manages(&self, caller: &Caller, host: &str, operation: &'static str) -> Result<()> {
        if self.allows(caller, AccessAction::Manage, host, Some(operation)) {
            return Ok(());
        }
        Err(errors::access_refused(format!(
            "configure access to vhost '{host}' refused for user '{}'",
            caller.user
        )))
    }

    pub(crate) fn is_permanent(&self, name: &str) -> bool {
        name == ROOT || self.0.configured.iter().any(|configured| configured == name)
    }

    fn known_hosts(&self) -> BTreeMap<String, HostSettings> {
        let mut hosts = self.0.root.records.read().hosts.clone();
        for name in self.0.configured.iter().cloned().chain([ROOT.to_owned()]) {
            hosts.entry(name).or_default();
        }
        hosts
    }

    fn host(&self, name: &str) -> Arc<VirtualHost> {
        let root = &self.0.root;
        if name == ROOT {
            return Arc::clone(root);
        }
        let open = || root.open_other(name, root.closed.child_token());
        Arc::clone(self.0.open.lock().entry(name.to_owned()).or_insert_with(open))
    }

    /// Dead letters must be routed even while no client uses their virtual host.
    async fn maintain(self, memory: RelayMemory, shutdown: CancellationToken) {
        let mut changes = self.0.root.records.changes();
        loop {
            let known = {
                let mut open = self.0.open.lock();
                let known = self.known_hosts();
                open.extract_if(|name, _| !known.contains_key(name))
                    .for_each(|(_, host)| host.closed.cancel());
                known
            };
            known.keys().for_each(|name| self.host(name).start_maintenance(&memory, &shutdown));
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The namespace of a virtual host.
pub(crate) fn namespace_of(host: &str) -> &str {
    if host == ROOT { ROOT_NAMESPACE } else { host }
}

/// The virtual host that a client means by this name.
pub(crate) fn host_name(name: &str) -> &str {
    if name.is_empty() || name == ROOT_NAMESPACE { ROOT } else { name }
}

/// Makes a call for each item, several at once, until one fails.
async fn for_each<T, F: Future<Output = Result<()>>>(items: Vec<T>, call: impl FnMut(T) -> F) -> Result<()> {
    stream::iter(items).map(call).buffer_unordered(PARALLEL_CALLS).try_collect().await
}
