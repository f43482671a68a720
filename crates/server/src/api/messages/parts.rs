//! Validates messages that are sent to a *part*, which is one of the queues that make up a partitioned queue.
//!
//! The client chooses the part, by the hash of the ordering key or else of the deduplication id. The server
//! checks that choice, so that order and deduplication do not depend on a correct client.

use phalanx_proto::{parts, v1};
use phalanx_state_machine::command::{NewMessage, QueueSettings};
use phalanx_state_machine::parts::Part;
use prost::Message as _;
use tonic::Status;

use crate::{convert, status};

/// Checks that the messages belong to this part, and returns them as it must store them. `name` is the
/// queue's name or path. Messages for an ordinary queue are returned unchanged.
///
/// # Errors
/// `INVALID_ARGUMENT` for a message that belongs to another part.
pub(super) fn accept(
    name: &str,
    settings: &QueueSettings,
    mut messages: Vec<NewMessage>,
) -> Result<Vec<NewMessage>, Status> {
    let Some(Part { number, count, .. }) = Part::of(name, settings) else { return Ok(messages) };
    for (position, message) in messages.iter_mut().enumerate() {
        // Only the id's hash is at hand, so decode the payload in the one case where the id decides the part.
        let id = match message.group.is_empty() && message.dedup_hash.is_some() {
            true => v1::Message::decode(message.payload.clone()).unwrap_or_default().deduplication_id,
            false => String::new(),
        };
        if let Some(right) = parts::of_message(&message.group, &id, count).filter(|right| *right != number) {
            let why = format!("its group or deduplication id belongs to part {right}, not to part {number}");
            return Err(status::invalid(&format!("messages[{position}]"), why));
        }
        // In a partitioned queue, deduplication holds within each ordering group.
        message.dedup_hash = message.dedup_hash.map(|id| convert::dedup_hash_in_group(id, &message.group));
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::limits::TOKEN_RANGES;
    use phalanx_state_machine::parts::PARTS_MAX;

    use super::*;

    #[test]
    fn clients_find_the_part_of_each_name_token_and_sequence() {
        for number in 1..=PARTS_MAX {
            let part = Part { whole: "a~b", number, count: PARTS_MAX };
            assert_eq!(Part::parse(&parts::name("a~b", number, PARTS_MAX)), Some(part));
            assert_eq!(parts::of_sequence(part.first_sequence(), PARTS_MAX), number);
            for uid in [1, TOKEN_RANGES - 1, TOKEN_RANGES] {
                assert_eq!(parts::of_token(part.first_token(uid), PARTS_MAX), number);
                assert_eq!(parts::of_token(part.first_token(uid) + (1 << 52), PARTS_MAX), number);
            }
        }
    }
}
