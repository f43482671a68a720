//! The context that a handler gets in addition to its request.

use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_client::{AccessAction, Client};
use phalanx_gateway::{Caller, Resource};
use tokio::time::Instant;
use tonic::Status;

use crate::State;
use crate::acks::ErrorRoom;

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) state: Arc<State>,
    pub(crate) caller: Caller,
    /// When the client stops waiting, if it says so.
    pub(crate) deadline: Option<Instant>,
    pub(crate) error_room: ErrorRoom,
    /// Such as `CreateTopic`.
    method: &'static str,
    undo: Arc<Mutex<Undo>>,
}

/// Takes back what a response would have handed over. It runs when it is dropped.
#[derive(Default)]
pub(crate) struct Undo(Option<Box<dyn FnOnce() + Send>>);

impl Call {
    pub(crate) fn new(state: Arc<State>, caller: Caller, method: &'static str) -> Self {
        Self { state, caller, deadline: None, error_room: ErrorRoom::UNLIMITED, method, undo: Arc::default() }
    }

    pub(crate) fn namespace(&self, project: &str) -> Result<String, Status> {
        self.state.settings.namespace(project).map(str::to_owned)
    }

    /// Acts for the caller, in the namespace of a project.
    pub(crate) fn client(&self, project: &str) -> Result<Client, Status> {
        Ok(self.state.callers.client_of(&self.caller).in_namespace(self.namespace(project)?))
    }

    /// Acts in the gateway's own name. [`Self::require`] must come first.
    pub(crate) fn own_client(&self, project: &str) -> Result<Client, Status> {
        Ok(self.state.callers.own().in_namespace(self.namespace(project)?))
    }

    /// Asks the access rules, without a line in the audit log.
    pub(crate) fn allows(&self, action: AccessAction, resource: Resource<'_>) -> bool {
        self.state.callers.allows(&self.caller, action, resource, None)
    }

    /// Asks the access rules. The audit log records the decision under the name of the method.
    pub(crate) fn require(&self, action: AccessAction, resource: Resource<'_>) -> Result<(), Status> {
        if self.state.callers.allows(&self.caller, action, resource, Some(self.method)) {
            return Ok(());
        }
        Err(self.refusal(action, resource))
    }

    /// A schema is no queue or topic, so `order` must not pass for a future entity `Order` of Service Bus.
    pub(crate) fn require_schema_manager(&self, schema: Resource<'_>) -> Result<(), Status> {
        if self.state.callers.allows_literally(&self.caller, AccessAction::Manage, schema, Some(self.method))
        {
            return Ok(());
        }
        Err(self.refusal(AccessAction::Manage, schema))
    }

    fn refusal(&self, action: AccessAction, resource: Resource<'_>) -> Status {
        let caller = self.caller.identity().unwrap_or("The caller");
        let action = format!("{action:?}").to_lowercase();
        let target = match resource {
            Resource::Cluster => "the cluster".to_owned(),
            Resource::Namespace(namespace) => format!("the namespace {namespace}"),
            Resource::Name { namespace, name } => format!("{name} in the namespace {namespace}"),
        };
        Status::permission_denied(format!("{caller} lacks the permission `{action}` for {target}."))
    }

    /// `undo` runs unless the response of this unary call is written to its connection.
    pub(crate) fn if_unsent(&self, undo: impl FnOnce() + Send + 'static) {
        *self.undo.lock() = Undo(Some(Box::new(undo)));
    }

    pub(crate) fn take_undo(&self) -> Undo {
        std::mem::take(&mut self.undo.lock())
    }
}

impl Undo {
    /// Keeps it from running, and hands it over.
    pub(crate) fn disarm(mut self) -> Option<Box<dyn FnOnce() + Send>> {
        self.0.take()
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        if let Some(undo) = self.0.take() {
            undo();
        }
    }
}
