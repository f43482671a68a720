//! Subscriptions as objects for operators. Only an attach creates one, so an exported file has it as a native
//! subscription.

use std::sync::Arc;

use phalanx_client::{AccessAction, Annotations, StandaloneSubscription};
use phalanx_gateway::Answer;
use phalanx_gateway::catalog_objects::{Catalog, Entry, FileForm, Selection, Viewer};
use phalanx_gateway::objects::{Edge, Field, Kind, Object, ObjectError, Owner, Role, Section, Stored, Value};
use phalanx_gateway_amqp10_kit::names::{SUBSCRIPTION_PREFIX, TEMPORARY_PREFIX};
use phalanx_gateway_amqp10_kit::topics::TREE;

use super::catalog;
use super::stored::{Annotation, GivenName};
use crate::State;

pub(crate) const KIND: Kind =
    Kind::new("subscription", "subscription", "subscriptions", Section::Subscriptions);

pub(crate) struct SubscriptionCatalog(pub(crate) Arc<State>);

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    match stored {
        Stored::Topic(name) if name == TREE => Some(Owner::new("", name, Role::Internal)),
        Stored::Queue(name) if name.starts_with(TEMPORARY_PREFIX) => {
            Some(Owner::new("", name, Role::Transient))
        }
        Stored::Subscription(queue) if Annotation::read(annotations).is_some() => {
            let is_volatile = queue.starts_with("/~") || GivenName::read(annotations).is_volatile;
            Some(Owner::new(
                KIND.name,
                name_of(queue),
                if is_volatile { Role::Transient } else { Role::Whole },
            ))
        }
        _ => None,
    }
}

impl Catalog for SubscriptionCatalog {
    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let named = selection.name.map(|name| match name.starts_with('~') {
                true => format!("/{name}"),
                false => format!("/{SUBSCRIPTION_PREFIX}{name}"),
            });
            let rows = viewer.standalone(named.as_deref().or(selection.stored_name())).await?;
            Ok(rows.iter().filter_map(|row| entry_of(viewer, row)).collect())
        })
    }

    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            let queue = object.stored[0].name();
            viewer.require(AccessAction::Manage, queue)?;
            let client = self.0.callers.own().in_namespace(viewer.namespace());
            let info = client.admin().queue_info(queue).await?;
            if info.consumers.iter().any(|consumer| consumer.attached) {
                return Err(ObjectError::Conflict(
                    "it has a consumer: close its connection first".to_owned(),
                ));
            }
            if is_preview {
                Ok(())
            } else {
                Ok(catalog::delete_unused(&client, &queue[1..], info.queue.uid).await?)
            }
        })
    }
}

/// Returns the object name of a subscription. It keeps the digest, because different users may have the same
/// client id and name.
fn name_of(queue: &str) -> &str {
    let name = queue.trim_start_matches('/');
    name.strip_prefix(SUBSCRIPTION_PREFIX).unwrap_or(name)
}

fn entry_of(viewer: &Viewer, row: &StandaloneSubscription) -> Option<Entry> {
    let row = &row.subscription.base;
    let Annotation { creator, definition } = Annotation::read(&row.annotations)?;
    let given = GivenName::read(&row.annotations);
    let is_durable = !row.name.starts_with('~') && !row.settings.auto_delete;
    let id = viewer.id(KIND.name, name_of(&row.queue));
    let mut object = Object::new(id.clone())
        .with_stored(Stored::Subscription(row.queue.clone()))
        .with_field("topic", &*definition.topic)
        .with_field("client_id", Value::text_or_empty(&given.client_id))
        .with_field("durable", is_durable);
    object.aliases.extend(Some(given.name).filter(|name| !name.is_empty()));
    let mut entry = Entry::new(object, FileForm::Native);
    let expires = row.settings.expires.filter(|_| is_durable);
    entry.facts = vec![
        Field::new("selector", Value::text_or_empty(&definition.selector)),
        Field::new("shared", definition.shared),
        Field::new("no_local", definition.no_local),
        Field::new("timeout", expires.map_or(Value::Empty, |time| Value::Duration(time.as_millis() as u64))),
        Field::new("user", Value::text_or_empty(&creator)),
    ];
    entry.edges.push(Edge::new(definition.topic, id, definition.selector));
    Some(entry)
}
