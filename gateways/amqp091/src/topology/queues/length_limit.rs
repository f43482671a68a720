//! Maps `x-max-length` and `x-max-length-bytes` to the settings `ready_max` and `ready_bytes_max`. A cluster
//! that does not support these yet gets `length_max` and `bytes_max` instead.

use std::sync::atomic::{AtomicBool, Ordering};

use phalanx_client::{Extended, Overflow, QueueSettings};
use phalanx_gateway::Features;
use phalanx_levels::Feature;

use super::declared::{BODY_BYTES_MAX, BYTES_MAX, LENGTH_MAX, OLDER_EXPIRES_MIN};
use crate::topology::arguments::Arguments;
use crate::topology::upgrade::needs_mark;

pub(in crate::topology) struct LengthLimits {
    features: Features,
    /// Whether a stored queue had a limit of ready messages, which shows that the cluster knows them.
    has_seen_ready_max: AtomicBool,
}

impl LengthLimits {
    pub(in crate::topology) fn new(features: Features) -> Self {
        Self { features, has_seen_ready_max: AtomicBool::new(false) }
    }

    /// Whether the cluster can count only ready messages.
    pub(in crate::topology) fn has_ready_max(&self) -> bool {
        self.is_sure_of(Feature::DeliverySettings) || self.has_seen_ready_max.load(Ordering::Relaxed)
    }

    /// Whether the cluster knows limits of 0.
    pub(in crate::topology) fn has_zero_limits(&self) -> bool {
        self.is_sure_of(Feature::ZeroReadyLimits)
    }

    /// Rounds `expires` up to what the cluster knows.
    pub(in crate::topology) fn round_expiry(&self, settings: &mut QueueSettings) {
        if !self.is_sure_of(Feature::ShortExpiry) {
            settings.expires = settings.expires.map(|expires| expires.max(OLDER_EXPIRES_MIN));
        }
    }

    /// The `set_at_level` of a queue or policy that is written now with these values.
    pub(in crate::topology) fn mark_for(&self, values: &Arguments) -> Option<u32> {
        // An import may lack the right to read the level, and its limits must still count.
        let has_zero_limits = self.features.has(Feature::ZeroReadyLimits);
        let feature = if has_zero_limits { Feature::ZeroReadyLimits } else { Feature::DormantMarks };
        needs_mark(values).then_some(feature.level())
    }

    /// Keeps a queue whose size is its share of a quota from evicting by that size, if the cluster can.
    /// Returns whether that has changed the settings.
    pub(in crate::topology) fn evict_only_ready(&self, settings: &mut Extended<QueueSettings>) -> bool {
        let is_missing = !settings.extra.evicts_only_ready
            && settings.overflow != Overflow::Reject
            && settings.extra.ready_bytes_max.is_some_and(|bytes| settings.bytes_max == Some(bytes))
            && self.has_zero_limits();
        settings.extra.evicts_only_ready |= is_missing;
        is_missing
    }

    /// An import that may not read the level writes the older settings. The sweep of a gateway changes its
    /// queues over.
    fn is_sure_of(&self, feature: Feature) -> bool {
        self.features.has(feature) && !self.features.is_assumed()
    }

    /// Learns from a stored queue what the cluster supports.
    pub(in crate::topology) fn note(&self, stored: &Extended<QueueSettings>) {
        if stored.extra.ready_max.or(stored.extra.ready_bytes_max).is_some() {
            self.has_seen_ready_max.store(true, Ordering::Relaxed);
        }
    }

    /// Makes the limits of the declaration count only ready messages, and returns whether any did not yet.
    /// `is_older` says that the writer of the settings did not know such limits. Otherwise, one that is
    /// missing was removed by an operator.
    pub(in crate::topology) fn restore(
        settings: &mut Extended<QueueSettings>,
        declared: &QueueSettings,
        is_older: bool,
    ) -> bool {
        let Extended { base, extra, .. } = settings;
        let restore = |ready: &mut Option<u64>, all: &mut Option<u64>, wanted, unlimited| {
            let is_outdated = ready.is_none() && wanted != Some(unlimited) && (is_older || *all == wanted);
            if is_outdated {
                *ready = all.replace(unlimited).filter(|all| *all != unlimited).or(wanted);
            }
            is_outdated
        };
        let has_length = restore(&mut extra.ready_max, &mut base.length_max, declared.length_max, LENGTH_MAX);
        let has_bytes =
            restore(&mut extra.ready_bytes_max, &mut base.bytes_max, declared.bytes_max, BYTES_MAX);
        if has_bytes && base.body_bytes_max == declared.body_bytes_max {
            base.body_bytes_max = Some(BODY_BYTES_MAX);
        }
        has_length || has_bytes
    }

    /// Makes `length_max` and `bytes_max` limits of ready messages, if the cluster can.
    pub(in crate::topology) fn count_only_ready(&self, settings: &mut Extended<QueueSettings>) {
        let Extended { base, extra, .. } = settings;
        if extra.ready_max.is_none() && base.length_max != Some(LENGTH_MAX) && self.has_ready_max() {
            extra.ready_max = base.length_max.replace(LENGTH_MAX);
        }
        if extra.ready_bytes_max.is_none() && base.bytes_max != Some(BYTES_MAX) && self.has_ready_max() {
            extra.ready_bytes_max = base.bytes_max.replace(BYTES_MAX);
            base.body_bytes_max = Some(BODY_BYTES_MAX);
        }
    }
}
