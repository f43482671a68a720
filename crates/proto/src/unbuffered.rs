//! Streams that retain no buffer between messages.
//!
//! tonic keeps one buffer for each end of a stream, as large as the largest message so far. After one message
//! of 9 MB to 100 consumers, that adds up to gigabytes. Here each message has its own allocation and bypasses
//! tonic. tonic sees an empty placeholder message, and still handles headers, statuses and trailers.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{BufMut as _, Bytes};
use futures::stream::BoxStream;
use http::uri::PathAndQuery;
use http_body::Frame;
use prost::Message;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Status, Streaming};
use tower::ServiceExt as _;

use crate::call::{Answer, not_ready};
use crate::channel::{CallError, Channel};
use crate::codec::{BoundedCodec, BoundedDecoder, Shaped};
use crate::encoder::{PresizedEncoder, exact_buffer};
use crate::framing::{MessageCursor, PREFIX_BYTES, split_at_prefixes};

/// A message below this size, in bytes, is copied, so that it does not pin its connection's read buffer.
const SHARED_BYTES_MIN: usize = 16 * 1024;
/// tonic's limit for a server that sets none, bytes.
const REQUEST_BYTES_DEFAULT: usize = 4 * 1024 * 1024;
/// A smaller unary request is copied out of the buffer with which tonic's encoder begins, bytes.
const SHARED_UNARY_BYTES_MIN: usize = 8 * 1024;

/// A request extension which says that this process has encoded the request, in an allocation that holds
/// little else. The server can then keep slices of it instead of copies.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct OwnRequest;

/// Carries messages between a codec and a body. tonic takes them one at a time, so at most one waits.
#[derive(Clone, Default)]
pub(crate) struct Bypass(Arc<Mutex<VecDeque<Bytes>>>);

/// The codec of a server, and its encoder.
pub(crate) struct ServerCodec<Q, A>(Bypass, PhantomData<(Q, A)>);

/// Wraps the codec `C` of a server, so that requests also bypass tonic.
pub(crate) struct RequestCodec<C>(Bypass, C);

pub(crate) struct RequestDecoder<Q>(Bypass, PhantomData<Q>);

/// The codec of a client, and its decoder.
struct ClientCodec<Q, A>(Bypass, PhantomData<(Q, A)>);

/// A server's body, with the messages in place of the empty ones.
struct OutgoingBody {
    body: Body,
    bypass: Bypass,
}

/// An incoming body, with empty placeholders instead of the real messages.
struct IncomingBody {
    body: Body,
    bypass: Bypass,
    message_bytes_max: usize,
    shared_bytes_min: usize,
    cursor: MessageCursor,
    /// The unparsed rest of the last frame.
    rest: Bytes,
    /// The length of the current message, once its prefix is read.
    length: Option<usize>,
    partial: Vec<u8>,
}

/// Makes a bidirectional streaming call. `path` is `/package.Service/Method`.
pub fn streaming<Q, A>(
    channel: Channel,
    path: &'static str,
    requests: Request<BoxStream<'static, Q>>,
    response_bytes_max: usize,
) -> Answer<'static, Streaming<A>>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let bypass = Bypass::default();
    let codec = ClientCodec(bypass.clone(), PhantomData);
    let channel = Channel::over(channel.map_response(move |response: http::Response<Body>| {
        // The error page of a proxy has no messages, and tonic reports its status.
        if !response.status().is_success() {
            return response;
        }
        response.map(|body| bypass.take_from(body, response_bytes_max, SHARED_BYTES_MIN))
    }));
    Box::pin(async move {
        let mut grpc = Grpc::new(channel);
        grpc.ready().await.map_err(not_ready)?;
        grpc.streaming(requests, PathAndQuery::from_static(path), codec).await
    })
}

/// Makes the requests of a server's stream bypass tonic.
pub(crate) fn requests<C, B>(
    codec: C,
    request: http::Request<B>,
    bytes_max: Option<usize>,
) -> (RequestCodec<C>, http::Request<Body>)
where
    B: http_body::Body<Data = Bytes, Error: Into<CallError>> + Send + 'static,
{
    let bypass = Bypass::default();
    let codec = RequestCodec(bypass.clone(), codec);
    let bytes_max = bytes_max.unwrap_or(REQUEST_BYTES_DEFAULT);
    // Always copied: a send may stay in memory for long, and must not keep a read buffer.
    (codec, request.map(|body| bypass.take_from(Body::new(body), bytes_max, usize::MAX)))
}

/// Lets tonic copy a unary request only once. An [`OwnRequest`] is not copied: it comes out of the bypass.
pub(crate) fn unary_request<B>(
    request: http::Request<B>,
    bytes_max: Option<usize>,
) -> (Option<Bypass>, http::Request<Body>)
where
    B: http_body::Body<Error: Into<CallError>> + Send + 'static,
{
    let request = request.map(split_at_prefixes);
    if request.extensions().get::<OwnRequest>().is_none() {
        return (None, request);
    }
    let bypass = Bypass::default();
    let bytes_max = bytes_max.unwrap_or(REQUEST_BYTES_DEFAULT);
    (Some(bypass.clone()), request.map(|body| bypass.take_from(body, bytes_max, SHARED_UNARY_BYTES_MIN)))
}

impl Bypass {
    pub(crate) fn next_request(&self) -> Result<Bytes, Status> {
        self.messages().pop_front().ok_or_else(|| Status::internal("the request is not gRPC"))
    }

    pub(crate) fn server_codec<Q, A>(&self) -> ServerCodec<Q, A> {
        ServerCodec(self.clone(), PhantomData)
    }

    pub(crate) fn insert_into(self, body: Body) -> Body {
        Body::new(OutgoingBody { body, bypass: self })
    }

    fn take_from(self, body: Body, message_bytes_max: usize, shared_bytes_min: usize) -> Body {
        Body::new(IncomingBody {
            body,
            bypass: self,
            message_bytes_max,
            shared_bytes_min,
            cursor: MessageCursor::default(),
            rest: Bytes::new(),
            length: None,
            partial: Vec::new(),
        })
    }

    fn messages(&self) -> MutexGuard<'_, VecDeque<Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<Q: Message + Default + Shaped + 'static, A: Message + 'static> Codec for ServerCodec<Q, A> {
    type Encode = A;
    type Decode = Q;
    type Encoder = Self;
    type Decoder = BoundedDecoder<Q>;

    fn encoder(&mut self) -> Self {
        self.0.server_codec()
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedCodec::<A, Q>::default().decoder()
    }
}

impl<Q, A: Message> Encoder for ServerCodec<Q, A> {
    type Item = A;
    type Error = Status;

    fn encode(&mut self, message: A, _: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let length = message.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
        bytes.put_u8(0);
        bytes.put_u32(length.try_into().map_err(|_| Status::out_of_range("a response exceeds 4 GiB"))?);
        message.encode_raw(&mut bytes);
        self.0.messages().push_back(bytes.into());
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        exact_buffer()
    }
}

impl<Q: Message + 'static, A: Message + Default + 'static> Codec for ClientCodec<Q, A> {
    type Encode = Q;
    type Decode = A;
    type Encoder = PresizedEncoder<Q>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        PresizedEncoder::default()
    }

    fn decoder(&mut self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<Q, A: Message + Default> Decoder for ClientCodec<Q, A> {
    type Item = A;
    type Error = Status;

    fn decode(&mut self, _: &mut DecodeBuf<'_>) -> Result<Option<A>, Status> {
        let bytes =
            self.0.messages().pop_front().ok_or_else(|| Status::internal("the response is not gRPC"))?;
        crate::any_message::decode(bytes).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        exact_buffer()
    }
}

impl<C: Codec<Decode: Message + Default + Shaped>> Codec for RequestCodec<C> {
    type Encode = C::Encode;
    type Decode = C::Decode;
    type Encoder = C::Encoder;
    type Decoder = RequestDecoder<C::Decode>;

    fn encoder(&mut self) -> Self::Encoder {
        self.1.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        RequestDecoder(self.0.clone(), PhantomData)
    }
}

impl<Q: Message + Default + Shaped> Decoder for RequestDecoder<Q> {
    type Item = Q;
    type Error = Status;

    fn decode(&mut self, _: &mut DecodeBuf<'_>) -> Result<Option<Q>, Status> {
        let bytes = self.0.next_request()?;
        crate::codec::check(&bytes, Q::SHAPE)?;
        crate::any_message::decode(bytes).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        exact_buffer()
    }
}

type PolledFrame = Poll<Option<Result<Frame<Bytes>, Status>>>;

impl http_body::Body for OutgoingBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> PolledFrame {
        loop {
            if let Some(message) = self.bypass.messages().pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => {}
                end => return Poll::Ready(end),
            }
        }
    }

    /// A rejected call has its status in the headers. Other gRPC libraries read it only if the headers end
    /// the stream.
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream() && self.bypass.messages().is_empty()
    }
}

impl IncomingBody {
    /// Reads on in `rest`. Returns the message that this completes.
    fn advance(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.cursor.is_inside_message() && self.rest[0] != 0 {
            return Err(Status::internal("a message is compressed, which was not asked for"));
        }
        let (taken, next_length) = self.cursor.advance(&self.rest);
        // An empty rest would still keep the allocation.
        let part =
            if taken == self.rest.len() { std::mem::take(&mut self.rest) } else { self.rest.split_to(taken) };
        let Some(length) = self.length.take() else {
            let max = self.message_bytes_max;
            if let Some(length) = next_length.filter(|length| *length > max) {
                return Err(Status::out_of_range(format!(
                    "a message is too large: {length} bytes, at most {max}"
                )));
            }
            self.length = next_length.filter(|length| *length > 0);
            return Ok((next_length == Some(0)).then(Bytes::new));
        };
        if taken == length && length >= self.shared_bytes_min {
            return Ok(Some(part));
        }
        self.partial.reserve_exact(length - self.partial.len());
        self.partial.extend_from_slice(&part);
        if self.partial.len() < length {
            self.length = Some(length);
            return Ok(None);
        }
        Ok(Some(std::mem::take(&mut self.partial).into()))
    }
}

impl http_body::Body for IncomingBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> PolledFrame {
        loop {
            while !self.rest.is_empty() {
                if let Some(message) = self.advance()? {
                    self.bypass.messages().push_back(message);
                    return Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&[0; PREFIX_BYTES])))));
                }
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => self.rest = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None if self.cursor.is_inside_message() => {
                    return Poll::Ready(Some(Err(Status::internal("the stream ends within a message"))));
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::{TryStreamExt as _, stream};
    use http_body_util::{BodyStream, StreamBody};
    use tonic::codec::EncodeBody;

    use super::*;
    use crate::v1;

    /// Sends bodies of these sizes and then an error, in frames of at most `frame_bytes`.
    fn transfer(sizes: &'static [usize], frame_bytes: usize) -> Streaming<v1::Message> {
        let messages =
            sizes.iter().map(|size| Ok(v1::Message { body: vec![7; *size].into(), ..Default::default() }));
        let messages = stream::iter(messages.chain([Err(Status::aborted("the end"))]));
        let sending = Bypass::default();
        let encoder = sending.server_codec::<v1::Message, _>();
        let sent = Body::new(EncodeBody::new_server(encoder, messages, None, Default::default(), None));
        let cut = BodyStream::new(sending.insert_into(sent)).map_ok(move |frame| {
            let frames = match frame.into_data() {
                Ok(data) => data.chunks(frame_bytes).map(|part| Frame::data(data.slice_ref(part))).collect(),
                Err(trailers) => vec![trailers],
            };
            stream::iter(frames.into_iter().map(Ok::<_, Status>))
        });
        let receiving = Bypass::default();
        let body = receiving.clone().take_from(
            Body::new(StreamBody::new(cut.try_flatten())),
            30_000,
            SHARED_BYTES_MIN,
        );
        let decoder = ClientCodec::<(), _>(receiving, PhantomData);
        Streaming::new_response(decoder, body, http::StatusCode::OK, None, None)
    }

    #[test]
    fn an_open_stream_keeps_nothing_of_its_messages_however_they_are_cut() {
        const SIZES: &[usize] = &[0, 3, 20_000, 0, 1];
        for frame_bytes in [1, 2, 5, 6, 4_096, usize::MAX] {
            let mut stream = transfer(SIZES, frame_bytes);
            for size in SIZES {
                let body = block_on(stream.message()).unwrap().unwrap().body;
                assert_eq!(body, vec![7; *size]);
                assert!(body.is_empty() || body.is_unique());
            }
            assert_eq!(block_on(stream.message()).unwrap_err().message(), "the end");
        }
    }

    #[test]
    fn an_open_stream_keeps_nothing_of_its_requests() {
        let message = v1::Message { body: vec![7; 20_000].into(), ..Default::default() };
        let encoder = PresizedEncoder::default();
        let sent = EncodeBody::new_client(encoder, stream::iter([Ok(message.clone())]), None, None);
        let (mut codec, request) = requests(BoundedCodec::<(), _>::default(), http::Request::new(sent), None);
        let mut stream = Streaming::new_request(codec.decoder(), request.into_body(), None, None);
        let received: v1::Message = block_on(stream.message()).unwrap().unwrap();
        assert!(received == message && received.body.is_unique());
    }

    #[test]
    fn a_unary_request_of_this_process_is_not_copied_and_keeps_its_limit() {
        let sent = Bytes::from([&[0, 0, 0, 64, 0][..], &[7; 16_384]].concat());
        let receive = |bytes_max| {
            let mut request = http::Request::new(http_body_util::Full::new(sent.clone()));
            request.extensions_mut().insert(OwnRequest);
            let (bypass, request) = unary_request(request, Some(bytes_max));
            block_on(BodyStream::new(request.into_body()).try_collect::<Vec<_>>())?;
            bypass.unwrap().next_request()
        };
        assert_eq!(receive(16_384).unwrap().as_ptr_range(), sent[PREFIX_BYTES..].as_ptr_range());
        assert_eq!(receive(16_383).unwrap_err().code(), tonic::Code::OutOfRange);
    }

    #[test]
    fn a_refusal_ends_with_its_headers() {
        let refusal: http::Response<Body> = Status::not_found("no queue").into_http();
        assert!(http_body::Body::is_end_stream(&Bypass::default().insert_into(refusal.into_body())));
    }

    #[test]
    fn a_response_beyond_the_limit_is_refused() {
        assert_eq!(block_on(transfer(&[30_001], 5).message()).unwrap_err().code(), tonic::Code::OutOfRange);
    }
}
