//! Schema storage. A schema is one record that lists its revisions. Their definitions can be larger than a
//! record, and are stored separately in parts.
//!
//! Invariant: a definition never changes, is written before a revision refers to it, and is deleted only
//! after none does.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use phalanx_client::{AccessAction, Client, Error, Record, unix_ms};
use phalanx_gateway::Resource;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::definition::Language;
use crate::errors::{OrStatus as _, status_of};
use crate::names::SchemaName;
use crate::{Call, api};

/// The key is the id of the schema.
pub(crate) const SCHEMA_KIND: &str = "~gateway.pubsub.schema";
/// The key is `SCHEMA/TEXT/PART`.
const TEXT_KIND: &str = "~gateway.pubsub.schema.text";
/// The limit of a record.
const PART_BYTES: usize = 64 * 1024;
/// A text that has had no revision for this long is left from a call that failed.
const ORPHAN_AGE: Duration = Duration::from_secs(3_600);

/// Stored.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct StoredSchema {
    /// Topics keep it, so that a later schema of the same name is not theirs.
    pub(super) uid: String,
    pub(super) language: Language,
    /// Ids rise from a random start, so a deleted revision still bounds the range of a topic.
    pub(super) next_revision: u32,
    /// The newest first. Never empty.
    pub(super) revisions: Vec<Revision>,
    /// The values are in Base64.
    pub(super) annotations: BTreeMap<String, String>,
    /// The version of the record, or 0 before it is written.
    #[serde(skip)]
    pub(super) version: u64,
}

/// Stored.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Revision {
    pub(super) id: String,
    pub(super) created_ms: u64,
    /// `MILLISECONDS.RANDOM`, unique in the cluster.
    pub(super) text_id: String,
    pub(super) text_bytes: usize,
}

/// The records of one schema.
pub(super) struct Store {
    pub(super) name: SchemaName,
    /// Acts in the gateway's own name.
    pub(super) client: Client,
}

impl StoredSchema {
    pub(super) fn decode(record: &Record) -> Result<Self, Status> {
        let schema =
            serde_json::from_slice::<Self>(&record.value).ok().filter(|one| !one.revisions.is_empty());
        let damaged = || Status::data_loss(format!("The record {SCHEMA_KIND} {} is damaged.", record.key));
        Ok(Self { version: record.version, ..schema.ok_or_else(damaged)? })
    }

    /// The revision with this id, or else the newest.
    pub(super) fn revision(&self, id: Option<&str>) -> Result<&Revision, Status> {
        let Some(id) = id else { return Ok(&self.revisions[0]) };
        let found = self.revisions.iter().find(|revision| revision.id == id);
        found.ok_or_else(|| Status::not_found(format!("The schema has no revision {id:.100}.")))
    }

    /// The number for a revision that is committed now. It skips one for each second since the newest
    /// revision, so that a restored cluster gives no id that its lost history has given (ADR 0101).
    pub(super) fn fresh_number(&self) -> u32 {
        let age_s = unix_ms(SystemTime::now()).saturating_sub(self.revisions[0].created_ms) / 1000;
        let skipped = u32::try_from(u64::from(self.next_revision) + age_s);
        skipped.ok().filter(|number| *number < u32::MAX).unwrap_or(self.next_revision)
    }

    /// Makes a stored text the newest revision.
    pub(super) fn push(&mut self, text_id: &str, text_bytes: usize) {
        let id = format!("{:08x}", self.next_revision);
        let created_ms = unix_ms(SystemTime::now());
        self.revisions.insert(0, Revision { id, created_ms, text_id: text_id.to_owned(), text_bytes });
        self.next_revision = self.next_revision.wrapping_add(1);
    }
}

impl Store {
    /// Asks no access rule.
    pub(super) fn new(call: &Call, name: SchemaName) -> Result<Self, Status> {
        Ok(Self { client: call.own_client(&name.project)?, name })
    }

    pub(super) fn for_reading(call: &Call, path: &str) -> Result<Self, Status> {
        let name = SchemaName::parse(path)?;
        require_reader(call, &name.project)?;
        Self::new(call, name)
    }

    pub(super) fn for_changing(call: &Call, path: &str) -> Result<Self, Status> {
        let name = SchemaName::parse(path)?;
        let namespace = call.namespace(&name.project)?;
        call.require_schema_manager(Resource::Name { namespace: &namespace, name: &name.id })?;
        Self::new(call, name)
    }

    pub(super) async fn find(&self) -> Result<Option<StoredSchema>, Status> {
        let record = self.client.records().get(SCHEMA_KIND, &self.name.id).await.or_status()?;
        record.as_ref().map(StoredSchema::decode).transpose()
    }

    pub(super) async fn get(&self) -> Result<StoredSchema, Status> {
        self.find().await?.ok_or_else(|| self.name.not_found())
    }

    /// Writes the schema, or deletes it if it has no revisions left. `false`: it has changed meanwhile.
    pub(super) async fn save(&self, schema: &StoredSchema) -> Result<bool, Status> {
        let records = self.client.records();
        let outcome = if schema.revisions.is_empty() {
            records.delete(SCHEMA_KIND, &self.name.id, Some(schema.version)).await
        } else {
            let value = serde_json::to_vec(schema).expect("it has only texts and numbers");
            records.put(SCHEMA_KIND, &self.name.id, value, Some(schema.version)).await.map(drop)
        };
        match outcome {
            Ok(()) => Ok(true),
            Err(Error::VersionMismatch { .. }) => Ok(false),
            Err(error) => Err(status_of(error)),
        }
    }

    /// Returns the id of the text.
    pub(super) async fn write_text(&self, text: &str) -> Result<String, Status> {
        let text_id = format!("{}.{:032x}", unix_ms(SystemTime::now()), self.client.random_id().to_u128());
        for (number, part) in text.as_bytes().chunks(PART_BYTES).enumerate() {
            let key = format!("{}/{text_id}/{number:02}", self.name.id);
            self.client.records().put(TEXT_KIND, &key, part.to_vec(), Some(0)).await.or_status()?;
        }
        Ok(text_id)
    }

    pub(super) async fn read_text(&self, revision: &Revision) -> Result<String, Status> {
        let prefix = format!("{}/{}/", self.name.id, revision.text_id);
        let parts = self.client.records().list(TEXT_KIND, &prefix).await.or_status()?;
        let parts: Vec<_> = parts.into_iter().map(|part| part.value).collect();
        let text = String::from_utf8(parts.concat()).ok().filter(|text| text.len() == revision.text_bytes);
        text.ok_or_else(|| {
            Status::unavailable(format!("{}@{} was deleted meanwhile.", self.name, revision.id))
        })
    }

    /// Deletes the texts of `removed`, and orphans. What it misses is an orphan for a later call.
    pub(super) async fn sweep(&self, kept: &[Revision], removed: &[Revision]) {
        let records = self.client.records();
        let orphaned_before_ms = unix_ms(SystemTime::now() - ORPHAN_AGE);
        for part in records.list(TEXT_KIND, &format!("{}/", self.name.id)).await.unwrap_or_default() {
            let text_id = part.key.split('/').nth(1).unwrap_or_default();
            let is_in = |revisions: &[Revision]| revisions.iter().any(|one| one.text_id == text_id);
            let written_ms = text_id.split_once('.').and_then(|(time, _)| time.parse::<u64>().ok());
            let is_orphan = !is_in(kept) && written_ms.is_some_and(|time_ms| time_ms < orphaned_before_ms);
            if (is_in(removed) || is_orphan)
                && records.delete(TEXT_KIND, &part.key, Some(part.version)).await.is_err()
            {
                return;
            }
        }
    }

    /// A revision as clients see it.
    pub(super) async fn resource(
        &self,
        schema: &StoredSchema,
        revision: &Revision,
        view: api::SchemaView,
    ) -> Result<api::Schema, Status> {
        let r#type = match schema.language {
            Language::Avro => api::schema::Type::Avro,
            Language::Protobuf => api::schema::Type::ProtocolBuffer,
        };
        let created = SystemTime::UNIX_EPOCH + Duration::from_millis(revision.created_ms);
        Ok(api::Schema {
            name: self.name.to_string(),
            r#type: r#type.into(),
            definition: if view == api::SchemaView::Full {
                self.read_text(revision).await?
            } else {
                String::new()
            },
            revision_id: revision.id.clone(),
            revision_create_time: Some(created.into()),
        })
    }
}

pub(super) fn require_reader(call: &Call, project: &str) -> Result<(), Status> {
    call.require(AccessAction::Observe, Resource::Namespace(&call.namespace(project)?))
}

/// The parts of `SCHEMA@REVISION`.
pub(super) fn split_revision(path: &str) -> (&str, Option<&str>) {
    path.rsplit_once('@').map_or((path, None), |(schema, revision)| (schema, Some(revision)))
}
