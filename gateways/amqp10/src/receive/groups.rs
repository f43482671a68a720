//! What `group-id` means to a receiver. No link can take a delivery back, so each mode keeps leases.

use phalanx_client::GroupMode;
use phalanx_client::headers::amqp10::{GROUP_SEQUENCE, MESSAGE_ID};
use phalanx_gateway_amqp10_kit::stored_names::MQ_TYPE_ANNOTATION;
use phalanx_levels::Feature;

use crate::terminus::SourceQueue;
use crate::{Error, Scope};

/// [`GroupMode::Ordered`] if the cluster has no other yet.
pub(super) async fn mode_for(
    scope: &Scope,
    queue: &SourceQueue,
    is_subscription: bool,
) -> Result<GroupMode, Error> {
    if !scope.state.features.has(Feature::GroupModes) {
        return Ok(GroupMode::Ordered);
    }
    if names_messages(&queue.selector) {
        return Ok(GroupMode::Labels);
    }
    // A sticky group would go back to the consumer that has let its lock expire.
    if queue.follows_rabbitmq() || (queue.has_expiring_locks() && queue.selector.is_empty()) {
        return Ok(GroupMode::KeepLeases);
    }
    if is_subscription {
        return Ok(GroupMode::Sticky);
    }
    let info = scope.own_client().admin().queue_info(&queue.name).await?;
    let is_of_mq = info.queue.annotations.contains_key(MQ_TYPE_ANNOTATION);
    Ok(if is_of_mq { GroupMode::Labels } else { GroupMode::Sticky })
}

/// Whether a selector asks for certain messages, whoever works on their group. Workers that share a wider
/// test on an id, such as `LIKE`, still need each group with one of them.
fn names_messages(selector: &str) -> bool {
    let tests = ["@correlation_id in ", &format!("{MESSAGE_ID}\" in "), &format!("{GROUP_SEQUENCE}\" = ")];
    tests.iter().any(|test| selector.contains(*test))
}
