//! `x-max-length` is the setting `ready_max`. A cluster that does not know it yet has `length_max` instead.

use std::sync::Arc;

use phalanx_client::{Error, Extended, QueueSettings};
use phalanx_gateway::FeatureLevel;

use super::declared::LENGTH_MAX;
use crate::topology::errors::Result;

const READY_MAX_LEVEL: u32 = 9;

pub(in crate::topology) struct LengthLimits {
    level: Arc<FeatureLevel>,
}

impl LengthLimits {
    pub(in crate::topology) fn new(level: Arc<FeatureLevel>) -> Self {
        Self { level }
    }

    /// Whether the cluster can count only ready messages.
    pub(in crate::topology) async fn has_ready_max(&self) -> Result<bool> {
        match self.level.has_reached(READY_MAX_LEVEL).await {
            // An import has only its user's rights. The sweep of a gateway changes its queues over.
            Err(Error::Denied { .. }) => Ok(false),
            outcome => Ok(outcome?),
        }
    }

    /// Makes `length_max` the limit of ready messages, if the cluster can.
    pub(in crate::topology) async fn count_only_ready(
        &self,
        settings: &mut Extended<QueueSettings>,
    ) -> Result<()> {
        if settings.extra.ready_max.take().is_some() {
            self.level.note(READY_MAX_LEVEL);
        }
        if settings.length_max != Some(LENGTH_MAX) && self.has_ready_max().await? {
            settings.extra.ready_max = settings.length_max.replace(LENGTH_MAX);
        }
        Ok(())
    }
}
