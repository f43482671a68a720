//! Topics as objects for operators, `export` and `apply`.

use phalanx_client::{AccessAction, Annotations, Extended};
use phalanx_gateway::catalog_objects::{
    Entry, FileForm, Plan, Selection, SettingValues, Viewer, changed_keys, check_keys,
};
use phalanx_gateway::objects::{Definition, Object, ObjectError, Owner, Role, Spec, Stored};
use serde_json::json;

use super::naming::{TOPIC_SUFFIX, stored_name};
use super::{
    NAME_ANNOTATION, archive, attributes, delete_with_archive, edit, find_or_create, namesake,
    new_annotations,
};
use crate::actions::tags;
use crate::call::Call;
use crate::config::is_region;
use crate::objects::{TOPIC, spec_of, texts};
use crate::queue::name;
use crate::region;
use crate::region::naming::plain;
use crate::sns::{ANNOTATION, read_attributes, subscription, topic_of_arn};

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    // Its name alone must not make a cluster without this gateway ask for it.
    let is_marked =
        annotations.keys().any(|key| key.starts_with("sns.") || key.starts_with(tags::ANNOTATION));
    match stored {
        Stored::Topic(native) if is_marked => {
            Some(Owner::new(TOPIC, name_of(native, annotations)?, Role::Whole))
        }
        Stored::Subscription(native) => subscription::object::owner_of(native, annotations),
        _ => None,
    }
}

pub(crate) async fn entries(
    call: &Call,
    viewer: &Viewer,
    selection: Selection<'_>,
) -> Result<Vec<Entry>, ObjectError> {
    let named = match selection.name {
        Some(name) => Some(stored_name(&call.state, viewer.namespace(), name).await?),
        None => None,
    };
    let mut entries = Vec::new();
    for topic in viewer.topics(named.as_deref().or(selection.stored_name())).await? {
        let Some(name) = name_of(&topic.name, &topic.annotations) else { continue };
        let object = Object::new(viewer.id(TOPIC, name))
            .with_alias(call.arn("sns", &call.account, name).to_string())
            .with_stored(Stored::Topic(topic.name.clone()));
        // Version 0.1 has stored attributes that are refused now.
        let is_valid = attributes::check(read_attributes(&topic.annotations), name::is_fifo(name)).is_ok();
        let mut entry = Entry::new(object, if is_valid { FileForm::Definition } else { FileForm::Native });
        entry.spec = spec(&topic.annotations);
        entry.implied =
            vec![SettingValues::of(&Extended::from(archive::implied_settings(&topic.annotations)))];
        let misplaced = Box::pin(namesake::trouble(call, &topic, name)).await?;
        entry.object.trouble = misplaced.or_else(|| archive::trouble(&topic.annotations, &topic.settings));
        entries.push(entry);
    }
    Ok(entries)
}

pub(crate) async fn plan(
    call: Call,
    viewer: &Viewer,
    definition: &Definition,
    current: Option<&Spec>,
) -> Result<Plan<'static>, ObjectError> {
    check_keys(&definition.spec, &["Attributes", "Region", "Tags"])?;
    let name = &definition.name;
    let mut given = texts(&definition.spec, "Attributes")?;
    given.entry(attributes::FIFO_TOPIC.to_owned()).or_insert_with(|| name::is_fifo(name).to_string());
    let mut wanted = new_annotations(name, given)?;
    tags::add(texts(&definition.spec, "Tags")?, &mut wanted)?;
    // A file that names no region leaves the topic where it is.
    if let Some(given) = definition.spec.get("Region").or_else(|| current?.get("Region")) {
        let given = given.as_str().filter(|text| is_region(text));
        let given = given.ok_or_else(|| ObjectError::Invalid("Region must be like us-east-1".to_owned()))?;
        wanted.insert(region::ANNOTATION.to_owned(), given.to_owned().into());
    }
    let topic = topic_of_arn(&call, call.arn("sns", &call.account, name)).await?;
    viewer.require(AccessAction::Manage, &topic.name)?;
    let changed = changed_keys(current, &spec(&wanted));
    let rows = vec![(Stored::Topic(topic.name.clone()), SettingValues::default())];
    let write = async move {
        if find_or_create(&topic, &wanted).await?.annotations != wanted {
            let replace = |annotations: &mut Annotations| {
                annotations
                    .retain(|key, _| !key.starts_with(ANNOTATION) && !key.starts_with(tags::ANNOTATION));
                annotations.extend(wanted);
                Ok(())
            };
            edit(&topic, replace).await?;
        }
        call.state.sns.topics.forget(&topic);
        Ok(())
    };
    Ok(Plan::new(changed, Box::pin(write)).storing(rows).adopting())
}

/// An operator has confirmed the loss of all messages, so an archive does not prevent this.
pub(crate) async fn remove(call: &Call, name: &str) -> Result<(), ObjectError> {
    let topic = topic_of_arn(call, call.arn("sns", &call.account, name)).await?;
    Box::pin(delete_with_archive(call, topic)).await?;
    Ok(())
}

/// `None`: no client of SNS can name this topic of Phalanx.
pub(in crate::sns) fn name_of<'a>(native: &'a str, annotations: &'a Annotations) -> Option<&'a str> {
    let stem = native.strip_suffix(TOPIC_SUFFIX)?;
    let name = annotations.get(NAME_ANNOTATION).map_or(Ok(stem), |name| str::from_utf8(name)).ok()?;
    name::has_valid_characters(&plain(name)).then_some(name)
}

fn spec(annotations: &Annotations) -> Spec {
    let mut attributes = read_attributes(annotations);
    // The name says it.
    attributes.remove(attributes::FIFO_TOPIC);
    let region = region::creator(annotations);
    spec_of(json!({ "Attributes": attributes, "Region": region, "Tags": tags::read(annotations) }))
}
