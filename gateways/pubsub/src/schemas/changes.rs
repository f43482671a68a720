//! The calls that change schemas. Each takes effect by one conditional write, and is confirmed once no
//! gateway can still be using the earlier state.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;
use tonic::Status;

use super::cache::STALENESS_MAX;
use super::store::{Revision, Store, StoredSchema, split_revision};
use super::validation::Draft;
use crate::api::SchemaView;
use crate::names::{already_exists, parse_project};
use crate::{Call, api};

pub(super) const REVISIONS_MAX: usize = 20;
/// Attempts of a change while others change the same schema.
const ATTEMPTS_MAX: usize = REVISIONS_MAX;

pub(crate) async fn create_schema(
    call: &Call,
    request: api::CreateSchemaRequest,
) -> Result<api::Schema, Status> {
    parse_project(&request.parent)?;
    let store = Store::for_changing(call, &format!("{}/schemas/{}", request.parent, request.schema_id))?;
    create(call, &store, request.schema.unwrap_or_default(), None).await
}

/// `number` is that of the revision's id, if a file gives one.
pub(super) async fn create(
    call: &Call,
    store: &Store,
    resource: api::Schema,
    number: Option<u32>,
) -> Result<api::Schema, Status> {
    let Draft { language, text, .. } = Draft::parse(call, resource).await?;
    if store.find().await?.is_some() {
        return Err(already_exists(&store.name.id));
    }
    let random = store.client.random_id().to_u128();
    let mut schema = StoredSchema {
        uid: format!("{random:032x}"),
        language,
        next_revision: number.unwrap_or(random as u32 / 2),
        revisions: Vec::new(),
        annotations: BTreeMap::new(),
        version: 0,
    };
    schema.push(&store.write_text(&text).await?, text.len());
    // The write may have been repeated after a lost response, and then have met a later change.
    if !store.save(&schema).await? {
        let winner = store.find().await?.ok_or_else(contended)?;
        if winner.uid != schema.uid {
            store.sweep(&winner.revisions, &schema.revisions).await;
            return Err(already_exists(&store.name.id));
        }
    }
    store.resource(&schema, &schema.revisions[0], SchemaView::Full).await
}

pub(crate) async fn commit_schema(
    call: &Call,
    request: api::CommitSchemaRequest,
) -> Result<api::Schema, Status> {
    commit(call, &Store::for_changing(call, &request.name)?, request.schema.unwrap_or_default(), None).await
}

pub(crate) async fn rollback_schema(
    call: &Call,
    request: api::RollbackSchemaRequest,
) -> Result<api::Schema, Status> {
    let (path, in_name) = split_revision(&request.name);
    let store = Store::for_changing(call, path)?;
    let id = revision_id(&request.revision_id, in_name.unwrap_or_default())?;
    let schema = store.get().await?;
    let earlier = store.resource(&schema, schema.revision(Some(id))?, SchemaView::Full).await?;
    commit(call, &store, earlier, None).await
}

pub(crate) async fn delete_schema_revision(
    call: &Call,
    request: api::DeleteSchemaRevisionRequest,
) -> Result<api::Schema, Status> {
    let (path, in_name) = split_revision(&request.name);
    let store = Store::for_changing(call, path)?;
    let id = revision_id(in_name.unwrap_or_default(), &request.revision_id)?;
    for _ in 0..ATTEMPTS_MAX {
        let mut schema = store.get().await?;
        let removed = schema.revision(Some(id))?.clone();
        schema.revisions.retain(|revision| revision.id != id);
        let Some(newest) = schema.revisions.first() else {
            return Err(Status::failed_precondition(
                "The only revision cannot be deleted. Delete the schema.",
            ));
        };
        if store.save(&schema).await? {
            take_effect(&store, &schema, &[removed]).await;
            return store.resource(&schema, newest, SchemaView::Full).await;
        }
    }
    Err(contended())
}

pub(crate) async fn delete_schema(call: &Call, request: api::DeleteSchemaRequest) -> Result<(), Status> {
    let store = Store::for_changing(call, &request.name)?;
    for _ in 0..ATTEMPTS_MAX {
        let mut schema = store.get().await?;
        let removed = std::mem::take(&mut schema.revisions);
        if store.save(&schema).await? {
            take_effect(&store, &schema, &removed).await;
            return Ok(());
        }
    }
    Err(contended())
}

pub(super) async fn commit(
    call: &Call,
    store: &Store,
    resource: api::Schema,
    number: Option<u32>,
) -> Result<api::Schema, Status> {
    let mut schema = store.get().await?;
    let draft = Draft::parse(call, resource).await?;
    check_addition(call, store, &schema, &draft).await?;
    let text_id = store.write_text(&draft.text).await?;
    for _ in 0..ATTEMPTS_MAX {
        match number {
            Some(number) if number < schema.next_revision => break,
            _ => schema.next_revision = number.unwrap_or_else(|| schema.fresh_number()),
        }
        schema.push(&text_id, draft.text.len());
        if !store.save(&schema).await? {
            schema = store.get().await?;
        }
        if let Some(revision) = schema.revisions.iter().find(|revision| revision.text_id == text_id) {
            take_effect(store, &schema, &[]).await;
            return store.resource(&schema, revision, SchemaView::Full).await;
        }
        check_addition(call, store, &schema, &draft).await?;
    }
    Err(contended())
}

/// Compatibility is not transitive, and a topic may carry messages of all revisions.
pub(super) async fn check_addition(
    call: &Call,
    store: &Store,
    schema: &StoredSchema,
    draft: &Draft,
) -> Result<(), Status> {
    if schema.revisions.len() >= REVISIONS_MAX {
        let reason = format!("A schema has at most {REVISIONS_MAX} revisions. Delete one first.");
        return Err(Status::failed_precondition(reason));
    }
    let workers = &call.state.schemas.admin_workers;
    for revision in &schema.revisions {
        let earlier = call.state.schemas.cache.definition(store, schema.language, revision, workers).await?;
        let added = Arc::clone(&draft.definition);
        workers.run(move || added.check_compatible(&earlier)).await?.map_err(|error| {
            Status::invalid_argument(format!(
                "The definition is incompatible with revision {}: {error}.",
                revision.id
            ))
        })?;
    }
    Ok(())
}

async fn take_effect(store: &Store, schema: &StoredSchema, removed: &[Revision]) {
    sleep(STALENESS_MAX).await;
    store.sweep(&schema.revisions, removed).await;
}

fn revision_id<'a>(preferred: &'a str, other: &'a str) -> Result<&'a str, Status> {
    let id = [preferred, other].into_iter().find(|id| !id.is_empty());
    id.ok_or_else(|| Status::invalid_argument("The request names no revision."))
}

fn contended() -> Status {
    Status::aborted("Others are changing the schema. Try again.")
}
