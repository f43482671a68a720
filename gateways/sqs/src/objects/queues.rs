//! Queues with their URL, ARN and attributes.

use phalanx_client::Queue;
use phalanx_gateway::catalog_objects::{Entry, FileForm, Selection, Viewer};
use phalanx_gateway::objects::{Field, Object, ObjectError, Stored};
use serde_json::json;

use super::{QUEUE, searched_arn, spec_of};
use crate::actions::tags;
use crate::call::Call;
use crate::message::headers;
use crate::queue::attributes::{self, ATTRIBUTES, Form};
use crate::queue::{name, store};
use crate::region::naming::plain;

/// Clients can use any queue with a valid name. Lists leave out those of others, unless a URL or ARN asks.
pub(super) async fn entries(
    call: &Call,
    viewer: &Viewer,
    selection: Selection<'_>,
) -> Result<Vec<Entry>, ObjectError> {
    let searched = searched_arn(call, selection.search()).map(|arn| arn.resource);
    let named = selection.name.or(searched.as_deref());
    let mut entries = Vec::new();
    for queue in viewer.queues(named.or(selection.stored_name())).await? {
        if !name::is_valid(&plain(&queue.name)) || named.is_none() && !is_of_sqs(&queue) {
            continue;
        }
        let arn = call.arn("sqs", &call.account, &queue.name);
        let object = Object::new(viewer.id(QUEUE, &queue.name))
            .with_alias(call.queue_url(&call.account, &queue.name))
            .with_alias(arn.to_string())
            .with_stored(Stored::Queue(queue.name.clone()));
        let mut entry = Entry::new(object, FileForm::Native);
        if selection.name.is_some() {
            let mut values = attributes::read(&store::find(&viewer.client, &queue.name).await?, &arn);
            for (name, ..) in ATTRIBUTES.iter().filter(|(_, _, form, _)| !matches!(form, Form::Computed)) {
                entry.facts.extend(values.remove(name).map(|value| Field::new(*name, value)));
            }
            entry.spec = spec_of(json!({ "Tags": tags::read(&queue.annotations) }));
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// A queue without attributes has no annotation, only the settings that `CreateQueue` gives it.
pub(crate) fn is_of_sqs(queue: &Queue) -> bool {
    queue.settings.fair_by.as_deref() == Some(headers::TENANT)
        || name::is_fifo(&queue.name)
        || queue.annotations.keys().any(|key| key.starts_with("sqs."))
}
