//! The annotations of a schema. They hold its IAM policy, as those of the other resources do.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Annotations;
use phalanx_gateway::Resource;
use tonic::Status;

use super::store::{Store, StoredSchema};
use crate::Call;

/// Size limit of a schema's annotations, bytes. Encoded in Base64, they still leave room in the record for
/// all revisions.
const ANNOTATIONS_BYTES_MAX: usize = 40 * 1024;

pub(crate) struct AnnotatedSchema {
    pub(crate) annotations: Annotations,
    call: Call,
    store: Store,
    schema: StoredSchema,
}

impl AnnotatedSchema {
    pub(crate) async fn read(call: &Call, path: &str) -> Result<Self, Status> {
        let store = Store::for_reading(call, path)?;
        let schema = store.get().await?;
        let mut annotations = Annotations::new();
        for (key, value) in &schema.annotations {
            let value =
                STANDARD.decode(value).map_err(|_| Status::data_loss(format!("{path} is damaged.")))?;
            annotations.insert(key.clone(), value.into());
        }
        Ok(Self { annotations, call: call.clone(), store, schema })
    }

    /// `None`: the schema has changed since it was read.
    pub(crate) async fn write(&self) -> Result<Option<()>, Status> {
        self.call.require_schema_manager(self.access())?;
        if self.annotations.values().map(|value| value.len()).sum::<usize>() > ANNOTATIONS_BYTES_MAX {
            let reason = format!("The policy of a schema has at most {ANNOTATIONS_BYTES_MAX} bytes.");
            return Err(Status::invalid_argument(reason));
        }
        let annotations =
            self.annotations.iter().map(|(key, value)| (key.clone(), STANDARD.encode(value))).collect();
        Ok(self.store.save(&StoredSchema { annotations, ..self.schema.clone() }).await?.then_some(()))
    }

    pub(crate) fn access(&self) -> Resource<'_> {
        Resource::Name { namespace: self.store.client.namespace(), name: &self.store.name.id }
    }
}
