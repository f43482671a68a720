//! A delivery whose message is still in the form in which nodes store it.

use std::fmt;
use std::time::Duration;

use phalanx_proto::encoded::MessageView;
use phalanx_proto::v1;

use super::ReturnReason;
use crate::message::Message;
use crate::receive::ReceivedMessage;

/// A delivery of an [`EncodedStream`](super::EncodedStream). Its message matches its checksum, and its clones
/// share the bytes.
#[derive(Clone)]
pub struct EncodedDelivery {
    wire: v1::Delivery,
    /// 0 from an older node.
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

    /// See [`ReceivedMessage::token`].
    #[must_use]
    pub fn token(&self) -> u64 {
        self.wire.token
    }

    /// See [`ReceivedMessage::attempt`].
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.wire.attempt
    }

    /// See [`ReceivedMessage::redelivery`].
    #[must_use]
    pub fn redelivery(&self) -> Option<ReturnReason> {
        ReturnReason::of_redelivery(self.wire.redelivery)
    }

    /// See [`ReceivedMessage::lease_left`].
    #[must_use]
    pub fn lease_left(&self) -> Duration {
        Duration::from_millis(self.wire.lease_left_ms)
    }

    /// The size of the encoded message, bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.wire.message.as_ref().map_or(0, |message| message.len())
    }

    /// Reads the message where it lies; `None` if only [`decode`](Self::decode) can read its form.
    #[must_use]
    pub fn view(&self) -> Option<MessageView<'_>> {
        MessageView::parse(self.wire.message.as_deref().unwrap_or_default())
    }

    /// The message, with all that is known of its delivery.
    ///
    /// # Panics
    /// Never: it was checked when it arrived.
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
