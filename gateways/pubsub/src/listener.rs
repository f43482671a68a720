//! The gateway's single port. The first bytes of a connection distinguish HTTP/2 from HTTP/1.1, with or
//! without TLS.

use std::sync::Arc;

use phalanx_gateway::http::HEAD_TIMEOUT;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Accepted, IncomingClients};
use tokio::sync::Semaphore;

use crate::dispatch::{CONNECTIONS_MAX, Dispatcher};
use crate::{State, http2, rest};

/// How the preface of HTTP/2 begins. No method of HTTP/1.1 has this name (RFC 9113, 3.4).
const HTTP2_START: [u8; 4] = *b"PRI ";

/// Serves until the shutdown, and then lets open calls finish.
pub(crate) async fn serve(state: &Arc<State>, incoming: IncomingClients, metrics: &Metrics) {
    let dispatcher = Arc::new(Dispatcher::new(Arc::clone(state), metrics));
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let serve = |accepted| serve_connection(Arc::clone(&dispatcher), accepted);
    phalanx_gateway::accept(incoming, slots, &state.shutdown, serve).await;
}

async fn serve_connection(dispatcher: Arc<Dispatcher>, accepted: Accepted) {
    let peeked = dispatcher.state.shutdown.run_until_cancelled(accepted.peek(HEAD_TIMEOUT)).await;
    let Some((first, accepted)) = peeked.flatten() else { return };
    if first.starts_with(&HTTP2_START) {
        return http2::serve(dispatcher, accepted).await;
    }
    let server = dispatcher.http.clone();
    server.serve(accepted, move |request| rest::serve_http1(Arc::clone(&dispatcher), request)).await;
}
