//! The attributes of a published message. SNS takes more of them than SQS, and has its own errors.

use std::collections::BTreeMap;

use crate::message::{Attributes, attributes};
use crate::wire::errors::PARAMETER_VALUE_INVALID;
use crate::wire::{ApiError, Input};

/// Attributes of one message. The other headers that a message may have are for the gateway.
const ATTRIBUTES_MAX: usize = 100;
const _: () = assert!(ATTRIBUTES_MAX + 20 <= phalanx_client::limits::HEADERS_MAX);
/// Begins the attributes that SNS defines for SMS and mobile push. Publishers set them for all subscribers.
const RESERVED_PREFIXES: [&str; 2] = ["AWS.SNS.", "AWS.MM."];

pub(super) fn read(input: BTreeMap<String, Input>) -> Result<Attributes, ApiError> {
    let is_reserved = |name: &str| RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let read = attributes::read_within(input, ATTRIBUTES_MAX, is_reserved);
    read.map_err(|error| PARAMETER_VALUE_INVALID.with(error.message.replace("Message (user)", "The message")))
}
