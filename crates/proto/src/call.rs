//! The shared part of all methods of the generated clients.
//!
//! The code that makes a gRPC call is compiled here, and for calls with one answer only once for all methods.
//! Generic clients would be compiled again for each method, in every crate and every test that uses them
//! (docs/adr/0026).

use bytes::{Buf as _, Bytes};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder, Streaming};
use tonic::{Request, Response, Status};

use crate::channel::{CallError, Channel};
use crate::encoder::{StreamCodec, encode_presized};

/// The future result of a call.
pub type Answer<'a, A> = BoxFuture<'a, Result<Response<A>, Status>>;
/// Requests that are sent as they come.
pub(crate) type Requests<Q> = Request<BoxStream<'static, Q>>;

/// One request, one answer. `path` is `/package.Service/Method`.
pub fn unary<'a, Q, A>(grpc: &'a mut Grpc<Channel>, path: &'static str, request: Request<Q>) -> Answer<'a, A>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let answer = unary_bytes(grpc, path, request.map(|message| Box::new(message) as Box<dyn EncodeMessage>));
    Box::pin(async move {
        let (metadata, body, extensions) = answer.await?.into_parts();
        let body = A::decode(body).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::from_parts(metadata, body, extensions))
    })
}

fn unary_bytes<'a>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    request: Request<Box<dyn EncodeMessage>>,
) -> Answer<'a, Bytes> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.unary(request, PathAndQuery::from_static(path), AnyMessageCodec).await
    })
}

/// One request, many answers.
pub(crate) fn server_streaming<'a, Q, A>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    request: Request<Q>,
) -> Answer<'a, Streaming<A>>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.server_streaming(request, PathAndQuery::from_static(path), StreamCodec::default()).await
    })
}

/// Many requests, one answer.
pub(crate) fn client_streaming<'a, Q, A>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    requests: Requests<Q>,
) -> Answer<'a, A>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.client_streaming(requests, PathAndQuery::from_static(path), StreamCodec::default()).await
    })
}

/// Many requests, many answers.
pub(crate) fn streaming<'a, Q, A>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    requests: Requests<Q>,
) -> Answer<'a, Streaming<A>>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.streaming(requests, PathAndQuery::from_static(path), StreamCodec::default()).await
    })
}

fn not_ready(error: CallError) -> Status {
    Status::unknown(format!("the channel is not ready: {error}"))
}

/// A message that can be written into a frame.
trait EncodeMessage: Send + Sync {
    fn write(&self, frame: &mut EncodeBuf<'_>);
}

impl<M: Message> EncodeMessage for M {
    fn write(&self, frame: &mut EncodeBuf<'_>) {
        encode_presized(self, frame);
    }
}

/// A codec that writes any message, and returns the bytes of the answer without copying them.
struct AnyMessageCodec;

impl Codec for AnyMessageCodec {
    type Encode = Box<dyn EncodeMessage>;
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
    type Item = Box<dyn EncodeMessage>;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, frame: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (*message).write(frame);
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
