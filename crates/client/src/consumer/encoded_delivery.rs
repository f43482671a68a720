//! A delivery whose message is still in the encoding in which nodes store it.

use std::fmt;
use std::time::Duration;

use phalanx_proto::encoded::MessageView;
use phalanx_proto::v1;

use super::ReturnReason;
use crate::message::Message;
use crate::receive::ReceivedMessage;

/// An undecoded delivery from an [`EncodedStream`](super::EncodedStream). Its checksum has been verified, and
/// its clones share the bytes.
#[derive(Clone)]
pub struct EncodedDelivery {
    wire: v1::Delivery,
    /// The uid of the queue, or 0 if the node is too old to report it.
    pub(super) queue_uid: u64,
}

impl EncodedDelivery {
    pub(super) fn if_intact(wire: v1::Delivery, queue_uid: u64) -> Option<Self> {
        let delivery = Self { wire, queue_uid };
        let is_intact = match delivery.view() {
            Some(view) => view.fields.is_intact(),
            None => matches!(Message::decode(delivery.wire.message.clone()?), Ok(Some(_))),
        };
        is_intact.then_some(delivery)
    }

    /// Returns the fencing token. See [`ReceivedMessage::token`].
    #[must_use]
    pub fn token(&self) -> u64 {
        self.wire.token
    }

    /// Returns the message's position in its queue. See [`ReceivedMessage::sequence`].
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.wire.sequence
    }

    /// Returns the number of this delivery attempt, starting at 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.wire.attempt
    }

    /// Returns the reason why the previous attempt ended, or `None` for a first delivery.
    #[must_use]
    pub fn redelivery(&self) -> Option<ReturnReason> {
        ReturnReason::of_redelivery(self.wire.redelivery)
    }

    /// Returns the time that was left on the lease when the delivery arrived.
    #[must_use]
    pub fn lease_left(&self) -> Duration {
        Duration::from_millis(self.wire.lease_left_ms)
    }

    /// Returns the size of the encoded message, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.wire.message.as_ref().map_or(0, |message| message.len())
    }

    /// Returns a zero-copy view of the message, or `None` if its encoding can be read only by
    /// [`decode`](Self::decode).
    #[must_use]
    pub fn view(&self) -> Option<MessageView<'_>> {
        MessageView::parse(self.wire.message.as_deref().unwrap_or_default())
    }

    /// Decodes the message and the metadata of its delivery.
    ///
    /// # Panics
    /// Never panics in practice, because the encoding was validated on arrival.
    #[must_use]
    pub fn decode(&self) -> ReceivedMessage {
        let received = ReceivedMessage::read(self.wire.clone()).expect("it was checked when it arrived");
        ReceivedMessage { queue_uid: Some(self.queue_uid).filter(|uid| *uid != 0), ..received }
    }
}

impl fmt::Debug for EncodedDelivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedDelivery").field("token", &self.token()).finish_non_exhaustive()
    }
}
