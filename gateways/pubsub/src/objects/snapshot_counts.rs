//! Corrects subscription counts: the engine stores and counts a snapshot as a subscription, but operators see
//! the two separately.

use std::time::Duration;

use futures::future::join_all;
use phalanx_gateway::catalog_objects::CatalogObjects;
use phalanx_gateway::objects::{
    Change, Definition, Detail, Export, Field, Footprint, Inputs, ObjectId, Outcome, Page, Query, Value,
};
use phalanx_gateway::{Answer, Caller, Callers, ObjectSource};
use tokio::time::{Instant, timeout_at};

use super::TOPIC;
use crate::names::SNAPSHOT_PREFIX;

/// Counts that take longer are unknown.
const COUNTS_WAIT: Duration = Duration::from_secs(2);
const CONCURRENT_READS_MAX: usize = 16;

/// Responds as `objects` does, but takes the snapshots out of each topic's count of subscriptions.
pub(crate) struct WithSnapshotCounts {
    pub(crate) objects: CatalogObjects,
    pub(crate) callers: Callers,
}

impl WithSnapshotCounts {
    async fn count(&self, caller: &Caller, id: &ObjectId, deadline: Instant) -> Option<u64> {
        if id.kind != TOPIC {
            return None;
        }
        let admin = self.callers.client_of(caller).in_namespace(&id.namespace).admin();
        let rows =
            timeout_at(deadline, admin.list_standalone_subscriptions(Some(&id.name))).await.ok()?.ok()?;
        Some(rows.iter().filter(|row| row.subscription.name.starts_with(SNAPSHOT_PREFIX)).count() as u64)
    }
}

fn separate(fields: &mut Vec<Field>, snapshots: Option<u64>) {
    let Some(index) = fields.iter().position(|field| field.key == "subscriptions") else { return };
    fields[index].value = match (&fields[index].value, snapshots) {
        (Value::Count(both), Some(snapshots)) if *both >= snapshots => Value::Count(both - snapshots),
        _ => Value::Unknown,
    };
    fields.insert(index + 1, Field::new("snapshots", snapshots.map_or(Value::Unknown, Value::Count)));
}

impl ObjectSource for WithSnapshotCounts {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        Box::pin(async move {
            let mut page = self.objects.list(caller, query).await?;
            let deadline = Instant::now() + COUNTS_WAIT;
            for some in page.objects.chunks_mut(CONCURRENT_READS_MAX) {
                let counts = join_all(some.iter().map(|one| self.count(caller, &one.id, deadline))).await;
                for (object, snapshots) in some.iter_mut().zip(counts) {
                    separate(&mut object.fields, snapshots);
                }
            }
            Ok(page)
        })
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        Box::pin(async move {
            let mut detail = self.objects.describe(caller, id).await?;
            let snapshots = self.count(caller, id, Instant::now() + COUNTS_WAIT).await;
            separate(&mut detail.object.fields, snapshots);
            Ok(detail)
        })
    }

    fn act<'a>(
        &'a self,
        caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        Box::pin(async move {
            // A deletion reports what the topic had.
            let snapshots = self.count(caller, id, Instant::now() + COUNTS_WAIT).await;
            let mut outcome = self.objects.act(caller, id, action, inputs, is_preview).await?;
            for row in outcome.tables.iter_mut().flat_map(|table| &mut table.rows) {
                separate(row, snapshots);
            }
            Ok(outcome)
        })
    }

    fn export<'a>(&'a self, caller: &'a Caller, namespace: &'a str) -> Answer<'a, Export> {
        self.objects.export(caller, namespace)
    }

    fn apply<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
        is_dry_run: bool,
    ) -> Answer<'a, Change> {
        self.objects.apply(caller, namespace, definition, is_dry_run)
    }

    fn footprint<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
    ) -> Answer<'a, Footprint> {
        self.objects.footprint(caller, namespace, definition)
    }

    fn remove<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, ()> {
        self.objects.remove(caller, id)
    }
}
