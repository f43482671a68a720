//! Maps `x-max-length` and `x-max-length-bytes` to the settings `ready_max` and `ready_bytes_max`. A cluster
//! that does not support these yet gets `length_max` and `bytes_max` instead.

use std::sync::Arc;

use phalanx_client::{Error, Extended, Overflow, QueueSettings};
use phalanx_gateway::FeatureLevel;

use super::declared::{BODY_BYTES_MAX, BYTES_MAX, LENGTH_MAX};
use crate::topology::arguments::Arguments;
use crate::topology::dormant::{LOWEST_MARK, ZERO_LIMITS_LEVEL, needs_mark};
use crate::topology::errors::Result;

const READY_MAX_LEVEL: u32 = 9;
const EVICTS_ONLY_READY_LEVEL: u32 = 10;

pub(in crate::topology) struct LengthLimits {
    level: Arc<FeatureLevel>,
}

impl LengthLimits {
    pub(in crate::topology) fn new(level: Arc<FeatureLevel>) -> Self {
        Self { level }
    }

    /// Whether the cluster can count only ready messages.
    pub(in crate::topology) async fn has_ready_max(&self) -> Result<bool> {
        Ok(self.has_reached(READY_MAX_LEVEL).await?)
    }

    /// Whether the cluster knows limits of 0.
    pub(in crate::topology) async fn has_zero_limits(&self) -> Result<bool> {
        Ok(self.has_reached(ZERO_LIMITS_LEVEL).await?)
    }

    /// The `set_at_level` of a queue or policy that is written now with these values.
    pub(in crate::topology) async fn mark_for(&self, values: &Arguments) -> Result<Option<u32>> {
        if !needs_mark(values) {
            return Ok(None);
        }
        match self.level.has_reached(ZERO_LIMITS_LEVEL).await {
            Ok(false) => Ok(Some(LOWEST_MARK)),
            // An import may lack the right to read the level, and its limits must still count.
            Ok(true) | Err(Error::Denied { .. }) => Ok(Some(ZERO_LIMITS_LEVEL)),
            Err(error) => Err(error.into()),
        }
    }

    /// Keeps a queue whose size is its share of a quota from evicting by that size, if the cluster can.
    /// Returns whether that has changed the settings.
    pub(in crate::topology) async fn evict_only_ready(
        &self,
        settings: &mut Extended<QueueSettings>,
    ) -> Result<bool, Error> {
        let is_missing = !settings.extra.evicts_only_ready
            && settings.overflow != Overflow::Reject
            && settings.extra.ready_bytes_max.is_some_and(|bytes| settings.bytes_max == Some(bytes))
            && self.has_reached(EVICTS_ONLY_READY_LEVEL).await?;
        settings.extra.evicts_only_ready |= is_missing;
        Ok(is_missing)
    }

    async fn has_reached(&self, level: u32) -> Result<bool, Error> {
        match self.level.has_reached(level).await {
            // An import has only its user's rights. The sweep of a gateway changes its queues over.
            Err(Error::Denied { .. }) => Ok(false),
            outcome => outcome,
        }
    }

    /// Removes the limits of ready messages, to make room for new ones.
    pub(in crate::topology) fn clear(&self, settings: &mut Extended<QueueSettings>) {
        settings.extra.evicts_only_ready = false;
        settings.extra.ready_max_zero = false;
        settings.extra.ready_bytes_max_zero = false;
        if settings.extra.ready_max.take().or(settings.extra.ready_bytes_max.take()).is_some() {
            self.level.note(READY_MAX_LEVEL);
        }
    }

    /// Whether a limit of the declaration does not count only ready messages yet. If a client that does not
    /// know the setting has written the others back without it, this restores the limit.
    pub(in crate::topology) fn restore(
        settings: &mut Extended<QueueSettings>,
        declared: &QueueSettings,
    ) -> bool {
        let Extended { base, extra, .. } = settings;
        let mut is_outdated = false;
        for (ready, all, wanted, unlimited) in [
            (extra.ready_max, &mut base.length_max, declared.length_max, Some(LENGTH_MAX)),
            (extra.ready_bytes_max, &mut base.bytes_max, declared.bytes_max, Some(BYTES_MAX)),
        ] {
            if ready.is_none() && wanted != unlimited {
                is_outdated = true;
                *all = if *all == unlimited { wanted } else { *all };
            }
        }
        is_outdated
    }

    /// Makes `length_max` and `bytes_max` limits of ready messages, if the cluster can.
    pub(in crate::topology) async fn count_only_ready(
        &self,
        settings: &mut Extended<QueueSettings>,
    ) -> Result<()> {
        let Extended { base, extra, .. } = settings;
        if extra.ready_max.is_none() && base.length_max != Some(LENGTH_MAX) && self.has_ready_max().await? {
            extra.ready_max = base.length_max.replace(LENGTH_MAX);
        }
        if extra.ready_bytes_max.is_none()
            && base.bytes_max != Some(BYTES_MAX)
            && self.has_ready_max().await?
        {
            extra.ready_bytes_max = base.bytes_max.replace(BYTES_MAX);
            base.body_bytes_max = Some(BODY_BYTES_MAX);
        }
        Ok(())
    }
}
