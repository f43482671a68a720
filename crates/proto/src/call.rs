//! The code that all methods of the generated clients share.
//!
//! The code that makes a gRPC call is compiled here, and for unary calls only once for all methods. Generic
//! clients would be compiled again for each method, in every crate and every test that uses them
//! (docs/adr/0026).

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::Streaming;
use tonic::{Request, Response, Status};

use crate::any_message::{self, AnyMessage, AnyMessageCodec};
use crate::channel::{CallError, Channel};
use crate::encoder::StreamCodec;

/// The future result of a call.
pub type Answer<'a, A> = BoxFuture<'a, Result<Response<A>, Status>>;
/// A stream of requests.
pub(crate) type Requests<Q> = Request<BoxStream<'static, Q>>;

/// Makes a unary call. `path` is `/package.Service/Method`.
pub fn unary<'a, Q, A>(grpc: &'a mut Grpc<Channel>, path: &'static str, request: Request<Q>) -> Answer<'a, A>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let answer = unary_bytes(grpc, path, request.map(AnyMessage::new));
    Box::pin(async move {
        let (metadata, body, extensions) = answer.await?.into_parts();
        Ok(Response::from_parts(metadata, any_message::decode(body)?, extensions))
    })
}

/// Like [`unary`], for a request of any type. The response is not decoded.
pub fn unary_bytes<'a>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    request: Request<AnyMessage>,
) -> Answer<'a, Bytes> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.unary(request, PathAndQuery::from_static(path), AnyMessageCodec).await
    })
}

/// Makes a server-streaming call.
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

/// Makes a client-streaming call.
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

/// Makes a bidirectional streaming call.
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

pub(crate) fn not_ready(error: CallError) -> Status {
    Status::unknown(format!("the channel is not ready: {error}"))
}
