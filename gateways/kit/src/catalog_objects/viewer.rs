//! The caller of an object request, and the objects that it selects.

use phalanx_client::{AccessAction, Client, Error, Extended, Queue, StandaloneSubscription, Topic};
use phalanx_objects::{ObjectError, ObjectId, Query, Stored};

use crate::{Answer, Caller, Callers, Resource};

const DELETING: &str = "deleting";

/// A caller in a namespace.
pub struct Viewer {
    /// Who asks.
    pub caller: Caller,
    /// Acts in the caller's name, in the namespace.
    pub client: Client,
    protocol: &'static str,
    callers: Callers,
}

/// Which objects are wanted. With neither a name nor a query, it selects all objects of the kind, for
/// `export`.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Selection<'a> {
    /// The name of their kind.
    pub kind: &'a str,
    /// The one that clients would get by this name, whoever has made it.
    pub name: Option<&'a str>,
    /// The query of a listing, which needs no specs.
    pub query: Option<&'a Query>,
}

impl<'a> Selection<'a> {
    /// The native name, if the query has one.
    #[must_use]
    pub fn stored_name(self) -> Option<&'a str> {
        self.query?.stored.as_ref().map(Stored::name)
    }

    /// The name of the object under which they stand, if the query has one.
    #[must_use]
    pub fn parent_name(self) -> Option<&'a str> {
        Some(&self.query?.parent.as_ref()?.name)
    }

    /// Empty: nothing is searched for.
    #[must_use]
    pub fn search(self) -> &'a str {
        self.query.map_or("", |query| query.search.trim())
    }
}

impl Viewer {
    /// `protocol` is the [`Gateway::NAME`](crate::Gateway::NAME).
    #[must_use]
    pub fn new(protocol: &'static str, callers: &Callers, caller: &Caller, namespace: &str) -> Self {
        let client = callers.client_of(caller).in_namespace(namespace);
        Self { caller: caller.clone(), client, protocol, callers: callers.clone() }
    }

    /// One for each namespace in which the caller may find objects for the query, in the order of pages.
    pub fn all<'a>(
        protocol: &'static str,
        callers: &'a Callers,
        caller: &'a Caller,
        query: &'a Query,
    ) -> Answer<'a, Vec<Self>> {
        Box::pin(async move {
            // The conditions of their native queues say what is wrong with these objects.
            if query.only_trouble || query.parent.as_ref().is_some_and(|parent| parent.protocol != protocol) {
                return Ok(Vec::new());
            }
            let mut namespaces = match &query.namespace {
                Some(namespace) => vec![namespace.clone()],
                None => callers.own().admin().list_namespaces().await?,
            };
            let (first, _) = query.after.as_ref().and_then(|after| after.split_once('/')).unwrap_or_default();
            namespaces.retain(|namespace| {
                namespace.as_str() >= first
                    && callers.allows(caller, AccessAction::Observe, Resource::Namespace(namespace), None)
            });
            namespaces.sort();
            Ok(namespaces.iter().map(|namespace| Self::new(protocol, callers, caller, namespace)).collect())
        })
    }

    pub(super) fn own_client(&self) -> Client {
        self.callers.own().in_namespace(self.namespace())
    }

    /// The viewer's namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.client.namespace()
    }

    /// An object of the gateway in this namespace.
    #[must_use]
    pub fn id(&self, kind: &str, name: &str) -> ObjectId {
        ObjectId::new(self.protocol, kind, self.namespace(), name)
    }

    /// Asks the access rules about a native name, without a line in the audit log.
    #[must_use]
    pub fn allows(&self, action: AccessAction, name: &str) -> bool {
        self.callers.allows(&self.caller, action, Resource::Name { namespace: self.namespace(), name }, None)
    }

    /// Requires what [`Self::allows`] checks.
    ///
    /// # Errors
    /// [`ObjectError::Denied`].
    pub fn require(&self, action: AccessAction, name: &str) -> Result<(), ObjectError> {
        if self.allows(action, name) {
            return Ok(());
        }
        let right = format!("{action:?}").to_lowercase();
        let namespace = self.namespace();
        Err(ObjectError::Denied(format!(
            "this needs the right {right} for {name:?} in namespace {namespace}"
        )))
    }

    fn sees(&self, name: &str, state: &str) -> bool {
        state != DELETING && self.allows(AccessAction::Observe, name)
    }

    /// The queues that it may see, or `only` that one of them.
    pub fn queues<'a>(&'a self, only: Option<&'a str>) -> Answer<'a, Vec<Extended<Queue>>> {
        Box::pin(async move {
            let admin = self.client.admin();
            let mut rows = match only {
                None => admin.extended().list_queues().await?,
                Some(name) if !self.allows(AccessAction::Observe, name) => Vec::new(),
                Some(name) => {
                    let info = unless_missing(admin.extended().queue_info(name).await)?;
                    Vec::from_iter(info.map(|info| info.queue()))
                }
            };
            rows.retain(|row| self.sees(&row.name, &row.state));
            Ok(rows)
        })
    }

    /// Lists topics, as [`Self::queues`] lists queues.
    pub fn topics<'a>(&'a self, only: Option<&'a str>) -> Answer<'a, Vec<Extended<Topic>>> {
        Box::pin(async move {
            let admin = self.client.admin();
            let mut rows = match only {
                None => admin.extended().list_topics().await?,
                Some(name) if !self.allows(AccessAction::Observe, name) => Vec::new(),
                Some(name) => {
                    let info = unless_missing(admin.extended().topic_info(name).await)?;
                    Vec::from_iter(info.map(|info| info.topic()))
                }
            };
            rows.retain(|row| self.sees(&row.name, &row.state));
            Ok(rows)
        })
    }

    /// Lists standalone subscriptions, as [`Self::queues`] lists queues. Their names begin with a slash.
    pub fn standalone<'a>(&'a self, only: Option<&'a str>) -> Answer<'a, Vec<StandaloneSubscription>> {
        Box::pin(async move {
            let admin = self.client.admin();
            let mut rows = match only {
                None => unless_missing(admin.list_standalone_subscriptions(None).await)?.unwrap_or_default(),
                Some(name) if !name.starts_with('/') || !self.allows(AccessAction::Observe, name) => {
                    Vec::new()
                }
                Some(name) => {
                    Vec::from_iter(unless_missing(admin.standalone_subscription(&name[1..]).await)?)
                }
            };
            rows.retain(|row| self.sees(&row.subscription.queue, &row.subscription.state));
            Ok(rows)
        })
    }
}

/// The result of a read. `None`: nothing of that kind has the name, or could have it.
///
/// # Errors
/// All others.
pub fn unless_missing<T>(read: Result<T, Error>) -> Result<Option<T>, ObjectError> {
    match read {
        Err(error) if error.is_queue_missing() || matches!(error, Error::Invalid { .. }) => Ok(None),
        read => Ok(Some(read?)),
    }
}
