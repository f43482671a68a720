//! Local queues, with the attributes that correspond to their settings.

use phalanx_client::{Annotations, Queue};
use phalanx_gateway::catalog_objects::{Entry, FileForm, Selection, Viewer};
use phalanx_gateway::objects::{Edge, Field, Object, ObjectError, Owner, Role, Stored, Value};
use phalanx_gateway_amqp10_kit::stored_names::{MQ_PRIORITY_ANNOTATION, MQ_TYPE_ANNOTATION};

use super::QUEUE;
use crate::{DELIVERIES_UNLIMITED, DESCRIPTION_ANNOTATION};

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    let Stored::Queue(name) = stored else { return None };
    is_defined(annotations).then(|| Owner::new(QUEUE, name, Role::Whole))
}

/// Clients can use any queue, but only those of scripts are listed as IBM MQ's.
pub(super) async fn entries(viewer: &Viewer, selection: Selection<'_>) -> Result<Vec<Entry>, ObjectError> {
    let queues = viewer.queues(selection.name.or(selection.stored_name())).await?;
    Ok(queues
        .iter()
        .filter(|queue| is_defined(&queue.annotations))
        .map(|queue| entry(viewer, queue))
        .collect())
}

fn is_defined(annotations: &Annotations) -> bool {
    [MQ_TYPE_ANNOTATION, MQ_PRIORITY_ANNOTATION, DESCRIPTION_ANNOTATION]
        .iter()
        .any(|key| annotations.contains_key(*key))
}

fn entry(viewer: &Viewer, queue: &Queue) -> Entry {
    let annotation =
        |key: &str| queue.annotations.get(key).map(|value| String::from_utf8_lossy(value).into_owned());
    let settings = &queue.settings;
    let stored = Stored::Queue(queue.name.clone());
    let object = Object::new(viewer.id(QUEUE, &queue.name))
        .with_stored(stored.clone())
        .with_field("description", annotation(DESCRIPTION_ANNOTATION).map_or(Value::Empty, Value::Text));
    let backout_queue = settings.dead_letter.clone().map(Stored::Queue);
    let threshold = settings.max_deliveries.filter(|count| *count != DELIVERIES_UNLIMITED);
    let mut entry = Entry::new(object, FileForm::Native);
    entry.facts = vec![
        Field::new("MAXDEPTH", Value::count_or_unknown(settings.length_max)),
        Field::new("MAXMSGL", settings.body_bytes_max.map_or(Value::Unknown, Value::Bytes)),
        Field::new("BOTHRESH", threshold.map_or(Value::Empty, |count| Value::Count(count.into()))),
        Field::new("BOQNAME", backout_queue.clone().map_or(Value::Empty, Value::Stored)),
        Field::new(
            "CAPEXPRY",
            settings.ttl.map_or(Value::Empty, |ttl| Value::Duration(ttl.as_millis() as u64)),
        ),
        Field::new("DEFPRTY", annotation(MQ_PRIORITY_ANNOTATION).as_deref().unwrap_or("0")),
        Field::new("SHARE", !settings.exclusive),
    ];
    entry.edges.extend(backout_queue.map(|target| Edge::new(stored, target, "backed out")));
    entry
}
