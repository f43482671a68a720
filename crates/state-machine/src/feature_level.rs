//! What a deferred message means at each feature level.

use phalanx_levels::Feature;

/// Whether a redrive without sequences leaves the deferred messages of a queue with this dead-letter target.
/// Native programs fetch what they have deferred in that way. Those of Service Bus would not find it again.
#[must_use]
pub fn redrive_leaves_deferred(queue: &str, dead_letter: &str, level: u32) -> bool {
    Feature::FailedParks.is_in(level)
        && [queue, dead_letter].iter().any(|name| name.ends_with(crate::limits::OWN_DEAD_LETTER_SUFFIX))
}

/// Whether the deferred messages of a queue wait for a consumer that will ask for them. Gateways also defer
/// what has failed: below [`Feature::FailedParks`], and in their own queues.
#[must_use]
pub fn is_deferral_normal(queue: &str, level: u32) -> bool {
    Feature::FailedParks.is_in(level) && !queue.starts_with(crate::limits::GATEWAY_PREFIX)
}
