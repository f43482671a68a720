//! Schemas: their revisions, and the check of published messages.
//!
//! Whoever may do anything in a namespace may read its schemas, since publishers and subscribers need them.
//! Changing one needs `manage` on its id.

mod annotated;
mod avro;
mod cache;
mod changes;
mod definition;
mod input;
pub(crate) mod object;
mod protobuf;
mod queries;
mod store;
#[cfg(test)]
mod tests;
mod validation;
mod workers;

pub(crate) use annotated::AnnotatedSchema;
pub(crate) use changes::{
    commit_schema, create_schema, delete_schema, delete_schema_revision, rollback_schema,
};
pub(crate) use queries::{get_schema, list_schema_revisions, list_schemas};
pub(crate) use store::SCHEMA_KIND;
pub(crate) use validation::{bind, check_messages, describe, narrow, validate_message, validate_schema};

/// What a gateway keeps of schemas between calls.
#[derive(Default)]
pub(crate) struct Schemas {
    cache: cache::Cache,
    /// Workers for published messages, and for the revisions that they need.
    publish_workers: workers::Workers,
    /// Workers for all other calls, so that those cannot block publishers.
    admin_workers: workers::Workers,
}
