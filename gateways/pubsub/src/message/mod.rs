//! Converts Pub/Sub messages to and from Phalanx messages.
//!
//! The data is the body, attributes are headers, and the ordering key is the group. Invariant: what a
//! publisher wrote comes back as it was written.

mod delivered;
mod published;

pub(crate) use delivered::{DeliveryForm, timestamp};
pub(crate) use published::{check, to_native};

/// Where Google's clients put the W3C trace context.
const TRACEPARENT: &str = "googclient_traceparent";
/// Attributes of one message.
const ATTRIBUTES_MAX: usize = 100;
