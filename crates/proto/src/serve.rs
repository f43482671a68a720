//! The code that all unary methods of the generated servers share.
//!
//! tonic's own code would be compiled for each method (docs/adr/0026). Here a request stays bytes until the
//! method's handler gets it, and a response is a trait object.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EnabledCompressionEncodings};
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

use crate::any_message::{AnyMessage, AnyMessageCodec, UnaryMessage};
use crate::call::Answer;
use crate::channel::CallError;
use crate::codec::{self, Shape, Shaped};
use crate::encoder::exact_buffer;
use crate::unbuffered::{Bypass, unary_request};

type HttpResponseFuture = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// The settings of a generated server, under tonic's names.
pub(crate) struct Settings {
    pub(crate) accept_compression_encodings: EnabledCompressionEncodings,
    pub(crate) send_compression_encodings: EnabledCompressionEncodings,
    pub(crate) max_decoding_message_size: Option<usize>,
    pub(crate) max_encoding_message_size: Option<usize>,
}

/// Handles a unary call with `method` of `service`.
pub(crate) fn unary<T, Q, A, B>(
    service: &Arc<T>,
    settings: Settings,
    request: http::Request<B>,
    method: for<'a> fn(&'a T, Request<Q>) -> Answer<'a, A>,
) -> HttpResponseFuture
where
    T: Send + Sync + 'static,
    Q: UnaryMessage + Shaped,
    A: UnaryMessage,
    B: http_body::Body<Error: Into<CallError> + Send> + Send + 'static,
{
    let service = Arc::clone(service);
    let handle = move |request: Request<Bytes>| -> Answer<'static, AnyMessage> {
        let service = Arc::clone(&service);
        Box::pin(async move {
            let (metadata, extensions, data) = request.into_parts();
            let request = Request::from_parts(metadata, extensions, Q::from_bytes(data)?);
            let (metadata, answer, extensions) = method(&service, request).await?.into_parts();
            Ok(Response::from_parts(metadata, answer.into_any(), extensions))
        })
    };
    unary_bytes(Handler(Box::new(handle)), Q::SHAPE, settings, request)
}

fn unary_bytes<B>(
    handler: Handler,
    shape: &'static Shape,
    settings: Settings,
    request: http::Request<B>,
) -> HttpResponseFuture
where
    B: http_body::Body<Error: Into<CallError> + Send> + Send + 'static,
{
    let (bypass, request) = unary_request(request, settings.max_decoding_message_size);
    let mut grpc = Grpc::new(RequestCodec(shape, bypass))
        .apply_compression_config(settings.accept_compression_encodings, settings.send_compression_encodings)
        .apply_max_message_size_config(
            settings.max_decoding_message_size,
            settings.max_encoding_message_size,
        );
    Box::pin(async move { Ok(grpc.unary(handler, request).await) })
}

struct Handler(Box<dyn Fn(Request<Bytes>) -> Answer<'static, AnyMessage> + Send>);

impl UnaryService<Bytes> for Handler {
    type Response = AnyMessage;
    type Future = Answer<'static, AnyMessage>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

/// Like [`codec::BoundedCodec`], for a request of this shape that is decoded later.
#[derive(Clone)]
struct RequestCodec(&'static Shape, Option<Bypass>);

impl Codec for RequestCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = AnyMessageCodec;
    type Decoder = Self;

    fn encoder(&mut self) -> AnyMessageCodec {
        AnyMessageCodec
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Decoder for RequestCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, frame: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        if let Some(bypass) = &self.1 {
            let request = bypass.next_request()?;
            codec::check(&request, self.0)?;
            return Ok(Some(request));
        }
        codec::check(bytes::Buf::chunk(frame), self.0)?;
        AnyMessageCodec.decode(frame)
    }

    fn buffer_settings(&self) -> BufferSettings {
        exact_buffer()
    }
}
