//! Puts policies into effect, as settings of the queues.

use std::sync::Arc;

use phalanx_client::{Client, Error, Extended, Queue};
use phalanx_levels::Feature;

use super::change::follow_policies;
use crate::topology::dead_letters::DeadLetterRoutes;
use crate::topology::errors::Result;
use crate::topology::for_each;
use crate::topology::queues::{DeclaredQueue, LengthLimits, grow_share, within_quota};
use crate::topology::records::RecordStore;
use crate::topology::upgrade::has_dormant_timeout;

/// Attempts at a queue that others change at the same time. The next sweep makes further ones.
const ATTEMPTS_MAX: u32 = 8;

pub(in crate::topology) struct PolicyApplier {
    pub(super) client: Client,
    pub(super) records: Arc<RecordStore>,
    pub(super) dead_letter_routes: Arc<DeadLetterRoutes>,
    length_limits: Arc<LengthLimits>,
}

impl PolicyApplier {
    pub(in crate::topology) fn new(
        client: Client,
        records: Arc<RecordStore>,
        dead_letter_routes: Arc<DeadLetterRoutes>,
        length_limits: Arc<LengthLimits>,
    ) -> Self {
        Self { client, records, dead_letter_routes, length_limits }
    }

    /// Changes the settings of the declared queues for which the policies now say something else, and of
    /// those whose settings are from before an upgrade.
    pub(in crate::topology) async fn apply(&self, queues: Vec<Extended<Queue>>) -> Result<()> {
        // The policies must not be older than the queues, or this would undo the work of another gateway.
        self.records.sync().await?;
        let has_ready_max = self.length_limits.has_ready_max();
        let has_zero_limits = self.length_limits.has_zero_limits();
        for_each(queues, |mut queue| async move {
            for _ in 0..ATTEMPTS_MAX {
                if self.apply_to(&queue, has_ready_max, has_zero_limits).await? {
                    break;
                }
                queue = match self.client.admin().extended().queue_info(&queue.name).await {
                    Err(error) if error.is_queue_missing() => break,
                    info => info?.queue(),
                };
                self.records.sync().await?;
            }
            Ok(())
        })
        .await
    }

    /// `false`: somebody has changed the queue since it was read.
    async fn apply_to(
        &self,
        queue: &Extended<Queue>,
        has_ready_max: bool,
        has_zero_limits: bool,
    ) -> Result<bool> {
        let Some(mut declared) = DeclaredQueue::of(queue) else {
            return Box::pin(self.follow_native(queue)).await;
        };
        let definition = self.records.read().policies.definition(&queue.name, declared.is_quorum);
        let marked = self.records.read().policies.definition_since(
            &queue.name,
            declared.is_quorum,
            Feature::ZeroReadyLimits.level(),
        );
        let mut settings = queue.settings();
        // Nearly every queue gets one of these two. If it has any, what it lacks is an operator's choice.
        let is_older = !settings.extra.shared_receives && settings.extra.priority_burst.is_none();
        let lacked_settings = has_ready_max && is_older && declared.add_delivery_settings(&mut settings);
        if lacked_settings {
            declared.dormant_timeout = has_dormant_timeout(queue, &queue.extra, &declared);
        }
        let has_old_limit =
            has_ready_max && LengthLimits::restore(&mut settings, &declared.settings(&queue.name), is_older);
        if definition != declared.policy {
            let before = declared.clone();
            declared.policy = definition;
            follow_policies(&self.length_limits, &queue.name, [&before, &declared], &mut settings);
            if has_zero_limits {
                declared.add_zero_limits(&marked, &mut settings);
            }
            self.dead_letter_routes.create_transit_queue(&declared.settings(&queue.name)).await?;
            self.dead_letter_routes.update(queue, &declared).await?;
        } else {
            // A limit of 0 that has counted as 1 waits until the message that it had let in is gone.
            let mut with_zero = settings.clone();
            let lacked_zero = has_zero_limits
                && declared.add_zero_limits(&marked, &mut with_zero)
                && self.client.admin().queue_info(&queue.name).await.is_ok_and(|info| info.ready == 0);
            if lacked_zero {
                settings = with_zero;
            }
            let evicted_by_share = has_zero_limits && self.length_limits.evict_only_ready(&mut settings);
            if !has_old_limit && !lacked_zero && !lacked_settings && !evicted_by_share {
                if settings.extra.evicts_only_ready {
                    // Only plain publishes ask for room themselves. After a failure, the next sweep tries.
                    let _ = grow_share(&self.client, &queue.name, None).await;
                }
                return Ok(true);
            }
        }
        let annotations = Some(declared.annotate(queue.annotations.clone()));
        let admin = self.client.admin();
        let admin = admin.extended();
        let update =
            |settings| admin.update_queue(&queue.name, settings, annotations.clone(), Some(queue.version));
        match within_quota(&self.length_limits, &queue.name, settings, update).await {
            Ok(_) => Ok(true),
            Err(Error::VersionMismatch { .. }) => Ok(false),
            Err(error) if error.is_queue_missing() => Ok(true),
            Err(error) => Err(error.into()),
        }
    }
}
