//! What gateways keep in queues, topics and records. Their clients depend on it, so commands destroy it only
//! with `--force`.

use phalanx_client::{Admin, Annotations, Error};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_gateway_kafka::TOPIC_ID_ANNOTATION;

use crate::output::{Failure, Outcome};

/// Whether a gateway keeps its own state in the queue, topic or kind of records with this name.
pub fn is_internal(name: &str) -> bool {
    name.starts_with(RESERVED_PREFIX)
}

/// Whether a topic with these annotations is a partition of a topic of Kafka.
pub fn is_partition(annotations: &Annotations) -> bool {
    annotations.contains_key(TOPIC_ID_ANNOTATION)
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

/// Refuses to take one partition out of a topic of Kafka.
pub async fn check_not_partition(admin: &Admin, name: &str, is_forced: bool) -> Outcome {
    let Some((topic, partition)) = name.rsplit_once('~').filter(|_| !is_forced) else { return Ok(()) };
    match admin.topic_info(name).await {
        Ok(info) if is_partition(&info.topic.annotations) => Err(Failure::new(format!(
            "topic {name} is partition {partition} of the Kafka topic {topic}, whose clients would wait \
             for it in vain: delete {topic} with a client of Kafka, or add --force to go on"
        ))),
        // The deletion reports that in its own words.
        Ok(_) | Err(Error::QueueNotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
