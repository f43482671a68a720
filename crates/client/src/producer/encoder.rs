//! Encodes the messages of one producer. Small messages share a buffer, which saves allocations.
//!
//! Messages leave the window in FIFO order, so a shared buffer is freed soon after its last message is
//! confirmed.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use crate::message::Message;
use crate::router::QueueKey;

/// Size of a shared buffer, in bytes. An idle producer keeps one buffer.
const BUFFER_BYTES: usize = 8 * 1024;
/// Size in bytes above which a message gets its own allocation.
const SHARING_BYTES_MAX: usize = BUFFER_BYTES / 8;

#[derive(Default)]
pub(super) struct MessageEncoder {
    buffer: Mutex<BytesMut>,
}

impl MessageEncoder {
    /// Encodes a message, with a checksum if its destination queue is given in `checksum_for`.
    pub(super) fn encode(&self, message: Message, checksum_for: Option<&QueueKey>) -> Bytes {
        let fields = message.fields();
        let bytes = fields.encoded_len(message.header_pairs());
        if bytes > SHARING_BYTES_MAX || checksum_for.is_some() {
            return message.encode(checksum_for);
        }
        let mut buffer = self.buffer.lock();
        if buffer.capacity() < bytes {
            *buffer = BytesMut::with_capacity(BUFFER_BYTES);
        }
        fields.encode(message.header_pairs(), &mut *buffer);
        buffer.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn messages_have_the_bytes_that_protobuf_gives_them_whether_they_share_a_buffer_or_not() {
        let encoder = MessageEncoder::default();
        let queue = QueueKey { namespace: "n".into(), name: "q".into() };
        let message = |bytes: usize| Message::new(vec![bytes as u8; bytes]).priority(bytes as u32 % 2);
        let checksum_for = |bytes: usize| bytes.is_multiple_of(3).then_some(&queue);
        let sizes = 0..2 * SHARING_BYTES_MAX;
        let encoded: Vec<Bytes> =
            sizes.clone().map(|bytes| encoder.encode(message(bytes), checksum_for(bytes))).collect();
        for bytes in sizes {
            assert_eq!(encoded[bytes], message(bytes).into_wire_for(checksum_for(bytes)).encode_to_vec());
        }
    }
}
