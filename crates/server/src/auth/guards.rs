//! Guards against accidents with what gateways keep (ADR 0086). Access rules decide who may do it at all.
//!
//! Gateways, and commands that were forced, make the same calls as any program. So the guards hold for the
//! calls that ask for them, and the node that the client has called applies them before it forwards.

use phalanx_proto::FEEDS_ANNOTATION;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::QueueKind;
use phalanx_state_machine::limits::GATEWAY_PREFIX;
use tonic::Status;

use super::authorize::{self, Rule, Target};
use crate::status;

/// The calls that write into or destroy their target. Operators still redrive, move and delete the messages
/// of users that are stuck in a gateway's queue.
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
/// The topic whose routing keys are the topic strings of AMQP 1.0 and IBM MQ.
const TOPIC_TREE: &str = "amqp.topics";
/// Begins the name of a deleted topic whose log stays for standalone subscriptions.
const DELETED_PREFIX: &str = "~deleted.";
const PARTITION_ANNOTATION: &str = "kafka.topic-id";
const SNAPSHOT_ANNOTATION: &str = "pubsub.snapshot";
/// Hexadecimal digits in the name of the backlog of an SNS subscription over HTTP.
const SNS_ID_CHARS: usize = 12;

/// The guards that need only the name of a call's target.
pub(crate) fn check_call(rule: &Rule, target: &Target<'_>) -> Result<(), Status> {
    let Target::Queue { name, .. } = *target else { return Ok(()) };
    if name == TOPIC_TREE && [authorize::SEND, authorize::DELETE_TOPIC].contains(rule) {
        return Err(refusal(name, "belongs to a gateway, whose clients depend on it"));
    }
    if name.starts_with(DELETED_PREFIX) && *rule == authorize::DELETE_TOPIC {
        return Err(refusal(name, "holds the messages of standalone subscriptions"));
    }
    // The rule for a kind of records comes here with another kind of target.
    if GUARDED_RULES.iter().any(|guarded| guarded.path == rule.path && guarded.action == rule.action) {
        check_not_internal(name)?;
    }
    Ok(())
}

/// Refuses the name of a queue, topic or kind of records that a gateway keeps for itself.
pub(crate) fn check_not_internal(name: &str) -> Result<(), Status> {
    if name.starts_with(GATEWAY_PREFIX) {
        return Err(refusal(name, "belongs to a gateway, whose clients depend on it"));
    }
    Ok(())
}

/// Refuses to take one part out of an object that the clients of a gateway have made.
pub(crate) fn check_deletion(entry: &QueueEntry) -> Result<(), Status> {
    let has = |key: &str| entry.annotations.contains_key(key);
    let part = match entry.kind() {
        QueueKind::Topic if has(PARTITION_ANNOTATION) => "a partition of a Kafka topic",
        QueueKind::Subscription if has(SNAPSHOT_ANNOTATION) => "the backlog of a Pub/Sub snapshot",
        QueueKind::Subscription if is_sns_backlog(&entry.name, has(FEEDS_ANNOTATION)) => {
            "the backlog of an SNS subscription"
        }
        _ => return Ok(()),
    };
    Err(refusal(&entry.name, &format!("is {part}, and is deleted with it")))
}

fn is_sns_backlog(name: &str, feeds_queue: bool) -> bool {
    let Some((_, own)) = name.rsplit_once(".topic/") else { return false };
    let (label, id) = own.rsplit_once('-').unwrap_or(("", own));
    id.bytes().all(|digit| digit.is_ascii_hexdigit())
        && (feeds_queue || (matches!(label, "http" | "https") && id.len() == SNS_ID_CHARS))
}

fn refusal(name: &str, why: &str) -> Status {
    status::invalid("name", format!("{name:?} {why}: only a call without guards may do this"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_that_a_user_has_added_to_an_sns_topic_is_no_backlog() {
        assert!(is_sns_backlog("news.topic/https-0123456789ab", false));
        assert!(is_sns_backlog("news.topic/jobs-0123456789ab", true));
        for name in ["news.topic/audit", "news.topic/http-1", "news/https-0123456789ab"] {
            assert!(!is_sns_backlog(name, false), "{name}");
        }
    }
}
