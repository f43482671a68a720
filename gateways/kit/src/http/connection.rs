//! Serves the requests of one HTTP connection, one at a time.

use std::convert::Infallible;
use std::pin::pin;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};

use super::body::ResponseBody;
use super::{HEAD_BYTES_MAX, HEAD_TIMEOUT, HEADERS_MAX, HttpServer};
use crate::{Accepted, paced_socket};

pub(super) async fn serve<S, F>(Accepted { socket, peer }: Accepted, service: S, server: HttpServer)
where
    S: Fn(Request<Bytes>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<ResponseBody>> + Send + 'static,
{
    let answer = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        answer(&service, &server, request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        // One read may fill the buffer beyond its size, so that alone does not limit a head.
        .max_header_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .serve_connection(TokioIo::new(paced_socket(socket, &server.paced_by)), answer);
    let mut connection = pin!(connection);
    let mut is_draining = false;
    loop {
        tokio::select! {
            ended = connection.as_mut() => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "a connection ended");
                }
                return;
            }
            () = server.drain.cancelled(), if !is_draining => {
                connection.as_mut().graceful_shutdown();
                is_draining = true;
            }
        }
    }
}

async fn answer<S, F>(
    service: &S,
    HttpServer { guard, memory, refuse, .. }: &HttpServer,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible>
where
    S: Fn(Request<Bytes>) -> F,
    F: Future<Output = Response<ResponseBody>>,
{
    if let Some(response) = guard.refuse(&request) {
        return Ok(response.map(ResponseBody::from));
    }
    let (head, body) = request.into_parts();
    let refusal = |status| refuse(status).map(ResponseBody::from);
    Ok(match memory.read(body).await {
        Ok((body, _memory)) => {
            let response = service(Request::from_parts(head, body)).await;
            memory.hold(response).unwrap_or_else(|| refusal(StatusCode::SERVICE_UNAVAILABLE))
        }
        Err(status) => refusal(status),
    })
}

pub(super) fn plain_refusal(status: StatusCode) -> Response<Bytes> {
    let reason = format!("{}\n", status.canonical_reason().unwrap_or("refused"));
    let mut response = Response::new(Bytes::from(reason));
    *response.status_mut() = status;
    response
}
