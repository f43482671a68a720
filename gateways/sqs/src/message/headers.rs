//! The headers that carry SQS- and SNS-specific data, and the headers that nodes write.

use phalanx_client::Message;
pub use phalanx_client::headers::dead_letter::{
    ATTEMPTS as DEAD_LETTER_ATTEMPTS, FIRST_DELIVERY_MS as DEAD_LETTER_FIRST_DELIVERY_MS,
    QUEUE as DEAD_LETTER_QUEUE,
};
pub use phalanx_client::headers::sqs::*;

use super::body;

/// A header that is a string which SQS allows.
#[must_use]
pub fn text<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    body::as_text(message.headers.get(name)?)
}
