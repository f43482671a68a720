//! The messaging REST API: authenticates a request, runs its operation, and builds the response.

mod browse;
mod cookie;
mod destination;
mod get;
mod login;
mod logouts;
mod put;
mod query;
mod removal;
mod route;

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Request, Response, StatusCode};
use phalanx_client::Client;
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::metrics::IntCounterVec;
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::{Caller, Callers, Features, GatewayContext, MemoryPool, MemoryShare};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::Settings;
use crate::errors::{Error, Reason};
use cookie::Cookies;
use destination::Destinations;
use phalanx_levels::Feature;
use query::Query;
use route::{Operation, Route};

const CSRF_HEADER: &str = "ibm-mq-rest-csrf-token";

type Outcome = Result<Response<ResponseBody>, Error>;

/// What all requests share.
pub(crate) struct State {
    settings: Settings,
    callers: Callers,
    features: Features,
    publisher: Publisher,
    cookies: Cookies,
    destinations: Destinations,
    message_ids: MessageIdCache,
    memory: MemoryShare,
    response_memory: MemoryPool,
    requests: IntCounterVec,
    shutdown: CancellationToken,
    /// A get outlives its request, to return what the client did not take.
    pub(crate) gets: TaskTracker,
}

/// A request to a queue manager, from a known caller.
struct Call {
    state: Arc<State>,
    route: Route,
    query: Query,
    caller: Caller,
    /// Acts for the caller, in the namespace of the queue manager.
    client: Client,
}

impl State {
    pub(crate) fn new(
        settings: Settings,
        context: &GatewayContext,
        response_memory: &MemoryPool,
        is_tls: bool,
    ) -> Self {
        Self {
            memory: context.node.memory.clone(),
            response_memory: response_memory.clone(),
            callers: context.callers.clone(),
            features: context.callers.features().clone(),
            publisher: Publisher::new(context.node.memory.pool("calls", None), context.shutdown.clone()),
            cookies: Cookies::new(context.callers.own(), settings.login_lifetime_ms, is_tls),
            destinations: Destinations::new(&context.callers),
            message_ids: MessageIdCache::new(&context.callers.own(), context.cluster_id.to_u128() as u64),
            requests: context.metrics.counters(
                "phalanx_ibmmq_requests_total",
                "Requests that were answered.",
                &["operation", "status"],
            ),
            shutdown: context.shutdown.clone(),
            gets: TaskTracker::new(),
            settings,
        }
    }
}

impl Call {
    async fn new(state: &Arc<State>, route: Route, request: &Request<Bytes>) -> Result<Self, Error> {
        let caller = login::authenticate(state, request).await?;
        require_csrf_header(request)?;
        let namespace = state.settings.namespace_of(&route.queue_manager).ok_or_else(|| {
            let why = format!("'{}' is not in gateway.ibmmq.queue_managers.", route.queue_manager);
            Reason::UnknownQueueManager.because(why)
        })?;
        let query = Query::parse(request.uri().query().unwrap_or_default(), &route)?;
        let client = state.callers.client_of(&caller).in_namespace(namespace);
        Ok(Self { state: Arc::clone(state), route, query, caller, client })
    }

    fn own_client(&self) -> Client {
        self.state.callers.own().in_namespace(self.client.namespace())
    }
}

pub(crate) async fn respond(state: Arc<State>, request: Request<Bytes>) -> Response<ResponseBody> {
    let (operation, outcome) = match Route::parse(request.method(), request.uri().path()) {
        Ok(route) => (route.operation.name(), dispatch(&state, route, &request).await),
        Err(error) => ("unknown", Err(error)),
    };
    let mut response = outcome.unwrap_or_else(|error| error.response().map(Into::into));
    state.requests.with_label_values(&[operation, response.status().as_str()]).inc();
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // A message may be HTML.
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn dispatch(state: &Arc<State>, route: Route, request: &Request<Bytes>) -> Outcome {
    if !state.features.has(Feature::Amqp10) {
        let why = format!("The gateway needs feature level {}: finish the upgrade.", Feature::Amqp10.level());
        return Err(Reason::Unavailable.because(why));
    }
    let operation = route.operation;
    let call = Box::pin(Call::new(state, route, request));
    match operation {
        Operation::Login => Box::pin(login::log_in(state, request)).await,
        Operation::User => Box::pin(login::show_user(state, request)).await,
        Operation::Logout => Box::pin(login::log_out(state, request)).await,
        Operation::Put | Operation::Publish => Box::pin(put::put(call.await?, request)).await,
        Operation::Get => Box::pin(get::get(call.await?)).await,
        Operation::Browse => Box::pin(browse::first(call.await?)).await,
        Operation::List => Box::pin(browse::list(call.await?)).await,
    }
}

/// Any value will do: a browser lets no other site add a header.
fn require_csrf_header(request: &Request<Bytes>) -> Result<(), Error> {
    if request.headers().contains_key(CSRF_HEADER) {
        return Ok(());
    }
    Err(Reason::Csrf.because(format!("The header '{CSRF_HEADER}' is missing. It may have any value.")))
}

fn empty_response(status: StatusCode) -> Response<ResponseBody> {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

fn no_memory() -> Error {
    Reason::Unavailable.because("This node has no memory for the request now. Try again.")
}
