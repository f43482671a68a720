//! Tells the operator which subscriptions are still bindings after the upgrade.
//!
//! They are not converted: no call ends a binding and begins a subscription at the same message, so messages
//! would be lost or duplicated.

use std::time::Duration;

use phalanx_client::{Binding, Client, Error};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_levels::Feature;

use super::verdicts::STRICT_ANNOTATION;
use crate::sns::topic::naming::TOPIC_SUFFIX;

/// Pause while the catalog cannot be read.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The warnings are repeated, because the log of the upgrade is soon rotated away.
const REMINDER_PAUSE: Duration = Duration::from_secs(6 * 3_600);

/// Logs each one in the client's namespace, until none is left.
pub(in crate::sns) async fn warn_of_outdated(client: Client) {
    loop {
        let pause = match warn_of_each(&client).await {
            Ok(true) => REMINDER_PAUSE,
            Err(error) if error.is_retryable() || error.is_outcome_unknown() => RETRY_PAUSE,
            _ => return,
        };
        tokio::time::sleep(pause).await;
    }
}

pub(crate) async fn preview_upgrade(client: Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    let mut notes = Vec::new();
    for binding in list_outdated(&client).await? {
        let object = format!("subscription {}/{}", binding.topic, binding.name);
        if step.reaches(Feature::Verdicts) {
            let text = "it also gets arrays that match its policy, and feeds a queue that was created anew";
            notes.push(UpgradeNote::change(&object, text));
        }
        let is_lax =
            !binding.conditions.filter.is_empty() && !binding.annotations.contains_key(STRICT_ANNOTATION);
        if is_lax && Feature::Verdicts.is_in(step.to) {
            notes.push(UpgradeNote::dormant(&object, "a mismatch of types", "its FilterPolicy is set again"));
        }
    }
    Ok(notes)
}

/// Returns whether there are any.
async fn warn_of_each(client: &Client) -> Result<bool, Error> {
    let bindings = list_outdated(client).await?;
    for binding in &bindings {
        tracing::warn!(
            namespace = client.namespace(),
            topic = binding.topic.strip_suffix(TOPIC_SUFFIX),
            queue = binding.target,
            "a subscription of SNS is from before feature level 9: while its queue is missing, messages wait \
             in the topic, also with a RedrivePolicy. Below level 10 it misses arrays and a recreated \
             queue. To replace it, stop the publishers, drain the queue, then call Unsubscribe, and \
             Subscribe with the same attributes"
        );
    }
    Ok(!bindings.is_empty())
}

async fn list_outdated(client: &Client) -> Result<Vec<Binding>, Error> {
    let admin = client.admin();
    let mut topics = admin.list_topics().await?;
    topics.retain(|topic| topic.name.ends_with(TOPIC_SUFFIX));
    let mut bindings: Vec<Binding> = Vec::new();
    for topic in topics {
        match admin.list_bindings(&topic.name).await {
            Err(error) if error.is_queue_missing() => {}
            listed => bindings.extend(listed?),
        }
    }
    // Gateways name a binding after its queue.
    bindings.retain(|binding| binding.name == binding.target);
    Ok(bindings)
}
