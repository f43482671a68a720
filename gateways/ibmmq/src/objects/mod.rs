//! A queue manager's objects, for the console, the command line, `export` and `apply`.
//!
//! Local queues and subscriptions are native queues and bindings, and stay that in files. Aliases and topic
//! objects are records, so files have them under the names of their MQSC attributes.

mod names;
mod queues;
mod send;
mod subscriptions;

use phalanx_client::AccessAction;
use phalanx_gateway::catalog_objects::{Catalog, CatalogObjects, Entry, Plan, Selection, Viewer};
use phalanx_gateway::objects::{
    Action, Definition, Field, Kind, Object, ObjectError, Section, Spec, TABLE_ROWS_MAX,
};
use phalanx_gateway::test_message::{self, SEND, TestMessage};
use phalanx_gateway::{Answer, Callers};

use crate::{IbmMqGateway, Settings};
use names::NamedObjects;
pub(crate) use queues::owner_of;

const QUEUE: &str = "queue";
const TOPIC: &str = "topic";
const ALIAS: &str = "alias";
const RESERVATION: &str = "reservation";
const SUBSCRIPTION: &str = "subscription";

pub(crate) const KINDS: &[Kind] = &[
    Kind::new(QUEUE, "local queue", "local queues", Section::Queues),
    Kind::new(TOPIC, "topic object", "topic objects", Section::Topics).defined(),
    Kind::new(ALIAS, "alias queue", "alias queues", Section::Routing).defined(),
    Kind::new(SUBSCRIPTION, "subscription", "subscriptions", Section::Subscriptions),
    Kind::new(RESERVATION, "reserved name", "reserved names", Section::Other).defined(),
];

struct MqCatalog {
    callers: Callers,
    settings: Settings,
}

pub(crate) fn source(callers: Callers, settings: Settings) -> CatalogObjects {
    CatalogObjects::of::<IbmMqGateway>(callers.clone(), Box::new(MqCatalog { callers, settings }))
}

impl Catalog for MqCatalog {
    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let named = || NamedObjects::read(&self.callers, viewer);
            let mut entries = match selection.kind {
                QUEUE => queues::entries(viewer, selection).await?,
                _ if selection.stored_name().is_some() => Vec::new(),
                TOPIC => named().await?.topic_entries(viewer),
                ALIAS => named().await?.alias_entries(viewer),
                RESERVATION => names::reservation_entries(&self.callers, viewer).await?,
                _ => subscriptions::entries(viewer, &named().await?, selection.name).await?,
            };
            entries.retain(|entry| selection.name.is_none_or(|name| name == entry.object.id.name));
            let managers = self.settings.queue_managers_of(viewer.namespace());
            for entry in &mut entries {
                entry
                    .facts
                    .extend((!managers.is_empty()).then(|| Field::new("queue_manager", managers.join(", "))));
                if matches!(selection.kind, QUEUE | ALIAS) {
                    add_paths(&mut entry.object, &managers, selection.search());
                }
            }
            if let (Some(_), QUEUE | TOPIC, [entry]) = (selection.name, selection.kind, &mut entries[..]) {
                add_neighbours(viewer, &named().await?, entry).await?;
            }
            Ok(entries)
        })
    }

    fn plan<'a>(
        &'a self,
        viewer: &'a Viewer,
        definition: &'a Definition,
        current: Option<&'a Spec>,
    ) -> Answer<'a, Plan<'a>> {
        Box::pin(names::plan(&self.callers, viewer, definition, current))
    }

    fn send_action(&self, viewer: &Viewer, object: &Object) -> Result<Action, ObjectError> {
        match object.id.kind.as_str() {
            QUEUE => viewer.require(AccessAction::Send, &object.id.name)?,
            // The rights are those on what the name stands for when the message is sent.
            ALIAS | TOPIC => {}
            _ => return Err(ObjectError::no_action(&object.id, SEND)),
        }
        Ok(test_message::action(None, "Properties"))
    }

    fn send<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, message: TestMessage) -> Answer<'a, ()> {
        Box::pin(send::run(&self.callers, viewer, object, message))
    }

    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            let id = &object.id;
            match id.kind.as_str() {
                QUEUE if is_preview => viewer.require(AccessAction::Manage, &id.name),
                QUEUE => Ok(viewer.client.admin().delete_queue(&id.name).await?),
                SUBSCRIPTION => subscriptions::remove(&self.callers, viewer, id, is_preview).await,
                _ => names::remove(&self.callers, viewer, id, is_preview).await,
            }
        })
    }
}

/// A URL finds its queue whatever its host and version are.
fn add_paths(object: &mut Object, queue_managers: &[&str], search: &str) {
    let Some((_, path)) = search.split_once("/messaging/qmgr/") else { return };
    let mut segments =
        path.split(['/', '?']).map(|one| percent_encoding::percent_decode_str(one).decode_utf8_lossy());
    if segments.next().is_some_and(|manager| queue_managers.contains(&&*manager))
        && segments.take(2).eq([QUEUE, &object.id.name])
    {
        object.aliases.push(search.to_owned());
    }
}

/// Draws the aliases and subscriptions that lead to an object, or away from it.
async fn add_neighbours(viewer: &Viewer, named: &NamedObjects, entry: &mut Entry) -> Result<(), ObjectError> {
    let here = entry
        .object
        .stored
        .first()
        .map_or_else(|| entry.object.id.clone().into(), |queue| queue.clone().into());
    for other in
        named.alias_entries(viewer).into_iter().chain(subscriptions::entries(viewer, named, None).await?)
    {
        if other.edges.iter().any(|edge| edge.from == here || edge.to == here) {
            entry.edges.extend(other.edges);
        }
    }
    entry.edges.truncate(TABLE_ROWS_MAX);
    Ok(())
}
