//! The delivery tag, which holds everything needed to apply an outcome. The connection keeps it, so no client
//! can forge it.

use bytes::{Buf as _, Bytes};
use phalanx_client::ReceivedMessage;
use phalanx_client::headers::amqp10::ANNOTATIONS;

use crate::requeues;

#[derive(Clone, Copy)]
pub(super) struct DeliveryTag {
    pub(super) token: u64,
    pub(super) sequence: u64,
    /// An earlier outcome has added annotations to the message.
    pub(super) is_annotated: bool,
    pub(super) enqueued_ms: u64,
    pub(super) requeues: u32,
}

impl DeliveryTag {
    pub(super) fn of(received: &ReceivedMessage) -> Self {
        Self {
            token: received.token,
            sequence: received.sequence,
            is_annotated: received.message.headers.contains_key(ANNOTATIONS),
            enqueued_ms: received.enqueued_ms,
            requeues: requeues::count(&received.message, received.sequence, received.enqueued_ms),
        }
    }

    pub(super) fn parse(mut tag: &[u8]) -> Option<Self> {
        Some(Self {
            token: tag.try_get_u64().ok()?,
            sequence: tag.try_get_u64().ok()?,
            is_annotated: tag.try_get_u8().ok()? == 1,
            enqueued_ms: tag.try_get_u64().ok()?,
            requeues: tag.try_get_u32().ok()?,
        })
    }

    pub(super) fn to_bytes(self) -> Bytes {
        [
            &self.token.to_be_bytes()[..],
            &self.sequence.to_be_bytes(),
            &[self.is_annotated.into()],
            &self.enqueued_ms.to_be_bytes(),
            &self.requeues.to_be_bytes(),
        ]
        .concat()
        .into()
    }
}
