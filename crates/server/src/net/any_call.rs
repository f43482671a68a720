//! Type-erased unary calls, so that the code that routes, retries and forwards calls is compiled once for all
//! RPCs (docs/adr/0026).

use std::any::Any;
use std::future::Future;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_proto::any_message::UnaryMessage;
use tonic::{Response, Status};

/// The response of any RPC.
pub type AnyAnswer = Box<dyn Any + Send>;
/// A response that this node is computing.
pub type LocalAnswer<'a> = BoxFuture<'a, Result<AnyAnswer, Status>>;
/// The future response to a call, from this node or another one.
pub type Responding<'a, A> = BoxFuture<'a, Result<Response<A>, Status>>;

/// The request of any RPC, with what is needed to forward it.
#[derive(Clone, Copy)]
pub struct AnyRequest<'a> {
    pub(super) message: &'a dyn UnaryMessage,
    pub(super) decode_response: fn(Bytes) -> Result<AnyAnswer, Status>,
}

impl<'a> AnyRequest<'a> {
    /// Wraps a request whose response has the type `A`.
    pub fn new<A: UnaryMessage>(message: &'a dyn UnaryMessage) -> Self {
        Self { message, decode_response: |data| Ok(Box::new(A::from_bytes(data)?)) }
    }
}

/// Erases the type of a response.
pub fn erase<'a, A: UnaryMessage>(
    answer: impl Future<Output = Result<A, Status>> + Send + 'a,
) -> LocalAnswer<'a> {
    Box::pin(async move { Ok(Box::new(answer.await?) as AnyAnswer) })
}

/// Downcasts a response to its original type.
///
/// # Panics
/// If it is not the type that [`AnyRequest::new`] and [`erase`] were given.
pub fn restore<A: UnaryMessage>(response: Response<AnyAnswer>) -> Response<A> {
    let (metadata, answer, extensions) = response.into_parts();
    let Ok(answer) = answer.downcast() else { unreachable!("a call has one type of answer") };
    Response::from_parts(metadata, *answer, extensions)
}
