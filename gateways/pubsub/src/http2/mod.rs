//! An HTTP/2 connection. It uses `h2` directly, because a call must learn whether its client reads the
//! response, and must be able to give up on a client that does not.

mod header_limit;
mod memory;
mod stream;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use h2::{Ping, PingPong, RecvStream};
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, Request};
use phalanx_gateway::http::{HEAD_TIMEOUT, WRITE_STALL_MAX};
use phalanx_gateway::{Accepted, paced_socket};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use crate::dispatch::{CALLS_MAX, Dispatcher};
use crate::{grpc, rest};
pub(crate) use header_limit::HeaderLimit;
pub(crate) use memory::ResponseMemory;
pub(crate) use stream::{BodyReader, ResponseWriter};

/// What a client may send before it is read, bytes. One busy stream leaves room for the others.
const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;
const STREAM_WINDOW_BYTES: u32 = CONNECTION_WINDOW_BYTES / 2;
/// Headers of one request, bytes: the longest token, and as much again.
const HEADERS_BYTES_MAX: u32 = phalanx_gateway::LOGIN_BYTES_MAX as u32;
/// Calls that a client may have cancelled before they were read. Closing a subscriber cancels many at once.
const EARLY_RESETS_MAX: usize = 1024;
const PING_INTERVAL: Duration = Duration::from_secs(60);
/// Time for the last responses to leave. An idle client may not read `GOAWAY` for seconds.
const CLOSE_DELAY: Duration = Duration::from_millis(200);

pub(crate) async fn serve(dispatcher: Arc<Dispatcher>, accepted: Accepted) {
    let shutdown = &dispatcher.state.shutdown;
    let peeked = shutdown.run_until_cancelled(timeout(HEAD_TIMEOUT, header_limit::peek(accepted))).await;
    let Some(Ok(Some((header_limit, Accepted { socket, peer })))) = peeked else { return };
    // The responses of streams count in another pool than those of calls.
    let socket = paced_socket(socket, &dispatcher.state.memory);
    let handshake = h2::server::Builder::new()
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .max_header_list_size(HEADERS_BYTES_MAX)
        // Clients queue calls beyond this without an error, so open streams would hold up their own acks.
        .max_concurrent_streams(CALLS_MAX as u32)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .handshake(paced_socket(socket, dispatcher.http.response_memory()));
    let handshake = shutdown.run_until_cancelled(timeout(HEAD_TIMEOUT, handshake));
    let Some(Ok(Ok(mut connection))) = handshake.await else { return };
    let mut silent = pin!(ping_until_silent(connection.ping_pong().expect("it is taken once")));
    let calls = TaskTracker::new();
    let mut drained = pin!(async {
        calls.wait().await;
        sleep(CLOSE_DELAY).await;
    });
    let mut stopping = pin!(shutdown.cancelled());
    loop {
        tokio::select! {
            accepted = connection.accept() => match accepted {
                Some(Ok((mut request, respond))) => {
                    request.extensions_mut().insert(peer.clone());
                    if let Some(limit) = header_limit {
                        request.extensions_mut().insert(limit);
                    }
                    let writer = ResponseWriter::new(respond, &dispatcher.response_memory);
                    let call = serve_call(Arc::clone(&dispatcher), request, writer);
                    dispatcher.state.tasks.spawn(calls.track_future(call));
                }
                Some(Err(error)) => return tracing::debug!(%error, "a connection ended"),
                None => return,
            },
            () = &mut stopping, if !calls.is_closed() => {
                connection.graceful_shutdown();
                calls.close();
            }
            () = &mut drained => return,
            () = &mut silent => return,
        }
    }
}

/// Otherwise the streams of a client that has vanished would go on taking messages.
async fn ping_until_silent(mut pings: PingPong) {
    loop {
        sleep(PING_INTERVAL).await;
        let Ok(Ok(_)) = timeout(WRITE_STALL_MAX, pings.ping(Ping::opaque())).await else { return };
    }
}

async fn serve_call(dispatcher: Arc<Dispatcher>, mut request: Request<RecvStream>, writer: ResponseWriter) {
    // The guard looks for the host where HTTP/1.1 has it.
    if let Some(Ok(host)) = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str())) {
        request.headers_mut().insert(HOST, host);
    }
    if let Some(refusal) = dispatcher.guard.refuse(&request) {
        writer.send_whole(refusal, None).await;
        return;
    }
    let (head, body) = request.into_parts();
    let reader = BodyReader::new(body, dispatcher.http.request_memory(), &dispatcher.arriving_memory);
    let content_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|text| text.split(';').next());
    if matches!(media_type, Some(grpc::CONTENT_TYPE | "application/grpc+proto")) {
        Box::pin(grpc::serve(&dispatcher, head, reader, writer)).await;
    } else {
        Box::pin(rest::serve_http2(&dispatcher, head, reader, writer)).await;
    }
}
