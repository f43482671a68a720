//! What gateways keep in queues, topics and records. Their clients depend on it, so commands destroy it only
//! with `--force`.

use phalanx_client::{Admin, Annotations, Error};
use phalanx_gateway::{PART_MARK, Part, RESERVED_PREFIX};
use phalanx_host::PROTOCOLS;
use phalanx_terminal::output::{Failure, Outcome};

/// Whether a gateway keeps its own state in the queue, topic or kind of records with this name.
pub fn is_internal(name: &str) -> bool {
    name.starts_with(RESERVED_PREFIX)
}

/// Whether a topic is only a part of something that clients of a gateway made.
pub fn is_part(topic: &str, annotations: &Annotations) -> bool {
    PROTOCOLS.part_of(topic, annotations).is_some()
}

/// Refuses to destroy the state of a gateway. `noun` says what has this name.
pub fn check_not_internal(noun: &str, name: &str, is_forced: bool) -> Outcome {
    if is_forced || !is_internal(name) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{noun} {name} belongs to a gateway, whose clients may lose committed offsets, topics, exchanges or \
         dead letters: add --force to go on"
    )))
}

/// Refuses to take one part out of something that clients of a gateway made.
pub async fn check_not_part(admin: &Admin, name: &str, is_forced: bool) -> Outcome {
    // Other topics are deleted without a look at them, which needs their shard and the right to observe.
    if is_forced || !name.contains(PART_MARK) {
        return Ok(());
    }
    let annotations = match admin.topic_info(name).await {
        Ok(info) => info.topic.annotations,
        // The deletion reports that in its own words.
        Err(Error::QueueNotFound { .. }) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let Some((system, Part { part, whole_kind, whole_name })) = PROTOCOLS.part_of(name, &annotations) else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "topic {name} is {part} of the {system} {whole_kind} {whole_name}, whose clients would wait for it \
         in vain: delete {whole_name} with a client of {system}, or add --force to go on"
    )))
}
