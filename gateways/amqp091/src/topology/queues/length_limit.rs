//! `x-max-length` is the setting `ready_max`. A cluster that does not know it yet has `length_max` instead.

use std::sync::atomic::{AtomicBool, Ordering};

use phalanx_client::{Client, Error, Extended, QueueSettings};

use super::declared::LENGTH_MAX;
use crate::topology::errors::Result;

const READY_MAX_LEVEL: u32 = 9;

pub(in crate::topology) struct LengthLimits {
    client: Client,
    /// A feature level never falls.
    has_ready_max: AtomicBool,
}

impl LengthLimits {
    pub(in crate::topology) fn new(client: Client) -> Self {
        Self { client, has_ready_max: AtomicBool::new(false) }
    }

    /// Whether the cluster can count only ready messages.
    pub(in crate::topology) async fn has_ready_max(&self) -> Result<bool> {
        if !self.has_ready_max.load(Ordering::Relaxed) {
            let level = match self.client.admin().status().await {
                // An import has only its user's rights. The sweep of a gateway changes its queues over.
                Err(Error::Denied { .. }) => return Ok(false),
                status => status?.feature_level,
            };
            self.has_ready_max.fetch_or(level >= READY_MAX_LEVEL, Ordering::Relaxed);
        }
        Ok(self.has_ready_max.load(Ordering::Relaxed))
    }

    /// Makes `length_max` the limit of ready messages, if the cluster can.
    pub(in crate::topology) async fn count_only_ready(
        &self,
        settings: &mut Extended<QueueSettings>,
    ) -> Result<()> {
        if settings.extra.ready_max.take().is_some() {
            self.has_ready_max.store(true, Ordering::Relaxed);
        }
        if settings.length_max != Some(LENGTH_MAX) && self.has_ready_max().await? {
            settings.extra.ready_max = settings.length_max.replace(LENGTH_MAX);
        }
        Ok(())
    }
}
