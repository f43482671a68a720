//! Finds the messages in the body of a gRPC call. Each has a prefix: a flag, and its length.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use http_body::Frame;
use tonic::body::Body;

use crate::channel::CallError;

/// Size of a prefix, bytes.
pub const PREFIX_BYTES: usize = 5;

/// A position in a body, which may arrive in pieces of any size.
#[derive(Debug, Default)]
pub struct MessageCursor {
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes_read: usize,
    /// The bytes of the current message that have not arrived yet.
    bytes_left: usize,
}

impl MessageCursor {
    /// Moves over `data`, but no further than the end of the current prefix or message. Returns how many
    /// bytes that were, and the length of the next message if they completed its prefix.
    pub fn advance(&mut self, data: &[u8]) -> (usize, Option<usize>) {
        if self.bytes_left > 0 {
            let taken = self.bytes_left.min(data.len());
            self.bytes_left -= taken;
            return (taken, None);
        }
        let missing = &mut self.prefix[self.prefix_bytes_read..];
        let taken = missing.len().min(data.len());
        missing[..taken].copy_from_slice(&data[..taken]);
        self.prefix_bytes_read += taken;
        if self.prefix_bytes_read < PREFIX_BYTES {
            return (taken, None);
        }
        let [_, length @ ..] = self.prefix;
        self.prefix_bytes_read = 0;
        self.bytes_left = u32::from_be_bytes(length) as usize;
        (taken, Some(self.bytes_left))
    }

    /// Whether a message has begun and not ended.
    #[must_use]
    pub fn is_inside_message(&self) -> bool {
        self.bytes_left > 0 || self.prefix_bytes_read > 0
    }
}

/// The same body, in frames that end wherever a prefix or a message ends.
///
/// When tonic has read a prefix, it makes room for the whole message behind what it has buffered. A message
/// that came in one frame with its prefix would so be copied twice, and keep twice its size in memory.
pub(crate) fn split_at_prefixes<B>(body: B) -> Body
where
    B: http_body::Body<Error: Into<CallError>> + Send + 'static,
{
    Body::new(SplitBody { body: Box::pin(body), cursor: MessageCursor::default(), rest: Bytes::new() })
}

struct SplitBody<B> {
    body: Pin<Box<B>>,
    cursor: MessageCursor,
    /// The part of the last frame that has not been passed on yet.
    rest: Bytes,
}

impl<B: http_body::Body> http_body::Body for SplitBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        if this.rest.is_empty() {
            let Some(frame) = ready!(this.body.as_mut().poll_frame(cx)?) else {
                return Poll::Ready(None);
            };
            match frame.map_data(|mut data| data.copy_to_bytes(data.remaining())).into_data() {
                Ok(data) => this.rest = data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
        let (taken, _) = this.cursor.advance(&this.rest);
        Poll::Ready(Some(Ok(Frame::data(this.rest.split_to(taken)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::{StreamExt as _, TryStreamExt as _, stream};
    use http::{HeaderMap, StatusCode};
    use http_body_util::{BodyStream, StreamBody};
    use prost::Message as _;
    use tonic::codec::Codec as _;
    use tonic::{Status, Streaming};

    use super::*;
    use crate::codec::BoundedCodec;
    use crate::v1;

    fn with_prefix(message: &v1::Message) -> Vec<u8> {
        let encoded = message.encode_to_vec();
        [&[0], &(encoded.len() as u32).to_be_bytes()[..], &encoded].concat()
    }

    fn message_of(body_bytes: usize) -> v1::Message {
        v1::Message { body: vec![body_bytes as u8; body_bytes].into(), ..v1::Message::default() }
    }

    /// A response that arrives in frames of that size, and ends with that status.
    fn response(data: &[u8], frame_bytes: usize, end: Status) -> Body {
        let mut trailers = HeaderMap::new();
        end.add_header(&mut trailers).unwrap();
        let frames = data.chunks(frame_bytes).map(|data| Frame::data(Bytes::copy_from_slice(data)));
        let frames: Vec<_> = frames.chain([Frame::trailers(trailers)]).map(Ok::<_, Status>).collect();
        split_at_prefixes(StreamBody::new(stream::iter(frames)))
    }

    fn decode(body: Body) -> Streaming<v1::Message> {
        let decoder = BoundedCodec::<v1::Message, v1::Message>::default().decoder();
        Streaming::new_response(decoder, body, StatusCode::OK, None, None)
    }

    #[test]
    fn prefixes_and_messages_are_passed_on_apart() {
        let data = [100, 0, 20].map(|bytes| with_prefix(&message_of(bytes))).concat();
        let frames = BodyStream::new(response(&data, data.len(), Status::ok("")));
        let sizes = frames.map(|frame| frame.unwrap().data_ref().map(Bytes::len)).collect::<Vec<_>>();
        assert_eq!(block_on(sizes), [Some(5), Some(102), Some(5), Some(5), Some(22), None]);
    }

    #[test]
    fn messages_and_the_status_arrive_however_the_body_is_cut() {
        let messages = [0, 3, 70_000, 0, 1].map(message_of);
        let data: Vec<u8> = messages.iter().flat_map(with_prefix).collect();
        for frame_bytes in [1, 2, 5, 6, 4_096, data.len()] {
            let mut read = decode(response(&data, frame_bytes, Status::aborted("the end")));
            let first: Vec<_> = block_on(read.by_ref().take(messages.len()).try_collect()).unwrap();
            assert!(first == messages, "in frames of {frame_bytes}");
            assert_eq!(block_on(read.message()).unwrap_err().message(), "the end");
        }
    }

    #[test]
    fn a_decoded_message_keeps_little_more_memory_than_its_size() {
        let data = with_prefix(&message_of(70_000));
        let mut read = decode(response(&data, data.len(), Status::ok("")));
        let body = block_on(read.message()).unwrap().unwrap().body;
        drop(read);
        let mut allocation = body.try_into_mut().expect("nothing else refers to it");
        allocation.clear();
        assert!(allocation.try_reclaim(70_000) && !allocation.try_reclaim(71_000));
    }
}
