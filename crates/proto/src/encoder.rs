//! Encodes and decodes messages in buffers that are allocated when their size is known.
//!
//! tonic's own encoder lets a frame grow from 8 KiB by doubling, which copies a large message once more.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

use crate::framing::PREFIX_BYTES;

pub(crate) fn encode_presized(message: &impl Message, frame: &mut EncodeBuf<'_>) {
    frame.reserve(message.encoded_len());
    message.encode_raw(frame);
}

/// A decoder that allocates a message's buffer once it knows the length. tonic's own starts with 8 KiB, which
/// are copied when they turn out to be too few.
pub(crate) fn exact_decoder<T>() -> ProstDecoder<T> {
    ProstDecoder::new(exact_buffer())
}

pub(crate) fn exact_buffer() -> BufferSettings {
    // The second setting is only for encoders.
    BufferSettings::new(PREFIX_BYTES, 0)
}

/// An encoder that reserves a message's exact size before it writes the message.
#[derive(Debug)]
pub struct PresizedEncoder<T>(PhantomData<T>);

impl<T> Default for PresizedEncoder<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message> Encoder for PresizedEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, frame: &mut EncodeBuf<'_>) -> Result<(), Status> {
        encode_presized(&message, frame);
        Ok(())
    }
}

/// The codec of a client's streaming calls: encodes `Q` and decodes `A`.
pub(crate) struct StreamCodec<Q, A>(PhantomData<(Q, A)>);

impl<Q, A> Default for StreamCodec<Q, A> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Q: Message + 'static, A: Message + Default + 'static> Codec for StreamCodec<Q, A> {
    type Encode = Q;
    type Decode = A;
    type Encoder = PresizedEncoder<Q>;
    type Decoder = ProstDecoder<A>;

    fn encoder(&mut self) -> Self::Encoder {
        PresizedEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        exact_decoder()
    }
}
