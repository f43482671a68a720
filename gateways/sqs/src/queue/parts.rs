//! The attribute that makes a partitioned queue. SQS does not have it.

use super::attributes::AttributeValues;
use crate::wire::errors::ApiError;
use crate::wire::input::invalid_value;

pub(crate) const PARTS: &str = "PhalanxParts";

pub(crate) fn wanted(values: &AttributeValues) -> Option<u32> {
    values.get(PARTS)?.parse().ok()
}

/// Whether [`check`] may refuse these attributes.
pub(crate) fn depend_on_parts(values: &AttributeValues) -> bool {
    values.contains_key(PARTS) || values.contains_key("DeduplicationScope")
}

/// Checks attributes for a queue that has this many parts.
pub(crate) fn check(values: &AttributeValues, parts: Option<u32>) -> Result<(), ApiError> {
    if let Some(value) = values.get(PARTS).filter(|_| wanted(values) != parts) {
        return Err(invalid_value(PARTS, value, "The number of parts is fixed when a queue is created."));
    }
    if parts.is_some() && values.get("DeduplicationScope").is_some_and(|scope| scope == "queue") {
        let reason = "A partitioned queue deduplicates within each message group: use messageGroup.";
        return Err(invalid_value("DeduplicationScope", "queue", reason));
    }
    Ok(())
}
