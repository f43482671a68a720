//! Validates the changes that a settle makes to the headers of a message.
//!
//! A consumer may set or remove headers when it nacks, releases, defers or rejects a single message. The
//! state machine stores the changes separately, and they are applied to the payload at the next delivery.

use phalanx_proto::v1;
use phalanx_state_machine::command::{HeaderChange, HeaderChanges};
use phalanx_state_machine::limits::HEADER_CHANGES_BYTES_MAX;
use tonic::Status;

use super::at_most;
use super::limits::{HEADER_CHANGES_MAX, HEADER_NAME_BYTES_MAX};
use crate::replica::payloads::DAMAGED_HEADER;
use crate::status;

const FIELD: &str = "items.headers";
/// Consumers may not change headers with this prefix, because nodes trust some of them once they have written
/// them. The headers of gateways are allowed, as in a send.
const DEAD_LETTER_PREFIX: &str = "phalanx-dead-letter-";

/// Checks the changes against the limits and the reserved names. A removal becomes a change without a value.
pub(super) fn from_proto(requested: &v1::HeaderChanges) -> Result<Box<HeaderChanges>, Status> {
    at_most(FIELD, "count", requested.set.len() + requested.remove.len(), HEADER_CHANGES_MAX)?;
    let removed = requested.remove.iter().map(|name| (name, None));
    let set = requested.set.iter().map(|(name, value)| (name, Some(value.to_vec())));
    let mut all = HeaderChanges::default();
    for (name, value) in removed.chain(set) {
        at_most(FIELD, "bytes of one name", name.len(), HEADER_NAME_BYTES_MAX)?;
        if name.is_empty() {
            return Err(status::invalid(FIELD, "a name must not be empty"));
        }
        if name.starts_with(DEAD_LETTER_PREFIX) || name == DAMAGED_HEADER {
            return Err(status::invalid(FIELD, format_args!("{name:?} is reserved: only nodes write it")));
        }
        all.changes.push(HeaderChange { name: name.clone(), value });
    }
    at_most(FIELD, "bytes together", all.bytes() as usize, HEADER_CHANGES_BYTES_MAX as usize)?;
    Ok(Box::new(all))
}
