//! Type-erased messages of unary calls, so that the code that transports them is compiled once for all
//! methods (docs/adr/0026).

use std::any::Any;

use bytes::{Buf as _, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::encoder::encode_presized;

/// A request or response of a unary call.
///
/// The build implements it for each such message. A blanket implementation would be compiled again, with the
/// message's encoder and decoder, in every crate that serves or forwards the call.
pub trait UnaryMessage: Any + Send + Sync {
    /// Decodes a message. Its fields of bytes refer to `data`.
    ///
    /// # Errors
    /// `INTERNAL` if `data` is malformed, as with tonic's own decoder.
    fn from_bytes(data: Bytes) -> Result<Self, Status>
    where
        Self: Sized;

    /// The message, ready to be sent.
    fn into_any(self) -> AnyMessage
    where
        Self: Sized;

    /// A copy of the message, ready to be sent.
    fn to_any(&self) -> AnyMessage;
}

/// A message of any type that is about to be sent.
pub struct AnyMessage(Box<dyn EncodeMessage>);

impl AnyMessage {
    pub(crate) fn new(message: impl Message + 'static) -> Self {
        Self(Box::new(message))
    }

    /// The encoded message, unless it has more than `bytes_max`.
    #[must_use]
    pub fn encode_up_to(&self, bytes_max: usize) -> Option<Bytes> {
        (*self.0).encode_up_to(bytes_max)
    }
}

pub(crate) fn decode<M: Message + Default>(data: Bytes) -> Result<M, Status> {
    M::decode(data).map_err(|error| Status::internal(error.to_string()))
}

/// A message that can be written into a frame.
trait EncodeMessage: Send + Sync {
    fn write(&self, frame: &mut EncodeBuf<'_>);

    fn encode_up_to(&self, bytes_max: usize) -> Option<Bytes>;
}

impl<M: Message> EncodeMessage for M {
    fn write(&self, frame: &mut EncodeBuf<'_>) {
        encode_presized(self, frame);
    }

    fn encode_up_to(&self, bytes_max: usize) -> Option<Bytes> {
        (self.encoded_len() <= bytes_max).then(|| self.encode_to_vec().into())
    }
}

/// A codec that writes any message, and reads the bytes of a message without copying them.
pub(crate) struct AnyMessageCodec;

impl Codec for AnyMessageCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AnyMessageCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, frame: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (*message.0).write(frame);
        Ok(())
    }
}

impl Decoder for AnyMessageCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, frame: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(frame.copy_to_bytes(frame.remaining())))
    }
}
