//! The identity and namespace under which a link or a request acts.

use std::sync::Arc;

use phalanx_client::{AccessAction, Client};

use crate::{Caller, Callers, Resource};

/// A caller in a namespace.
#[derive(Clone)]
pub struct Scope {
    /// The namespace of all names that the caller uses.
    pub namespace: Arc<str>,
    /// Who has logged in.
    pub caller: Caller,
    /// Acts in the caller's name, in that namespace.
    pub client: Client,
    callers: Callers,
}

/// The access rules do not allow an action.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{user} lacks the right {action:?} on '{name}'")]
pub struct AccessDenied {
    user: String,
    action: AccessAction,
    name: String,
}

impl Scope {
    /// Checks nothing yet: the caller may have no permissions in this namespace.
    #[must_use]
    pub fn new(callers: &Callers, namespace: &str, caller: Caller) -> Self {
        Self {
            namespace: namespace.into(),
            client: callers.client_of(&caller).in_namespace(namespace),
            caller,
            callers: callers.clone(),
        }
    }

    /// Acts in the gateway's name, in the namespace. [`Self::require`] comes first.
    #[must_use]
    pub fn own_client(&self) -> Client {
        self.callers.own().in_namespace(&*self.namespace)
    }

    /// Whether the access rules allow the caller an action on the object of Phalanx with this name.
    #[must_use]
    pub fn allows(&self, action: AccessAction, name: &str) -> bool {
        let resource = Resource::Name { namespace: &self.namespace, name };
        self.callers.allows(&self.caller, action, resource, None)
    }

    /// Whether a rule denies the action, as opposed to no rule allowing it.
    #[must_use]
    pub fn denies(&self, action: AccessAction, name: &str) -> bool {
        self.callers.denies(&self.caller, action, Resource::Name { namespace: &self.namespace, name })
    }

    /// Requires what [`Self::allows`] checks, and records it in the audit log as `operation`.
    ///
    /// # Errors
    /// If the action is not allowed.
    pub fn require(
        &self,
        action: AccessAction,
        name: &str,
        operation: &'static str,
    ) -> Result<(), AccessDenied> {
        let resource = Resource::Name { namespace: &self.namespace, name };
        if self.callers.allows(&self.caller, action, resource, Some(operation)) {
            return Ok(());
        }
        Err(AccessDenied { user: self.caller.user.clone(), action, name: name.to_owned() })
    }
}
