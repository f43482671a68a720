//! Decodes requests in servers, and rejects small requests that would take a lot of memory once decoded.
//!
//! An empty submessage takes two bytes on the wire and hundreds in memory, and a request may contain millions
//! of them. So the memory that a request needs is computed before it is decoded, from the [`Shape`]s that the
//! build derives from the proto files.

use std::marker::PhantomData;

use prost::Message;
use prost::bytes::Buf as _;
use prost::encoding::decode_varint;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::ProstDecoder;

use crate::encoder::{PresizedEncoder, exact_decoder};

/// Memory that any request may take, regardless of its size, bytes: enough for 4,500 empty messages.
const BASE_MEMORY_BYTES: usize = 1536 * 1024;
/// Memory that each of the first [`SMALL_REQUEST_BYTES`] of a request may add, bytes: small requests are
/// mostly structure.
const SMALL_REQUEST_FACTOR: usize = 16;
/// The size up to which [`SMALL_REQUEST_FACTOR`] applies, in bytes.
const SMALL_REQUEST_BYTES: usize = 1024 * 1024;
/// Memory that each further byte of a request may add, in bytes.
const LARGE_REQUEST_FACTOR: usize = 2;
/// Deepest nesting that is examined. The messages of the proto files are far less nested.
const DEPTH_MAX: usize = 16;

/// The memory that a message needs.
#[derive(Debug)]
pub struct Shape {
    /// Size of the message itself, bytes.
    pub bytes: usize,
    /// Fields that hold messages, by their numbers.
    pub parts: &'static [(u32, &'static Shape)],
}

/// Implemented for every message of the proto files.
pub trait Shaped {
    /// The shape of this message type.
    const SHAPE: &'static Shape;
}

/// Decodes `U` and encodes `T`.
#[derive(Clone, Debug)]
pub struct BoundedCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for BoundedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Shaped + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = PresizedEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        PresizedEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(exact_decoder())
    }
}

/// A decoder that checks a message's memory needs before it decodes the message.
#[derive(Debug)]
pub struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + Shaped> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, data: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        check(data.chunk(), U::SHAPE)?;
        self.0.decode(data)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

/// Checks that a message does not need more memory than its size allows.
///
/// # Errors
/// `INVALID_ARGUMENT` if it does.
pub fn check(data: &[u8], shape: &Shape) -> Result<(), Status> {
    let dense = data.len().min(SMALL_REQUEST_BYTES);
    let mut left =
        BASE_MEMORY_BYTES + dense * SMALL_REQUEST_FACTOR + (data.len() - dense) * LARGE_REQUEST_FACTOR;
    if subtract_parts(data, shape, &mut left, DEPTH_MAX).is_some() {
        return Ok(());
    }
    Err(Status::invalid_argument("the request has too many parts for its size: send fewer at a time"))
}

/// Subtracts the memory that a message's submessages need from `left`. Returns `None` if that is not enough.
/// Malformed data is accepted here, because the decoder will reject it.
fn subtract_parts(mut data: &[u8], shape: &Shape, left: &mut usize, depth: usize) -> Option<()> {
    while !data.is_empty() {
        let Ok(key) = decode_varint(&mut data) else { return Some(()) };
        let length = match key & 7 {
            0 => {
                let Ok(_) = decode_varint(&mut data) else { return Some(()) };
                continue;
            }
            1 => 8,
            5 => 4,
            2 => {
                let Ok(length) = decode_varint(&mut data) else { return Some(()) };
                length
            }
            _ => return Some(()),
        };
        let Some((part, rest)) =
            usize::try_from(length).ok().and_then(|length| data.split_at_checked(length))
        else {
            return Some(());
        };
        data = rest;
        let known = shape.parts.iter().find(|(number, _)| u64::from(*number) == key >> 3 && key & 7 == 2);
        if let Some((_, shape)) = known {
            *left = left.checked_sub(shape.bytes)?;
            if depth > 0 {
                subtract_parts(part, shape, left, depth - 1)?;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    fn is_taken<M: Message + Shaped>(message: &M) -> bool {
        check(&message.encode_to_vec(), M::SHAPE).is_ok()
    }

    #[test]
    fn s10_millions_of_empty_parts_are_refused_before_they_are_decoded() {
        // 21 MiB that would become more than 3 GiB.
        let empty = [0x1a, 0].repeat(11_000_000);
        assert!(check(&empty, v1::SendRequest::SHAPE).is_err());
        let small = &empty[..64 * 1024];
        assert!(check(small, v1::SendRequest::SHAPE).is_err());
        // Parts of parts: a send of a transaction with nothing but empty messages.
        let send = [&[0x12_u8, 0x80, 0x80, 0x40][..], &[0x12, 0].repeat(512 * 1024)].concat();
        let nested = [&[0x32_u8, 0x84, 0x80, 0x40][..], &send].concat();
        assert!(check(&nested, v1::TransactRequest::SHAPE).is_err());
    }

    #[test]
    fn what_clients_really_send_is_taken() {
        let messages = vec![v1::Message::default(); 4_500];
        assert!(is_taken(&v1::SendRequest { messages, ..v1::SendRequest::default() }));
        let tokens = (0..65_536).map(|n| v1::TokenRange { first: 2 * n + 1, last: 2 * n + 1 }).collect();
        let item = v1::SettleItem { action: 1, tokens, ..v1::SettleItem::default() };
        assert!(is_taken(&v1::SettleRequest { items: vec![item], ..v1::SettleRequest::default() }));
        let batch =
            |number| v1::ProducerBatch { number, messages: vec![vec![10, 1, 7].into()], mandatory: false };
        let batches = (1..=65_536).map(batch).collect();
        assert!(is_taken(&v1::SendStreamRequest { open: None, batches }));
    }

    #[test]
    fn malformed_bytes_are_left_to_the_decoder() {
        for data in [&[0x1a_u8, 5, 1][..], &[0xff; 20], &[0x1b], &[0x1a]] {
            assert!(check(data, v1::SendRequest::SHAPE).is_ok(), "{data:?}");
        }
    }
}
