//! Topics as objects for operators, `export` and `apply`.

use phalanx_client::{AccessAction, Annotations, Extended};
use phalanx_gateway::catalog_objects::{Entry, FileForm, Plan, Selection, SettingValues, changed_keys};
use phalanx_gateway::objects::{Definition, Spec, Stored};

use super::calls::{MUTABLE, check, new_settings};
use super::{Row, Topic, create_topic, retention, update_topic};
use crate::api::iam::Policy;
use crate::names::{SchemaName, TopicName, is_id};
use crate::objects::{ProjectView, Refusal, SCHEMA, TOPIC, object_error, owner_of, spec};
use crate::resource::annotations::Annotated as _;
use crate::resource::mask::Mask;
use crate::{api, schemas};

pub(crate) async fn entries(view: &ProjectView<'_>, selection: Selection<'_>) -> Result<Vec<Entry>, Refusal> {
    let mut entries = Vec::new();
    for row in view.viewer.topics(selection.name.or(selection.stored_name())).await? {
        let stored = Stored::Topic(row.name.clone());
        let is_own = owner_of(&stored, &row.annotations).is_some();
        let object = view.object(TOPIC, &row.name).with_stored(stored);
        let is_named = selection.name.is_some() || selection.search().ends_with(&object.aliases[0]);
        if is_id(&row.name) && (is_own || is_named) {
            let mut entry = Entry::new(object, if is_own { FileForm::Definition } else { FileForm::Native });
            if selection.query.is_none() {
                add_spec(view, &row, &mut entry).await?;
            }
            entries.push(entry);
        }
    }
    Ok(entries)
}

pub(crate) fn plan<'a>(
    view: ProjectView<'a>,
    definition: &Definition,
    current: Option<&'a Spec>,
) -> Result<Plan<'a>, Refusal> {
    let path = view.path(TOPIC, &definition.name);
    view.viewer.require(AccessAction::Manage, &TopicName::parse(&path)?.id)?;
    let mut topic = api::Topic { name: path.clone(), ..spec::read(&definition.spec)? };
    let policy = spec::read_policy(&definition.spec)?;
    check(&topic, &Mask::of(MUTABLE))?;
    if let Some(settings) = &mut topic.schema_settings {
        view.expand(SCHEMA, &mut settings.schema);
        SchemaName::parse(&settings.schema)?;
    }
    let changed = changed_keys(current, &spec_of(&view, topic.clone(), &policy)?);
    let update_mask = spec::update_mask(&api::Topic::descriptor(), &changed, MUTABLE)?;
    let mut needs = Vec::new();
    if let Some(settings) = &topic.schema_settings
        && (current.is_none() || changed.iter().any(|key| key == "schemaSettings"))
    {
        let schema = SchemaName::parse(&settings.schema)?;
        needs.push(view.id_in(&schema.project, SCHEMA, &schema.id)?);
    }
    let implied = SettingValues::of(&Extended::from(new_settings(&view.call)));
    let rows = vec![(Stored::Topic(definition.name.clone()), implied)];
    let write = async move {
        if current.is_none() {
            create_topic(&view.call, topic).await.map_err(object_error)?;
        } else if update_mask.is_some() {
            let request = api::UpdateTopicRequest { topic: Some(topic), update_mask };
            update_topic(&view.call, request).await.map_err(object_error)?;
        }
        spec::store_policy(&view.call, path, policy, current).await
    };
    Ok(Plan::new(changed, Box::pin(write)).storing(rows).needing(needs))
}

async fn add_spec(view: &ProjectView<'_>, row: &Row, entry: &mut Entry) -> Result<(), Refusal> {
    let Topic { mut resource, schema_uid, .. } = Topic::new(&TopicName::new(view.project, &row.name), row)?;
    let mut settings = new_settings(&view.call);
    if check(&resource, &Mask::of(MUTABLE)).is_ok() {
        // It follows from the topic's own time and those of its subscriptions.
        retention::set(&mut settings, &mut Annotations::new(), row.settings.retain);
    } else {
        // An operator has set a time that Pub/Sub does not allow. The overlay carries it.
        resource.message_retention_duration = None;
    }
    if let Some(schema) = &mut resource.schema_settings
        && !schemas::narrow(&view.call, schema, &schema_uid).await?
    {
        // No call makes a topic whose schema is gone.
        entry.file_form = FileForm::Native;
    }
    entry.implied = vec![SettingValues::of(&Extended::from(settings))];
    entry.spec = spec_of(view, resource, &Policy::load(&row.annotations)?)?;
    Ok(())
}

fn spec_of(view: &ProjectView<'_>, mut topic: api::Topic, policy: &Policy) -> Result<Spec, Refusal> {
    if let Some(settings) = &mut topic.schema_settings {
        view.shorten(SCHEMA, &mut settings.schema);
    }
    spec::write(&topic.to_dynamic(), policy)
}
