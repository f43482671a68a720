//! Administrative subscriptions. Each is listed under the nearest topic object above its topic string.

use phalanx_client::{AccessAction, Binding, Error as ClientError};
use phalanx_gateway::Callers;
use phalanx_gateway::catalog_objects::{Entry, FileForm, Viewer, unless_missing};
use phalanx_gateway::objects::{Edge, Field, Object, ObjectError, ObjectId, Stored, Value};
use phalanx_gateway_amqp10_kit::topics::{self, TREE};

use super::names::NamedObjects;
use super::{SUBSCRIPTION, TOPIC};
use crate::import::{feed_name, subscription_name};

/// The one that is `wanted` also has its counts.
pub(super) async fn entries(
    viewer: &Viewer,
    named: &NamedObjects,
    wanted: Option<&str>,
) -> Result<Vec<Entry>, ObjectError> {
    let by_string = named.topics_by_string();
    let mut entries = Vec::new();
    for binding in bindings(viewer).await? {
        let topic = topic_string(&binding);
        let mut above = std::iter::successors(Some(topic.as_str()), |rest| Some(rest.rsplit_once('/')?.0));
        let parent = above.find_map(|string| by_string.get(string)).map(|name| viewer.id(TOPIC, name));
        let mut entry = entry(viewer, &binding, topic, parent);
        if wanted == Some(&entry.object.id.name) {
            let info = viewer.client.admin().binding_info(TREE, &binding.name).await.ok();
            let waiting = Value::count_or_unknown(info.map(|info| info.waiting));
            entry.object.fields.push(Field::new("waiting", waiting));
        }
        entries.push(entry);
    }
    Ok(entries)
}

pub(super) async fn remove(
    callers: &Callers,
    viewer: &Viewer,
    id: &ObjectId,
    is_preview: bool,
) -> Result<(), ObjectError> {
    viewer.require(AccessAction::Manage, TREE)?;
    let found =
        bindings(viewer).await?.into_iter().rfind(|binding| subscription_name(&binding.name) == id.name);
    let binding = found.ok_or_else(|| ObjectError::not_found(id))?;
    if !is_preview {
        let admin = viewer.client.admin();
        // The feed goes first, since a retry could no longer find it. Only its deletion needs a permission.
        let feed = feed_name(&binding.name);
        match callers.own().in_namespace(viewer.namespace()).admin().standalone_subscription(&feed).await {
            Ok(_) => admin.delete_subscription("", &feed).await?,
            Err(error) if error.is_queue_missing() || matches!(error, ClientError::Invalid { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        admin.delete_binding(TREE, &binding.name).await?;
    }
    Ok(())
}

async fn bindings(viewer: &Viewer) -> Result<Vec<Binding>, ObjectError> {
    if !viewer.allows(AccessAction::Observe, TREE) {
        return Ok(Vec::new());
    }
    Ok(unless_missing(viewer.client.admin().list_bindings(TREE).await)?.unwrap_or_default())
}

fn topic_string(binding: &Binding) -> String {
    match binding.conditions.pattern.as_str() {
        "" => "#".to_owned(),
        // A star of the topic string itself is still escaped here.
        pattern => topics::topic_string(&pattern.replace('*', "+")),
    }
}

fn entry(viewer: &Viewer, binding: &Binding, topic: String, parent: Option<ObjectId>) -> Entry {
    let id = viewer.id(SUBSCRIPTION, &subscription_name(&binding.name));
    let destination = Stored::Queue(binding.target.clone());
    let object = Object::new(id.clone())
        .with_alias(&topic)
        .with_field("topic_string", topic.as_str())
        .with_field("destination", destination.clone())
        .with_field("filter", Value::text_or_empty(&binding.conditions.filter))
        .with_field("state", binding.state.as_str());
    let mut entry = Entry::new(object, FileForm::Native);
    let source = parent.clone().map_or_else(|| "topic tree".into(), Value::Object);
    entry.edges = vec![Edge::new(source, id.clone(), topic), Edge::new(id, destination, "")];
    entry.object.parent = parent;
    entry
}
