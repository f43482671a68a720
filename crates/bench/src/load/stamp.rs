//! The stamp at the beginning of each body: the identity of the message, and its send time.

use std::time::{Duration, Instant};

use super::check::MessageId;
use crate::limits;

/// Bits of the first half of a stamp that hold the number of the message. The bits above hold the producer.
const MESSAGE_BITS: u32 = 40;
const _: () = assert!(limits::MESSAGES_PER_PRODUCER_MAX < 1 << MESSAGE_BITS);
const _: () = assert!((limits::PRODUCERS_MAX as u64) < 1 << (u64::BITS - MESSAGE_BITS));

/// Creates a body of `bytes`, at least as long as the stamp. Times are relative to `begin`.
pub fn body(number: MessageId, begin: Instant, bytes: usize) -> Vec<u8> {
    let mut body = vec![b'.'; bytes.max(limits::STAMP_BYTES)];
    let number = ((number.producer as u64) << MESSAGE_BITS) | number.message;
    let now_us = u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX);
    body[..8].copy_from_slice(&number.to_be_bytes());
    body[8..limits::STAMP_BYTES].copy_from_slice(&now_us.to_be_bytes());
    body
}

/// Reads the stamp that [`body`] wrote: the message, and its send time since `begin`. `None`: the body has no
/// stamp.
pub fn read(body: &[u8], bytes: usize) -> Option<(MessageId, Duration)> {
    if body.len() != bytes.max(limits::STAMP_BYTES) {
        return None;
    }
    let field = |from: usize| body.get(from..from + 8)?.try_into().ok().map(u64::from_be_bytes);
    let number = field(0)?;
    let sent_us = field(8)?;
    let message = number & ((1 << MESSAGE_BITS) - 1);
    Some((MessageId { producer: (number >> MESSAGE_BITS) as usize, message }, Duration::from_micros(sent_us)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_read_as_it_was_written() {
        let number = MessageId { producer: 3, message: (1 << 28) - 1 };
        let body = body(number, Instant::now(), 256);
        assert_eq!((body.len(), read(&body, 256).unwrap().0), (256, number));
    }

    #[test]
    fn a_body_of_another_length_has_no_stamp() {
        let body = body(MessageId { producer: 0, message: 0 }, Instant::now(), 256);
        assert_eq!(read(&body[..255], 256), None);
    }
}
