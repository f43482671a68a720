//! A client's call in progress: the resources that it holds, and the limits on its response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as _, Frame, SizeHint};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;

use super::RouteResult;
use super::connection::{ClientConnection, Connection};
use super::request_budget::{HeldMemory, RequestBudget};
use super::response_budget::{ResponseBudget, ResponseMemory};
use crate::auth::access::{Account, AuthenticatedCall};
use crate::auth::authorize::{
    APPEND, ASK_GATEWAY, ATTACH_GATEWAY, CONSUME, CREATE_BACKUP, FETCH, LIST_RECORDS, PEEK, READ_LATEST,
    READ_LOG, RECEIVE, RESTORE_BACKUP, Rule, SEND, SEND_EACH, SEND_STREAM, TRANSACT, WATCH_RECORDS,
};
use crate::config::Limits;
use crate::status;

/// Longest delay between two responses to a caller that exceeds its rate quota. After a longer silence, a
/// client fails over to another node.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The memory that the calls of one listener share.
pub(super) struct Budgets {
    requests: RequestBudget,
    responses: Arc<ResponseBudget>,
}

impl Budgets {
    pub(super) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            requests: RequestBudget::new(limits.request_memory_bytes as usize, limits.request_bytes as usize),
            responses: ResponseBudget::new(limits.response_memory_bytes()),
        })
    }
}

/// Properties of a call, by the path of its RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CallTraits {
    /// The request is a stream.
    is_stream: bool,
    /// The call lasts until one side ends it.
    is_endless: bool,
    sends: bool,
    peeks: bool,
    /// The call's responses contain messages or records.
    returns_messages: bool,
}

impl CallTraits {
    fn of_path(path: &str) -> Self {
        let is_one = |rules: &[Rule]| rules.iter().any(|rule| rule.path == path);
        let is_ours = path.starts_with("/phalanx.");
        Self {
            // Reflection is a stream, too.
            is_stream: !is_ours || is_one(&[SEND_STREAM, CONSUME, RESTORE_BACKUP, ATTACH_GATEWAY]),
            is_endless: is_one(&[SEND_STREAM, CONSUME, WATCH_RECORDS, ATTACH_GATEWAY]),
            sends: is_one(&[SEND, SEND_EACH, SEND_STREAM, TRANSACT, APPEND]),
            peeks: is_one(&[PEEK, READ_LOG, FETCH, READ_LATEST]),
            returns_messages: is_one(&[
                PEEK,
                READ_LOG,
                FETCH,
                READ_LATEST,
                RECEIVE,
                CONSUME,
                CREATE_BACKUP,
                LIST_RECORDS,
                WATCH_RECORDS,
                ASK_GATEWAY,
            ]),
        }
    }
}

/// A client's call in progress.
pub(super) struct ActiveCall {
    traits: CallTraits,
    connection: Arc<Connection>,
    /// Memory that the request holds.
    held: Arc<HeldMemory>,
    response_memory: Option<Arc<ResponseMemory>>,
    authenticated: AuthenticatedCall,
    peek_permit: Option<OwnedSemaphorePermit>,
}

impl ActiveCall {
    /// Begins a call. Its request is read as far as there is memory for it.
    ///
    /// # Errors
    /// `OVERLOADED` when the caller has sent more than its quota allows.
    pub(super) fn begin(
        request: http::Request<Body>,
        client: &ClientConnection,
        budget: &Budgets,
        authenticated: AuthenticatedCall,
    ) -> Result<(http::Request<Body>, Self), Status> {
        let traits = CallTraits::of_path(request.uri().path());
        let account = authenticated.account().filter(|_| traits.sends);
        if let Some(account) = account.as_ref().filter(|_| !traits.is_stream) {
            account.check_rate()?;
        }
        let connection = Arc::clone(&client.connection);
        let held = Arc::new(HeldMemory::default());
        let request =
            request.map(|body| budget.requests.guard(body, &connection, &held, (traits.is_stream, account)));
        // A gateway's streams are exempt: the gateway reserves memory for them itself, and cannot be
        // disconnected.
        let is_counted = traits.returns_messages && !(traits.is_endless && client.stated_caller.is_some());
        let response_memory = is_counted.then(|| ResponseMemory::new(&budget.responses, &connection));
        Ok((request, Self { traits, connection, held, response_memory, authenticated, peek_permit: None }))
    }

    /// Runs the handler. A call that peeks first waits for one of the connection's permits, because each
    /// response can have megabytes.
    pub(super) async fn run(mut self, handler: impl Future<Output = RouteResult>) -> RouteResult {
        if self.traits.peeks {
            // The semaphore is never closed.
            self.peek_permit = Arc::clone(&self.connection.peeks).acquire_owned().await.ok();
        }
        let response = ResponseMemory::scope(self.response_memory.clone(), handler).await?;
        Ok(self.limit_response(response))
    }

    /// Applies limits to the response: it ends when the caller's token expires, and pauses while the client
    /// does not read.
    fn limit_response(self, response: http::Response<Body>) -> http::Response<Body> {
        let Self { traits, connection, held, response_memory, authenticated, peek_permit } = self;
        drop(held);
        if response.body().is_end_stream() {
            return response;
        }
        let token_expiry = authenticated
            .token_time_left()
            .filter(|_| traits.is_endless)
            .map(|left| Box::pin(tokio::time::sleep(left)));
        let account = authenticated.account().filter(|_| traits.sends && traits.is_stream);
        let limited = |body| LimitedResponse {
            body,
            connection,
            response_memory,
            returns_messages: traits.returns_messages,
            token_expiry,
            account,
            pause: None,
            is_over: false,
            _authenticated: authenticated,
            _peek_permit: peek_permit,
        };
        response.map(|body| Body::new(limited(body)))
    }
}

/// A response body that enforces the call's limits.
struct LimitedResponse {
    body: Body,
    connection: Arc<Connection>,
    response_memory: Option<Arc<ResponseMemory>>,
    returns_messages: bool,
    /// Fires when the caller's token expires, which ends the response.
    token_expiry: Option<Pin<Box<Sleep>>>,
    /// The account whose rate quota throttles the responses.
    account: Option<Arc<Account>>,
    pause: Option<Pin<Box<Sleep>>>,
    is_over: bool,
    _authenticated: AuthenticatedCall,
    _peek_permit: Option<OwnedSemaphorePermit>,
}

impl http_body::Body for LimitedResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.is_over {
            return Poll::Ready(None);
        }
        if let Some(until) = &mut this.token_expiry
            && until.as_mut().poll(cx).is_ready()
        {
            this.is_over = true;
            return Poll::Ready(Some(Ok(Frame::trailers(expiry_trailers()?))));
        }
        if let Some(pause) = &mut this.pause {
            ready!(pause.as_mut().poll(cx));
            this.pause = None;
        }
        // Back-pressure applies only to responses with messages, so others never wait behind them.
        if this.returns_messages && !this.connection.takes_more(cx) {
            return Poll::Pending;
        }
        let frame = match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
            Some(Ok(frame)) => frame,
            end => return Poll::Ready(end),
        };
        let debt = this.account.as_ref().map_or(Duration::ZERO, |payer| payer.rate_delay());
        this.pause = (!debt.is_zero()).then(|| Box::pin(tokio::time::sleep(debt.min(PAUSE_MAX))));
        Poll::Ready(Some(Ok(frame.map_data(|data| {
            let grants = this.response_memory.as_ref().map(|memory| memory.take(data.len()));
            this.connection.count_unread(data, grants.unwrap_or_default())
        }))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The trailers that end a stream whose token has expired.
fn expiry_trailers() -> Result<HeaderMap, Status> {
    let mut trailers = HeaderMap::new();
    let end =
        status::unavailable("the token with which the stream began has expired: reconnect with a new one");
    end.add_header(&mut trailers)?;
    Ok(trailers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::listener::public_descriptors;

    #[test]
    fn requests_that_are_streams_are_known_as_such() {
        for file in public_descriptors().file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let is_other = !path.starts_with("/phalanx.");
                    assert_eq!(
                        CallTraits::of_path(&path).is_stream,
                        method.client_streaming() || is_other,
                        "{path}"
                    );
                }
            }
        }
    }
}
