//! Calls as HTTP with JSON. They are converted to protobuf by the descriptors, so no method has code here.

pub(crate) mod request;
mod response;
pub(crate) mod route;

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_ENCODING;
use http::request::Parts;
use http::{Request, Response, StatusCode};
use phalanx_gateway::http::{BODY_TIMEOUT, ResponseBody};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::body::{JSON_BYTES_MAX, gunzip, refusal, timed_out};
use crate::call::Undo;
use crate::dispatch::{Dispatcher, Reply};
use crate::http2::{BodyReader, ResponseWriter};
use crate::login::token_endpoint;
use crate::{grpc, push};
use request::Transcoded;
pub(crate) use response::{error_response, json_response};
use route::Matched;
pub(crate) use route::Route;

/// Larger bodies are parsed on another thread, so that they do not hold up the node's other tasks, bytes.
const INLINE_BYTES_MAX: usize = 128 * 1024;
/// Java's HTTP client cannot send `PATCH`.
const METHOD_OVERRIDE: &str = "x-http-method-override";

pub(crate) async fn serve_http1(
    dispatcher: Arc<Dispatcher>,
    request: Request<Bytes>,
) -> Response<ResponseBody> {
    let (head, body) = request.into_parts();
    let outcome = async { respond(&dispatcher, &head, &body, dispatcher.call_slot()?).await };
    match outcome.await {
        Ok(response) => response.map(|Reply { bytes, undo }| match undo.disarm() {
            Some(undo) => ResponseBody::from(bytes).if_unsent(undo),
            None => ResponseBody::from(bytes),
        }),
        Err(status) => error_response(status).map(ResponseBody::from),
    }
}

pub(crate) async fn serve_http2(
    dispatcher: &Dispatcher,
    head: Parts,
    mut reader: BodyReader,
    mut writer: ResponseWriter,
) {
    let responded = async {
        let slot = dispatcher.call_slot()?;
        let mut buffer = dispatcher.http.body_buffer(JSON_BYTES_MAX);
        let read = async {
            while let Some(part) = reader.read(usize::MAX).await? {
                buffer.push(&part).map_err(refusal)?;
            }
            Ok::<_, Status>(buffer.finish())
        };
        let (body, _memory) = timeout(BODY_TIMEOUT, read).await.map_err(|_| timed_out())??;
        let (head, Reply { bytes, undo }) = respond(dispatcher, &head, &body, slot).await?.into_parts();
        Ok((Response::from_parts(head, dispatcher.response_memory.hold(bytes)?), undo))
    };
    let outcome = tokio::select! {
        outcome = responded => outcome,
        status = writer.cancelled() => Err(status),
    };
    let (response, undo) = outcome.unwrap_or_else(|status| (error_response(status), Undo::default()));
    if writer.send_whole(response, None).await {
        undo.disarm();
    }
}

async fn respond(
    dispatcher: &Dispatcher,
    head: &Parts,
    body: &Bytes,
    slot: OwnedSemaphorePermit,
) -> Result<Response<Reply>, Status> {
    if let Some(response) = respond_without_login(dispatcher, head, body).await? {
        return Ok(response.map(|bytes| Reply { bytes, undo: Undo::default() }));
    }
    // Only a `POST` may stand for another method: the guard lets browsers make a `GET`.
    let stated = head.headers.get(METHOD_OVERRIDE).filter(|_| head.method == http::Method::POST);
    let http_method = stated.and_then(|value| value.to_str().ok()).unwrap_or(head.method.as_str());
    let matched = route::find(http_method, head.uri.path());
    let mut timer = dispatcher.metrics.start_call(matched.as_ref().map(|matched| matched.method));
    let outcome = match matched {
        Some(matched) => run(dispatcher, matched, head, body, slot).await,
        None => Err(Status::not_found(format!("There is no route {http_method} {}.", head.uri.path()))),
    };
    timer.code = outcome.as_ref().map_or_else(Status::code, |_| Code::Ok);
    let Reply { bytes, undo } = outcome?;
    Ok(json_response(StatusCode::OK, bytes).map(|bytes| Reply { bytes, undo }))
}

async fn respond_without_login(
    dispatcher: &Dispatcher,
    head: &Parts,
    body: &[u8],
) -> Result<Option<Response<Bytes>>, Status> {
    let state = &dispatcher.state;
    Ok(match (head.method.as_str(), head.uri.path()) {
        // Scripts wait for this answer of the emulator.
        ("GET", "/") => Some(Response::new(Bytes::from_static(b"Ok\n"))),
        ("POST", token_endpoint::PATH) => Some(token_endpoint::respond(&state.callers, head, body)),
        ("GET", path) if !path.starts_with("/v1/") => {
            push::well_known(state, path).await?.map(|json| json_response(StatusCode::OK, json))
        }
        _ => None,
    })
}

async fn run(
    dispatcher: &Dispatcher,
    matched: Matched,
    head: &Parts,
    body: &Bytes,
    slot: OwnedSemaphorePermit,
) -> Result<Reply, Status> {
    let method = matched.method;
    let call = dispatcher.admit(method, head).await?;
    let transcoded = transcode(dispatcher, matched, head, body.clone()).await?;
    let request = method.shape.check(transcoded.message, &dispatcher.decoded_memory)?;
    let Reply { bytes, undo } = dispatcher.run(method, call, request, slot).await?;
    let message = bytes.slice(grpc::PREFIX_BYTES..);
    let json = response::to_json(method.descriptor.output(), message, transcoded.wants_enum_numbers)?;
    Ok(Reply { bytes: json, undo })
}

async fn transcode(
    dispatcher: &Dispatcher,
    matched: Matched,
    head: &Parts,
    body: Bytes,
) -> Result<Transcoded, Status> {
    let encoding = head.headers.get(CONTENT_ENCODING).filter(|_| !body.is_empty());
    let is_gzip = match encoding.map(|value| value.as_bytes()) {
        None | Some(b"identity") => false,
        Some(b"gzip") => true,
        Some(_) => return Err(Status::invalid_argument("Requests may be compressed only with gzip.")),
    };
    let query = head.uri.query().unwrap_or_default().to_owned();
    if !is_gzip && body.len() <= INLINE_BYTES_MAX {
        return request::transcode(&matched, &query, &body);
    }
    let thread = Arc::clone(&dispatcher.json_threads).acquire_owned().await;
    let transcoded = spawn_blocking(move || {
        let _thread = thread;
        let json = if is_gzip { gunzip(&body, JSON_BYTES_MAX)? } else { body };
        request::transcode(&matched, &query, &json)
    });
    transcoded.await.map_err(|error| Status::internal(error.to_string()))?
}
