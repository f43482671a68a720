//! Puts policies into effect, as settings of the queues.

use std::sync::Arc;

use phalanx_client::{Client, Error, Queue};

use crate::topology::dead_letters::DeadLetterRoutes;
use crate::topology::errors::Result;
use crate::topology::for_each;
use crate::topology::queues::DeclaredQueue;
use crate::topology::records::RecordStore;

pub(in crate::topology) struct PolicyApplier {
    client: Client,
    records: Arc<RecordStore>,
    dead_letter_routes: Arc<DeadLetterRoutes>,
}

impl PolicyApplier {
    pub(in crate::topology) fn new(
        client: Client,
        records: Arc<RecordStore>,
        dead_letter_routes: Arc<DeadLetterRoutes>,
    ) -> Self {
        Self { client, records, dead_letter_routes }
    }

    /// Changes the settings of the declared queues for which the policies now say something else.
    pub(in crate::topology) async fn apply(&self, queues: Vec<Queue>) -> Result<()> {
        // The policies must not be older than the queues, or this would undo the work of another gateway.
        self.records.sync().await?;
        for_each(queues, |queue| self.apply_to(queue)).await
    }

    async fn apply_to(&self, queue: Queue) -> Result<()> {
        let Some(mut declared) = DeclaredQueue::of(&queue) else { return Ok(()) };
        let definition = self.records.read().policies.definition(&queue.name, declared.is_quorum);
        if definition == declared.policy {
            return Ok(());
        }
        declared.policy = definition;
        let settings = declared.with_limits(&queue.name, queue.settings.clone());
        self.dead_letter_routes.create_transit_queue(&settings).await?;
        self.dead_letter_routes.update(&queue, &declared).await?;
        let annotations = Some(declared.annotate(queue.annotations));
        match self
            .client
            .admin()
            .update_queue_with(&queue.name, settings, annotations, Some(queue.version))
            .await
        {
            // The next sweep looks at a queue that was changed meanwhile.
            Ok(_) | Err(Error::VersionMismatch { .. }) => Ok(()),
            Err(error) if error.is_queue_missing() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
