//! Guards against accidental changes to the internal objects of gateways (ADR 0086). They do not replace
//! access rules.
//!
//! Gateways and forced commands make the same calls as any other program. So the guards apply only to calls
//! that request them, and the node that the client called checks them before it forwards the call.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::limits::GATEWAY_PREFIX;
use phalanx_state_machine::recogniser::TOPIC_TREE_NAME;
use tonic::Status;

use super::authorize::{self, Rule, Target};
use crate::status;

/// The calls that write to or destroy their target. Operators can still redrive, move and delete user
/// messages that are stuck in a gateway's queue.
const GUARDED_RULES: [Rule; 14] = [
    authorize::SEND,
    authorize::SEND_EACH,
    authorize::SEND_STREAM,
    authorize::APPEND,
    authorize::TRANSACT,
    authorize::PUT_SCHEDULE,
    authorize::PURGE_QUEUE,
    authorize::TRIM_TOPIC,
    authorize::SEEK_SUBSCRIPTION,
    authorize::DELETE_QUEUE,
    authorize::DELETE_TOPIC,
    authorize::DELETE_SUBSCRIPTION,
    authorize::PUT_RECORD,
    authorize::DELETE_RECORD,
];
/// The name prefix of a deleted topic whose log is kept for standalone subscriptions.
const DELETED_PREFIX: &str = "~deleted.";

/// Checks the guards that need only the name of a call's target.
pub(crate) fn check_call(rule: &Rule, target: &Target<'_>) -> Result<(), Status> {
    let Target::Queue { name, .. } = *target else { return Ok(()) };
    if name == TOPIC_TREE_NAME && [authorize::SEND, authorize::DELETE_TOPIC].contains(rule) {
        return Err(refusal(name, "belongs to a gateway, whose clients depend on it"));
    }
    if name.starts_with(DELETED_PREFIX) && *rule == authorize::DELETE_TOPIC {
        return Err(refusal(name, "holds the messages of standalone subscriptions"));
    }
    // The calls for records pass the kind of record as the target's name, so the kind of target is not
    // compared.
    if GUARDED_RULES.iter().any(|guarded| guarded.path == rule.path && guarded.action == rule.action) {
        check_not_internal(name)?;
    }
    Ok(())
}

/// Rejects the name of a queue, topic or kind of record that is internal to a gateway.
pub(crate) fn check_not_internal(name: &str) -> Result<(), Status> {
    if name.starts_with(GATEWAY_PREFIX) {
        return Err(refusal(name, "belongs to a gateway, whose clients depend on it"));
    }
    Ok(())
}

/// Rejects the deletion of one part of an object that a gateway's clients have created.
pub(crate) fn check_deletion(entry: &QueueEntry) -> Result<(), Status> {
    let Some(part) = entry.origin().part_of_object else { return Ok(()) };
    Err(refusal(&entry.name, &format!("is {part}, and is deleted with it")))
}

fn refusal(name: &str, why: &str) -> Status {
    status::invalid("name", format!("{name:?} {why}: only a call without guards may do this"))
}

#[cfg(test)]
mod tests {
    use phalanx_proto::FEEDS_ANNOTATION;
    use phalanx_state_machine::command::QueueKind;

    use super::*;

    fn is_sns_backlog(name: &str, feeds_queue: bool) -> bool {
        let annotations = feeds_queue.then(|| (FEEDS_ANNOTATION.to_owned(), "".into())).into_iter().collect();
        let kind = QueueKind::Subscription.into();
        check_deletion(&QueueEntry { name: name.into(), kind, annotations, ..QueueEntry::default() }).is_err()
    }

    #[test]
    fn a_subscription_that_a_user_has_added_to_an_sns_topic_is_no_backlog() {
        assert!(is_sns_backlog("news.topic/https-0123456789ab", false));
        assert!(is_sns_backlog("news.topic/jobs-0123456789ab", true));
        for name in ["news.topic/audit", "news.topic/http-1", "news/https-0123456789ab"] {
            assert!(!is_sns_backlog(name, false), "{name}");
        }
    }
}
