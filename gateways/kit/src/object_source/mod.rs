//! The interface through which a gateway shows operators the objects that its clients created.

mod collector;
mod peers;
mod server;

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use phalanx_objects::{
    Change, Definition, Detail, Export, Footprint, Inputs, ObjectError, ObjectId, Outcome, Page, Query,
};

use crate::Caller;
pub use peers::{PeerAnswers, ask_peers};
pub use server::ObjectServer;

/// What an [`ObjectSource`] returns.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, ObjectError>>;

/// Serves the console, the command line and the collector of metrics.
///
/// The cluster has only authenticated `caller`: the source must check what it may see and do. A kind is
/// always one of [`Gateway::KINDS`](crate::Gateway::KINDS).
pub trait ObjectSource: Send + Sync {
    /// Lists one page of objects: see [`Query::page`].
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page>;

    /// Describes one object. For a local kind, every gateway except the one that has the object returns
    /// [`ObjectError::NotFound`].
    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail>;

    /// Runs one of [`Detail::actions`]. A preview changes nothing, and refuses what the real run would.
    fn act<'a>(
        &'a self,
        _caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        _inputs: &'a Inputs,
        _is_preview: bool,
    ) -> Answer<'a, Outcome> {
        Box::pin(std::future::ready(Err(ObjectError::no_action(id, action))))
    }

    /// All objects of the defined kinds.
    fn export<'a>(&'a self, _caller: &'a Caller, _namespace: &'a str) -> Answer<'a, Export> {
        Box::pin(std::future::ready(Ok(Export::default())))
    }

    /// Creates or updates, idempotently. A dry run checks all but the existence of what the same file may
    /// make.
    fn apply<'a>(
        &'a self,
        _caller: &'a Caller,
        _namespace: &'a str,
        definition: &'a Definition,
        _is_dry_run: bool,
    ) -> Answer<'a, Change> {
        let refusal = format!("a file cannot define objects of the kind {}", definition.kind);
        Box::pin(std::future::ready(Err(ObjectError::Invalid(refusal))))
    }

    /// What [`Self::apply`] would take and need, for a definition that has passed its dry run.
    fn footprint<'a>(
        &'a self,
        _caller: &'a Caller,
        _namespace: &'a str,
        _definition: &'a Definition,
    ) -> Answer<'a, Footprint> {
        Box::pin(std::future::ready(Ok(Footprint::default())))
    }

    /// Deletes an object with all its parts.
    fn remove<'a>(&'a self, _caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, ()> {
        Box::pin(std::future::ready(Err(ObjectError::no_action(id, "delete"))))
    }

    /// Answers a question of [`ask_peers`]. Anybody can send one, so check `caller_name` with
    /// [`Callers::is_own`](crate::Callers::is_own). `None`: it is refused.
    fn answer_peer(&self, _caller_name: &str, _question: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

/// Where a gateway leaves its [`ObjectSource`] for the process that runs it. Clones share it.
#[derive(Clone, Default)]
pub struct ObjectSlot(Arc<OnceLock<Arc<dyn ObjectSource>>>);

impl ObjectSlot {
    /// Registers the gateway's source of objects. Call this once in
    /// [`Gateway::start`](crate::Gateway::start), and not in its future.
    pub fn serve(&self, source: Arc<dyn ObjectSource>) {
        assert!(self.0.set(source).is_ok(), "a gateway has one source of objects");
    }

    /// `None`: the gateway has no objects.
    #[must_use]
    pub fn source(&self) -> Option<Arc<dyn ObjectSource>> {
        self.0.get().cloned()
    }
}
