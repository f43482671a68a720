//! An [`ObjectSource`] for a gateway whose objects are each one queue, topic or subscription.
//!
//! The gateway's [`Catalog`] translates the objects. This module iterates over namespaces, paginates, reads
//! counts, shows a definition as facts, and carries what operators have set natively through `export` and
//! `apply`.

mod definitions;
mod overlay;
mod show;
mod viewer;

use std::sync::Arc;

pub use phalanx_formats::settings::SettingValues;
use phalanx_objects::{
    Action, Change, Definition, Detail, Edge, Export, Field, Footprint, Inputs, Kind, Object, ObjectError,
    ObjectId, Outcome, Page, Query, Spec, Stored,
};

use crate::test_message::{SEND, TestMessage};
use crate::{Answer, Caller, Callers, Gateway, ObjectSource};
pub use definitions::{changed_keys, check_keys};
pub use overlay::{OVERLAY_KEY, Overlay};
pub use viewer::{Selection, Viewer, unless_missing};

const DELETE: &str = "delete";
/// Reads of single objects that one question has open.
const CONCURRENT_READS_MAX: usize = 16;

/// The objects of one protocol.
pub trait Catalog: Send + Sync {
    /// How the keys of the gateway's own annotations begin.
    fn annotation_prefixes(&self) -> &'static [&'static str] {
        &[]
    }

    /// How many of [`Entry::implied`] the objects of a kind have, at most 2.
    fn overlay_count(&self, _kind: &str) -> usize {
        0
    }

    /// Whether objects of a kind can have a trouble that the conditions of their native queues do not show.
    fn reports_trouble(&self, _kind: &str) -> bool {
        false
    }

    /// Namespaces that may have objects of a kind even if they have no queue and no topic.
    fn further_namespaces<'a>(&'a self, _kind: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Returns the entries that the viewer may see: for a name at most one, and for a query possibly more
    /// than it wants.
    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>>;

    /// Checks a definition and the viewer's permissions. `current` is the spec of the object, if it exists.
    fn plan<'a>(
        &'a self,
        _viewer: &'a Viewer,
        definition: &'a Definition,
        _current: Option<&'a Spec>,
    ) -> Answer<'a, Plan<'a>> {
        let refusal = format!("a file cannot define objects of the kind {}", definition.kind);
        Box::pin(std::future::ready(Err(ObjectError::Invalid(refusal))))
    }

    /// The form of a [test message](crate::test_message) for an object.
    ///
    /// # Errors
    /// The object takes no messages, or none of the viewer.
    fn send_action(&self, _viewer: &Viewer, object: &Object) -> Result<Action, ObjectError> {
        Err(ObjectError::no_action(&object.id, SEND))
    }

    /// Sends to an object that has a [`Self::send_action`], as its clients would.
    fn send<'a>(&'a self, _viewer: &'a Viewer, object: &'a Object, _message: TestMessage) -> Answer<'a, ()> {
        Box::pin(std::future::ready(Err(ObjectError::no_action(&object.id, SEND))))
    }

    /// Deletes an object as its clients would. A preview only checks that the viewer could.
    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()>;
}

/// An object without its counts. Lists need only `object` and `edges`.
#[non_exhaustive]
pub struct Entry {
    /// The first of [`Object::stored`] is the object itself, and a second is its dead-letter queue.
    pub object: Object,
    /// Where its messages come from, and where they go.
    pub edges: Vec<Edge>,
    /// Shown before the spec.
    pub facts: Vec<Field>,
    /// The object's definition, in the canonical form that `export` writes.
    pub spec: Spec,
    /// The native settings that the spec implies, for each of [`Object::stored`].
    pub implied: Vec<SettingValues>,
    /// How a file has it.
    pub file_form: FileForm,
    /// What a file lacks of it, and why.
    pub left_out: Option<&'static str>,
}

/// How `export` writes an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FileForm {
    /// Exported in the terms of its protocol.
    Definition,
    /// Exported as the native queue, topic, subscription or binding.
    Native,
    /// Not exported.
    Omitted,
}

/// A definition that has passed its checks.
pub struct Plan<'a> {
    changed: Vec<String>,
    write: Answer<'a, ()>,
    rows: Vec<(Stored, SettingValues)>,
    adopts: bool,
    excludes: Vec<Stored>,
    needs: Vec<ObjectId>,
}

/// The [`ObjectSource`] of a [`Catalog`].
pub struct CatalogObjects {
    protocol: &'static str,
    kinds: &'static [Kind],
    callers: Callers,
    catalog: Box<dyn Catalog>,
    other_sources: Vec<(&'static str, Arc<dyn ObjectSource>)>,
}

impl Entry {
    /// The rest is empty.
    #[must_use]
    pub fn new(object: Object, file_form: FileForm) -> Self {
        Self {
            object,
            edges: Vec::new(),
            facts: Vec::new(),
            spec: Spec::new(),
            implied: Vec::new(),
            file_form,
            left_out: None,
        }
    }
}

impl<'a> Plan<'a> {
    /// `write` creates or updates. It is dropped in a dry run, and if no key of an object has `changed`.
    #[must_use]
    pub fn new(changed: Vec<String>, write: Answer<'a, ()>) -> Self {
        Self { changed, write, rows: Vec::new(), adopts: false, excludes: Vec::new(), needs: Vec::new() }
    }

    /// Says what the object consists of, with the sizes that its spec implies, in the order of
    /// [`Entry::implied`].
    #[must_use]
    pub fn storing(self, rows: Vec<(Stored, SettingValues)>) -> Self {
        Self { rows, ..self }
    }

    /// Says that a new object takes over the native one that has its name.
    #[must_use]
    pub fn adopting(self) -> Self {
        Self { adopts: true, ..self }
    }

    /// Sets [`Footprint::excludes`].
    #[must_use]
    pub fn excluding(self, excludes: Vec<Stored>) -> Self {
        Self { excludes, ..self }
    }

    /// Sets [`Footprint::needs`].
    #[must_use]
    pub fn needing(self, needs: Vec<ObjectId>) -> Self {
        Self { needs, ..self }
    }
}

impl CatalogObjects {
    /// The catalog has all [`Gateway::KINDS`], but for those of [`Self::with_source`].
    #[must_use]
    pub fn of<G: Gateway>(callers: Callers, catalog: Box<dyn Catalog>) -> Self {
        Self { protocol: G::NAME, kinds: G::KINDS, callers, catalog, other_sources: Vec::new() }
    }

    /// Leaves a kind that is not defined to another source.
    #[must_use]
    pub fn with_source(mut self, kind: &'static str, source: Arc<dyn ObjectSource>) -> Self {
        self.other_sources.push((kind, source));
        self
    }

    fn other_source(&self, kind: &str) -> Option<&dyn ObjectSource> {
        self.other_sources.iter().find(|(name, _)| *name == kind).map(|(_, source)| &**source)
    }

    fn viewer(&self, caller: &Caller, namespace: &str) -> Viewer {
        Viewer::new(self.protocol, &self.callers, caller, namespace)
    }

    async fn find(&self, viewer: &Viewer, kind: &str, name: &str) -> Result<Option<Entry>, ObjectError> {
        Ok(self.catalog.entries(viewer, Selection { kind, name: Some(name), query: None }).await?.pop())
    }

    async fn send(
        &self,
        caller: &Caller,
        id: &ObjectId,
        inputs: &Inputs,
        is_preview: bool,
    ) -> Result<Outcome, ObjectError> {
        let viewer = self.viewer(caller, &id.namespace);
        let object = self.get(&viewer, id).await?.object;
        let message = TestMessage::read(&self.catalog.send_action(&viewer, &object)?, inputs)?;
        let kind = &id.kind;
        let name = &object.id.name;
        if is_preview {
            return Ok(Outcome::new(format!(
                "Would send the message to {kind} {name}, which checks it then."
            )));
        }
        self.catalog.send(&viewer, &object, message).await?;
        Ok(Outcome::new(format!("Sent the message to {kind} {name}.")))
    }

    async fn get(&self, viewer: &Viewer, id: &ObjectId) -> Result<Entry, ObjectError> {
        self.find(viewer, &id.kind, &id.name).await?.ok_or_else(|| ObjectError::not_found(id))
    }
}

impl ObjectSource for CatalogObjects {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        match self.other_source(&query.kind) {
            Some(source) => source.list(caller, query),
            None => Box::pin(self.page(caller, query)),
        }
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        match self.other_source(&id.kind) {
            Some(source) => source.describe(caller, id),
            None => Box::pin(self.detail(caller, id)),
        }
    }

    fn act<'a>(
        &'a self,
        caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        let refusal = match (self.other_source(&id.kind), inputs.keys().next()) {
            (Some(source), _) => return source.act(caller, id, action, inputs, is_preview),
            _ if action == SEND => return Box::pin(self.send(caller, id, inputs, is_preview)),
            _ if action != DELETE => ObjectError::no_action(id, action),
            (_, Some(key)) => ObjectError::Invalid(format!("{DELETE} takes no {key:?}")),
            (_, None) => return Box::pin(self.delete(caller, id, is_preview)),
        };
        Box::pin(std::future::ready(Err(refusal)))
    }

    fn export<'a>(&'a self, caller: &'a Caller, namespace: &'a str) -> Answer<'a, Export> {
        Box::pin(self.definitions(self.viewer(caller, namespace)))
    }

    fn apply<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
        is_dry_run: bool,
    ) -> Answer<'a, Change> {
        Box::pin(self.define(self.viewer(caller, namespace), definition.clone(), is_dry_run))
    }

    fn footprint<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
    ) -> Answer<'a, Footprint> {
        Box::pin(self.planned_footprint(self.viewer(caller, namespace), definition.clone()))
    }

    fn remove<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, ()> {
        if let Some(source) = self.other_source(&id.kind) {
            return source.remove(caller, id);
        }
        Box::pin(async move {
            let viewer = self.viewer(caller, &id.namespace);
            self.catalog.remove(&viewer, &self.get(&viewer, id).await?.object, false).await
        })
    }
}
