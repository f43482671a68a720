//! A cache of schemas and parsed revisions, for the message path.

use std::sync::Arc;
use std::time::Duration;

use lru::LruCache;
use parking_lot::Mutex;
use phalanx_gateway::{LookupCache, Retention};
use tonic::Status;

use super::definition::{Definition, Language};
use super::store::{Revision, Store, StoredSchema};
use super::workers::Workers;
use crate::names::SchemaName;

/// How long a gateway goes by a schema that it has read. A change waits as long before it is confirmed.
pub(super) const STALENESS_MAX: Duration = Duration::from_millis(100);
const SCHEMAS_MAX: usize = 4_096;
/// The texts of all parsed revisions together, bytes. It holds the largest schema with all its revisions.
const PARSED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// What a small revision counts as, bytes.
const REVISION_BYTES_MIN: usize = 1_024;

pub(super) struct Cache {
    schemas: LookupCache<SchemaName, Result<Option<Arc<StoredSchema>>, Status>>,
    loads: LookupCache<String, Result<Arc<Definition>, Status>>,
    parsed: Mutex<Parsed>,
}

struct Parsed {
    /// Each with the bytes that it counts as.
    by_text_id: LruCache<String, (Arc<Definition>, usize)>,
    bytes: usize,
}

impl Default for Cache {
    fn default() -> Self {
        Self {
            schemas: LookupCache::new(SCHEMAS_MAX, STALENESS_MAX, |found| match found {
                Ok(Some(_)) => Retention::Keep,
                _ => Retention::Discard,
            }),
            loads: LookupCache::without_entries(),
            parsed: Mutex::new(Parsed { by_text_id: LruCache::unbounded(), bytes: 0 }),
        }
    }
}

impl Cache {
    /// The schema of a topic. `None`: it was deleted.
    pub(super) async fn schema(&self, store: &Store, uid: &str) -> Result<Option<Arc<StoredSchema>>, Status> {
        let found = self.schemas.get(&store.name, || async { Ok(store.find().await?.map(Arc::new)) }).await?;
        Ok(found.filter(|schema| schema.uid == uid))
    }

    pub(super) async fn definition(
        &self,
        store: &Store,
        language: Language,
        revision: &Revision,
        workers: &Workers,
    ) -> Result<Arc<Definition>, Status> {
        let cached = || self.parsed.lock().by_text_id.get(&revision.text_id).map(|(one, _)| Arc::clone(one));
        if let Some(definition) = cached() {
            return Ok(definition);
        }
        let load = || async {
            if let Some(definition) = cached() {
                return Ok(definition);
            }
            let text = store.read_text(revision).await?;
            let parsed = workers.run(move || Definition::parse(language, &text)).await?;
            let damaged = |error| Status::data_loss(format!("{} is damaged: {error}.", store.name));
            let definition = Arc::new(parsed.map_err(damaged)?);
            self.parsed.lock().insert(revision, Arc::clone(&definition));
            Ok(definition)
        };
        self.loads.get(&revision.text_id, load).await
    }
}

impl Parsed {
    fn insert(&mut self, revision: &Revision, definition: Arc<Definition>) {
        let bytes = revision.text_bytes.max(REVISION_BYTES_MIN);
        if self.by_text_id.put(revision.text_id.clone(), (definition, bytes)).is_none() {
            self.bytes += bytes;
        }
        while self.bytes > PARSED_BYTES_MAX
            && let Some((_, (_, freed))) = self.by_text_id.pop_lru()
        {
            self.bytes -= freed;
        }
    }
}
