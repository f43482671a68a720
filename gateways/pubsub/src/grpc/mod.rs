//! gRPC calls over HTTP/2.

mod framing;
mod streaming;

use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::acks::ErrorRoom;
use crate::dispatch::{Dispatcher, Reply};
use crate::errors::shortened;
use crate::http2::{BodyReader, ResponseWriter};
use crate::methods::{self, Method};
use framing::MessageReader;
pub(crate) use framing::{PREFIX_BYTES, encode};
pub(crate) use streaming::{Requests, Responses};

pub(crate) const CONTENT_TYPE: &str = "application/grpc";

pub(crate) async fn serve(
    dispatcher: &Dispatcher,
    head: Parts,
    body: BodyReader,
    mut writer: ResponseWriter,
) {
    let found = methods::by_grpc_path(head.uri.path()).filter(|_| head.method == http::Method::POST);
    let mut timer = dispatcher.metrics.start_call(found);
    let Some(method) = found else {
        let status = Status::unimplemented(format!("There is no method {}.", head.uri.path()));
        timer.code = status.code();
        return refuse(writer, status).await;
    };
    let messages = MessageReader::new(body, &head.headers, dispatcher.http.clone());
    if method.handler.is_none() {
        timer.code = Box::pin(streaming::serve(dispatcher, method, head, messages, writer)).await;
        return;
    }
    let outcome = tokio::select! {
        biased;
        outcome = run_unary(dispatcher, method, head, messages) => outcome,
        status = writer.cancelled() => Err(status),
    };
    match outcome {
        Ok(Reply { bytes, undo }) => {
            if writer.send_whole(response(bytes), Some(trailers(Status::ok("")))).await {
                undo.disarm();
                timer.code = Code::Ok;
            }
        }
        Err(status) => {
            timer.code = status.code();
            refuse(writer, status).await;
        }
    }
}

async fn run_unary(
    dispatcher: &Dispatcher,
    method: &'static Method,
    head: Parts,
    mut messages: MessageReader,
) -> Result<Reply, Status> {
    let deadline = deadline(&head.headers);
    let slot = dispatcher.call_slot()?;
    let mut call = dispatcher.admit(method, &head).await?;
    call.deadline = deadline;
    call.error_room = ErrorRoom::of_grpc(&head);
    let message = messages.next().await?;
    let message = message.ok_or_else(|| Status::invalid_argument("The call has no request."))?;
    let request = method.shape.check(message, &dispatcher.decoded_memory)?;
    messages.expect_end().await?;
    let Reply { bytes, undo } = dispatcher.run(method, call, request, slot).await?;
    Ok(Reply { bytes: dispatcher.response_memory.hold(bytes)?, undo })
}

/// Responds with a status alone, which gRPC calls "trailers only".
async fn refuse(writer: ResponseWriter, status: Status) {
    tracing::debug!(%status, "a call failed");
    let mut response = response(Bytes::new());
    response.headers_mut().extend(trailers(status));
    writer.send_whole(response, None).await;
}

fn response<B>(body: B) -> Response<B> {
    let mut response = Response::new(body);
    response.headers_mut().insert(http::header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response.headers_mut().insert("grpc-accept-encoding", HeaderValue::from_static("identity,gzip"));
    response
}

fn trailers(status: Status) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let status = if status.code() == Code::Ok { status } else { with_details(&shortened(status)) };
    // It cannot fail: all values are escaped.
    let _ = status.add_header(&mut headers);
    headers
}

/// Adds error details to a status. With exactly-once delivery, the Python client treats a failed ack without
/// them as a success.
fn with_details(status: &Status) -> Status {
    let details = tonic_types::Status {
        code: status.code() as i32,
        message: status.message().to_owned(),
        ..tonic_types::Status::decode(status.details()).unwrap_or_default()
    };
    Status::with_details(status.code(), status.message(), details.encode_to_vec().into())
}

fn deadline(headers: &HeaderMap) -> Option<Instant> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (count, unit) = text.split_at(text.len().checked_sub(1)?);
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Instant::now().checked_add(unit.checked_mul(count.parse().ok()?)?)
}
