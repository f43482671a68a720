//! Schemas as objects for operators, `export` and `apply`. Revisions keep their ids, since topics and
//! programs refer to them. Applying a file only adds revisions, because waiting messages may need the others.

use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_gateway::Resource;
use phalanx_gateway::catalog_objects::{Entry, FileForm, Plan, Selection, check_keys};
use phalanx_gateway::objects::{Definition, ObjectError, Spec, Value as Cell};
use serde_json::{Value, json};

use super::AnnotatedSchema;
use super::changes::{REVISIONS_MAX, check_addition, commit, create};
use super::store::{SCHEMA_KIND, Store, StoredSchema};
use super::validation::Draft;
use crate::api::iam::Policy;
use crate::api::{self, SchemaView};
use crate::errors::OrStatus as _;
use crate::names::{SchemaName, is_id};
use crate::objects::spec::{self, IAM_POLICY};
use crate::objects::{ProjectView, Refusal, SCHEMA, invalid, object_error};
use crate::resource::annotations::Annotated as _;

const TYPE: &str = "type";
/// The oldest first.
const REVISIONS: &str = "revisions";
const REVISION_ID: &str = "revisionId";
const DEFINITION: &str = "definition";

/// A revision to add, and the number that its id must have.
type Addition = (api::Schema, Option<u32>);

pub(crate) async fn entries(view: &ProjectView<'_>, selection: Selection<'_>) -> Result<Vec<Entry>, Refusal> {
    let client = view.call.own_client(view.project)?;
    let records = match selection.name {
        _ if !view.call.allows(AccessAction::Observe, Resource::Namespace(client.namespace())) => Vec::new(),
        Some(id) if !is_id(id) => Vec::new(),
        Some(id) => Vec::from_iter(client.records().get(SCHEMA_KIND, id).await.or_status()?),
        None => client.records().list(SCHEMA_KIND, "").await.or_status()?,
    };
    let mut entries = Vec::new();
    for record in records {
        let store = Store::new(&view.call, SchemaName::new(view.project, &record.key))?;
        let schema = StoredSchema::decode(&record)?;
        let language = store.resource(&schema, &schema.revisions[0], SchemaView::Basic).await?.r#type();
        let object = view
            .object(SCHEMA, &record.key)
            .with_field(TYPE, language.as_str_name())
            .with_field(REVISIONS, schema.revisions.len() as u64)
            .with_field("changed", Cell::Time(schema.revisions[0].created_ms));
        let mut entry = Entry::new(object, FileForm::Definition);
        if selection.query.is_none() {
            let mut revisions = Vec::new();
            for revision in schema.revisions.iter().rev() {
                revisions
                    .push(json!({ REVISION_ID: revision.id, DEFINITION: store.read_text(revision).await? }));
            }
            let annotated = AnnotatedSchema::read(&view.call, &store.name.to_string()).await?;
            entry.spec = spec::write_policy(&Policy::load(&annotated.annotations)?)?;
            entry.spec.insert(TYPE.to_owned(), language.as_str_name().into());
            entry.spec.insert(REVISIONS.to_owned(), revisions.into());
        }
        entries.push(entry);
    }
    Ok(entries)
}

pub(crate) async fn plan<'a>(
    view: ProjectView<'a>,
    definition: &Definition,
    current: Option<&'a Spec>,
) -> Result<Plan<'a>, Refusal> {
    check_keys(&definition.spec, &[TYPE, DEFINITION, REVISIONS, IAM_POLICY])?;
    let store = Store::new(&view.call, SchemaName::parse(&view.path(SCHEMA, &definition.name))?)?;
    view.viewer.require(AccessAction::Manage, &definition.name)?;
    let policy = spec::read_policy(&definition.spec)?;
    let additions = additions(&definition.spec, current)?;
    check_additions(&view, &store, &additions).await?;
    let mut changed = Vec::from_iter((!additions.is_empty()).then(|| REVISIONS.to_owned()));
    if spec::write_policy(&policy)?.get(IAM_POLICY) != current.and_then(|spec| spec.get(IAM_POLICY)) {
        changed.push(IAM_POLICY.to_owned());
    }
    let write = async move {
        for (index, (resource, number)) in additions.into_iter().enumerate() {
            if index == 0 && current.is_none() {
                create(&view.call, &store, resource, number).await.map_err(object_error)?;
            } else {
                commit(&view.call, &store, resource, number).await.map_err(object_error)?;
            }
        }
        spec::store_policy(&view.call, store.name.to_string(), policy, current).await
    };
    Ok(Plan::new(changed, Box::pin(write)))
}

/// A revision without an id is known by its text.
fn additions(wanted: &Spec, current: Option<&Spec>) -> Result<Vec<Addition>, Refusal> {
    let language = wanted.get(TYPE).and_then(Value::as_str).unwrap_or_default().to_uppercase();
    let r#type = api::schema::Type::from_str_name(&language)
        .ok_or_else(|| invalid("type must be AVRO or PROTOCOL_BUFFER"))?;
    if current.is_some_and(|current| current[TYPE] != language) {
        return Err(ObjectError::Conflict("type cannot change".to_owned()).into());
    }
    let revisions = match (wanted.get(REVISIONS), wanted.get(DEFINITION)) {
        (Some(Value::Array(all)), None) if (1..=REVISIONS_MAX).contains(&all.len()) => all,
        (None, Some(text)) => &vec![json!({ DEFINITION: text })],
        _ => return Err(invalid(format!("it needs either a definition, or 1 to {REVISIONS_MAX} revisions"))),
    };
    let known = current.and_then(|current| current[REVISIONS].as_array()).map_or(&[][..], |known| known);
    let mut additions = Vec::new();
    for revision in revisions {
        let (Some(table), Some(text)) = (revision.as_object(), revision[DEFINITION].as_str()) else {
            return Err(invalid("a revision needs a definition, as a text"));
        };
        check_keys(table, &[REVISION_ID, DEFINITION])?;
        let id = table.get(REVISION_ID);
        if !known.iter().any(|one| one[DEFINITION] == text && id.is_none_or(|id| one[REVISION_ID] == *id)) {
            let number =
                id.map(|id| number_of(id).ok_or_else(|| invalid("a revisionId is a text like 0a1b2c3d")));
            let resource =
                api::Schema { r#type: r#type.into(), definition: text.to_owned(), ..api::Schema::default() };
            additions.push((resource, number.transpose()?));
        }
    }
    Ok(additions)
}

fn number_of(id: &Value) -> Option<u32> {
    u32::from_str_radix(id.as_str()?, 16).ok().filter(|number| *id == format!("{number:08x}"))
}

async fn check_additions(
    view: &ProjectView<'_>,
    store: &Store,
    additions: &[Addition],
) -> Result<(), Refusal> {
    let stored = store.find().await?;
    if stored.as_ref().is_some_and(|stored| stored.revisions.len() + additions.len() > REVISIONS_MAX) {
        return Err(invalid(format!("a schema has at most {REVISIONS_MAX} revisions")));
    }
    let mut next = stored.as_ref().map(|stored| stored.next_revision);
    let mut earlier = Vec::new();
    for (resource, number) in additions {
        // The first id of a schema is random, and in the lower half.
        let taken = number.or(next).unwrap_or(u32::MAX / 2);
        if Some(taken) < next || taken == u32::MAX {
            let why = format!("revision {taken:08x} cannot be added: ids rise, and a revision never changes");
            return Err(ObjectError::Conflict(why).into());
        }
        next = Some(taken + 1);
        let draft = Draft::parse(&view.call, resource.clone()).await?;
        if let Some(stored) = &stored {
            check_addition(&view.call, store, stored, &draft).await?;
        }
        let others: Vec<Arc<_>> = earlier.clone();
        earlier.push(Arc::clone(&draft.definition));
        let check = move || others.iter().try_for_each(|other| draft.definition.check_compatible(other));
        let checked = view.call.state.schemas.admin_workers.run(check).await?;
        checked.map_err(|why| invalid(format!("its revisions are incompatible: {why}")))?;
    }
    Ok(())
}
