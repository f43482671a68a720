//! Aliases, topic objects and reserved names. A name is visible to anyone who may observe its target.

use std::collections::BTreeMap;

use phalanx_client::AccessAction;
use phalanx_gateway::catalog_objects::{
    Entry, FileForm, Plan, Viewer, changed_keys, check_keys, unless_missing,
};
use phalanx_gateway::objects::{Definition, Edge, Object, ObjectError, ObjectId, Spec, Stored, Value};
use phalanx_gateway::{Callers, Resource};
use phalanx_gateway_amqp10_kit::names::{ALIAS_KIND, Alias, RESERVED_KIND, TOPIC_OBJECT_KIND};
use phalanx_gateway_amqp10_kit::topics;
use phalanx_levels::Feature;

use super::{ALIAS, RESERVATION, TOPIC};

const TOPIC_STRING: &str = "TOPICSTR";
const TARGET: &str = "TARGET";
const TARGET_TYPE: &str = "TARGTYPE";
/// The object that an import has left out, such as `QREMOTE(A)`.
const OBJECT: &str = "OBJECT";
/// Longer than IBM's 48, since a target may be any queue of Phalanx.
const NAME_BYTES_MAX: usize = 255;

/// The named objects of a namespace that the viewer may see, by name.
#[derive(Default)]
pub(super) struct NamedObjects {
    topics: BTreeMap<String, String>,
    aliases: BTreeMap<String, Alias>,
}

impl NamedObjects {
    pub(super) async fn read(callers: &Callers, viewer: &Viewer) -> Result<Self, ObjectError> {
        let records = callers.own().in_namespace(viewer.namespace()).records();
        let may_see = |name: &str| viewer.allows(AccessAction::Observe, name);
        let mut named = Self::default();
        for record in records.list(TOPIC_OBJECT_KIND, "").await? {
            let topic = String::from_utf8_lossy(&record.value).into_owned();
            named.topics.extend(may_see(&topics::rule_name(&topic)).then_some((record.key, topic)));
        }
        for record in records.list(ALIAS_KIND, "").await? {
            let alias =
                Alias::from_record(&String::from_utf8_lossy(&record.value)).filter(|alias| match alias {
                    Alias::Queue(queue) => may_see(queue),
                    // Its topic object may be missing.
                    Alias::TopicObject(topic) => named.topics.contains_key(topic) || may_see(&record.key),
                });
            named.aliases.extend(alias.map(|alias| (record.key, alias)));
        }
        Ok(named)
    }

    /// The names of the topic objects. People write `dev/` for the node `dev`.
    pub(super) fn topics_by_string(&self) -> BTreeMap<&str, &str> {
        self.topics.iter().map(|(name, topic)| (topic.trim_end_matches('/'), name.as_str())).collect()
    }

    pub(super) fn topic_entries(&self, viewer: &Viewer) -> Vec<Entry> {
        let entry = |(name, topic): (&String, &String)| {
            let object = Object::new(viewer.id(TOPIC, name))
                .with_alias(topic)
                .with_field("topic_string", topic.as_str());
            let mut entry = Entry::new(object, FileForm::Definition);
            entry.spec.insert(TOPIC_STRING.to_owned(), topic.as_str().into());
            entry
        };
        self.topics.iter().map(entry).collect()
    }

    pub(super) fn alias_entries(&self, viewer: &Viewer) -> Vec<Entry> {
        let entry = |(name, alias): (&String, &Alias)| {
            let id = viewer.id(ALIAS, name);
            let target: Value = match alias {
                Alias::Queue(queue) => Stored::Queue(queue.clone()).into(),
                Alias::TopicObject(topic) => viewer.id(TOPIC, topic).into(),
            };
            let object = Object::new(id.clone()).with_field("stands_for", target.clone());
            let mut entry = Entry::new(object, FileForm::Definition);
            entry.edges.push(Edge::new(id, target, "alias"));
            entry.spec = alias_spec(alias);
            entry
        };
        self.aliases.iter().map(entry).collect()
    }
}

pub(super) async fn reservation_entries(
    callers: &Callers,
    viewer: &Viewer,
) -> Result<Vec<Entry>, ObjectError> {
    let records = callers.own().in_namespace(viewer.namespace()).records();
    let mut entries = Vec::new();
    for record in records.list(RESERVED_KIND, "").await? {
        if viewer.allows(AccessAction::Observe, &record.key) {
            let title = String::from_utf8_lossy(&record.value).into_owned();
            let object =
                Object::new(viewer.id(RESERVATION, &record.key)).with_field("left_out", title.as_str());
            let mut entry = Entry::new(object, FileForm::Definition);
            entry.spec.insert(OBJECT.to_owned(), title.into());
            entries.push(entry);
        }
    }
    Ok(entries)
}

pub(super) async fn plan<'a>(
    callers: &Callers,
    viewer: &'a Viewer,
    definition: &'a Definition,
    current: Option<&Spec>,
) -> Result<Plan<'a>, ObjectError> {
    let Definition { kind, name, spec, .. } = definition;
    check_name(name)?;
    let (value, wanted) = match kind.as_str() {
        TOPIC => (read_topic(spec)?.to_owned(), spec.clone()),
        ALIAS => read_alias(spec).map(|alias| (alias.to_record(), alias_spec(&alias)))?,
        RESERVATION => {
            check_keys(spec, &[OBJECT])?;
            (text(spec, OBJECT)?.to_owned(), spec.clone())
        }
        _ => return Err(ObjectError::Invalid(format!("a file declares a {kind} of IBM MQ as a native one"))),
    };
    if current != Some(&wanted) {
        check_manages(callers, viewer)?;
        let feature = if kind == RESERVATION { Feature::Reservations } else { Feature::Amqp10 };
        if !callers.features().has(feature) {
            return Err(ObjectError::Conflict(format!("it needs feature level {}", feature.level())));
        }
        if kind == ALIAS && unless_missing(viewer.client.admin().kind_of(name).await)?.is_some() {
            return Err(ObjectError::Conflict("a queue or topic has that name".to_owned()));
        }
    }
    let write =
        async move { Ok(viewer.client.records().put(record_kind(kind), name, value, None).await.map(drop)?) };
    let excludes = if kind == ALIAS {
        vec![Stored::Queue(name.clone()), Stored::Topic(name.clone())]
    } else {
        Vec::new()
    };
    Ok(Plan::new(changed_keys(current, &wanted), Box::pin(write)).excluding(excludes))
}

pub(super) async fn remove(
    callers: &Callers,
    viewer: &Viewer,
    id: &ObjectId,
    is_preview: bool,
) -> Result<(), ObjectError> {
    check_manages(callers, viewer)?;
    if !is_preview {
        viewer.client.records().delete(record_kind(&id.kind), &id.name, None).await?;
    }
    Ok(())
}

fn record_kind(kind: &str) -> &'static str {
    match kind {
        ALIAS => ALIAS_KIND,
        RESERVATION => RESERVED_KIND,
        _ => TOPIC_OBJECT_KIND,
    }
}

fn check_manages(callers: &Callers, viewer: &Viewer) -> Result<(), ObjectError> {
    let namespace = viewer.namespace();
    if callers.allows(&viewer.caller, AccessAction::Manage, Resource::Namespace(namespace), None) {
        return Ok(());
    }
    Err(ObjectError::Denied(format!("this needs the right to manage namespace {namespace}")))
}

fn alias_spec(alias: &Alias) -> Spec {
    let (target_type, target) = match alias {
        Alias::Queue(name) => ("QUEUE", name),
        Alias::TopicObject(name) => ("TOPIC", name),
    };
    Spec::from_iter([
        (TARGET.to_owned(), target.as_str().into()),
        (TARGET_TYPE.to_owned(), target_type.into()),
    ])
}

fn read_alias(spec: &Spec) -> Result<Alias, ObjectError> {
    check_keys(spec, &[TARGET, TARGET_TYPE])?;
    let target = text(spec, TARGET)?.to_owned();
    check_name(&target)?;
    let target_type = if spec.contains_key(TARGET_TYPE) { text(spec, TARGET_TYPE)? } else { "QUEUE" };
    match target_type.to_uppercase().as_str() {
        "QUEUE" => Ok(Alias::Queue(target)),
        "TOPIC" => Ok(Alias::TopicObject(target)),
        _ => Err(ObjectError::Invalid(format!("{TARGET_TYPE} is QUEUE or TOPIC, not {target_type:?}"))),
    }
}

fn read_topic(spec: &Spec) -> Result<&str, ObjectError> {
    check_keys(spec, &[TOPIC_STRING])?;
    let topic = text(spec, TOPIC_STRING)?;
    topics::routing_key(topic).map_err(|error| ObjectError::Invalid(format!("{TOPIC_STRING}: {error}")))?;
    Ok(topic)
}

fn text<'a>(spec: &'a Spec, key: &str) -> Result<&'a str, ObjectError> {
    spec.get(key)
        .and_then(|value| value.as_str())
        .ok_or_else(|| ObjectError::Invalid(format!("it needs {key}, as text")))
}

fn check_name(name: &str) -> Result<(), ObjectError> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(ObjectError::Invalid(format!("a name has 1 to {NAME_BYTES_MAX} bytes, and no control characters")))
}
