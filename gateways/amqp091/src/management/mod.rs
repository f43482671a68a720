//! RabbitMQ's management API, for the tools that use it. Browsers are directed to the console.
//!
//! Every request authenticates like a connection, and then acts through a
//! [`Session`](crate::topology::Session), so it has the same permissions.

mod absent;
mod admission;
pub(crate) mod amqp10;
pub(crate) mod bindings;
mod brief_questions;
mod call;
mod certificates;
mod cluster;
mod connections;
mod console;
mod definitions;
mod exchanges;
pub(crate) mod fields;
mod figures;
mod form;
mod health;
pub(crate) mod hosts;
mod limits;
mod listed;
mod listing;
pub(crate) mod messages;
mod nodes;
mod parameters;
mod peers;
mod permissions;
pub(crate) mod policies;
mod prometheus;
mod queues;
mod rates;
pub(crate) mod reply;
mod tags;
#[cfg(test)]
mod tests;
mod users;

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use percent_encoding::percent_decode_str;
use phalanx_gateway::http::{Guard, HttpLimits, HttpServer, Login, ResponseBody, Surface};
use phalanx_gateway::{IncomingClients, MemoryPool};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::AmqpGateway;
use crate::users::LoggedIn;
pub(crate) use brief_questions::BriefQuestions;
use call::Call;
pub use definitions::{ImportProblem, ImportReport, import_definitions, import_dev_definitions};
pub(crate) use peers::QUESTIONS_MAX;
use rates::Rates;
use reply::{ApiError, Reply, Result};

/// A body has room for the largest message in Base64.
const LIMITS: HttpLimits = HttpLimits { connections: 1_024, body_bytes: 24 << 20, body_copies: 4 };
/// A scrape has no body.
const SCRAPE_LIMITS: HttpLimits = HttpLimits { connections: 64, body_bytes: 1 << 10, body_copies: 1 };

/// What the requests to one listener share.
struct ManagementApi {
    gateway: AmqpGateway,
    rates: Rates,
    /// Whether the listener serves only the metrics, which it gives to anybody.
    is_for_scrapes: bool,
    /// Memory for parsed requests and for responses.
    memory: MemoryPool,
}

impl AmqpGateway {
    /// Serves the management API until `shutdown`, and then finishes the open requests.
    pub async fn serve_management(self, incoming: IncomingClients, shutdown: CancellationToken) {
        self.serve_http(incoming, shutdown, false).await;
    }

    /// Serves the metrics without a login, as RabbitMQ does on port 15692.
    pub(crate) async fn serve_scrapes(self, incoming: IncomingClients, shutdown: CancellationToken) {
        self.serve_http(incoming, shutdown, true).await;
    }

    async fn serve_http(self, incoming: IncomingClients, shutdown: CancellationToken, is_for_scrapes: bool) {
        let guard = if is_for_scrapes {
            self.guard("http/prometheus", Login::None)
        } else {
            self.guard("http", Login::of(self.callers()))
        };
        let limits = if is_for_scrapes { SCRAPE_LIMITS } else { LIMITS };
        let server =
            HttpServer::new(guard, limits, &self.settings().memory, shutdown.clone()).with_slow_readers();
        let memory = server.response_memory().clone();
        let api = Arc::new(ManagementApi { is_for_scrapes, ..ManagementApi::new(self, memory) });
        let service = move |request| {
            let api = Arc::clone(&api);
            async move { api.serve(request).await }
        };
        let serve = move |accepted| server.clone().serve(accepted, service.clone());
        phalanx_gateway::accept(incoming, Arc::new(Semaphore::new(limits.connections)), &shutdown, serve)
            .await;
    }

    fn guard(&self, listener: &str, login: Login) -> Guard {
        let mut listeners = self.settings().listeners.iter();
        let is_on_loopback = listeners.any(|(name, address)| *name == listener && address.ip().is_loopback());
        let login = match login {
            Login::None if is_on_loopback => Login::NoneOnLoopback,
            login => login,
        };
        Guard::new(Surface::RestApi, login, |refusal| {
            Reply::from(ApiError::bad_request(refusal.reason())).into_response()
        })
    }
}

impl ManagementApi {
    fn new(gateway: AmqpGateway, memory: MemoryPool) -> Self {
        Self { gateway, rates: Rates::default(), is_for_scrapes: false, memory }
    }

    async fn serve(&self, request: Request<Bytes>) -> Response<ResponseBody> {
        if self.is_for_scrapes {
            let reply = Box::pin(self.scrape(&request)).await;
            return reply.unwrap_or_else(Reply::from).into_response().map(ResponseBody::from);
        }
        if request.method() != "POST" {
            return self.respond(request).await.map(ResponseBody::from);
        }
        // A `get` has reserved memory before it removed messages. Refusing its response would lose them.
        self.respond(request).await.map(|bytes| {
            let mut memory = self.memory.empty_reservation();
            memory.grow(bytes.len());
            ResponseBody::counted(bytes, memory)
        })
    }

    /// Reads in the gateway's own name, since nobody has logged in.
    async fn scrape(&self, request: &Request<Bytes>) -> Result<Reply> {
        let path = request.uri().path().strip_prefix("/metrics").ok_or_else(ApiError::not_found)?;
        let login = LoggedIn { caller: self.gateway.callers().own_caller(), imported_tags: None };
        prometheus::answer(&Call::new(self, request, login), path).await
    }

    async fn respond(&self, request: Request<Bytes>) -> Response<Bytes> {
        if let Some(response) = console::lead_there(&request, self.gateway.settings().console) {
            return response;
        }
        let answer = if health::is_check(request.uri().path()) {
            // The login may wait for the catalog too.
            let own = self.gateway.callers().own();
            tokio::select! {
                biased;
                answer = Box::pin(self.answer(&request)) => answer,
                reply = Box::pin(health::fail_without_quorum(&own)) => Ok(reply.into_response()),
            }
        } else {
            self.answer(&request).await
        };
        answer.unwrap_or_else(|error| Reply::from(error).into_response())
    }

    async fn answer(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let path = request.uri().path().trim_start_matches('/');
        if let Some(rest) = path.strip_prefix("metrics") {
            return prometheus::answer(&Call::log_in(self, request).await?, rest)
                .await
                .map(Reply::into_response);
        }
        let path = path.strip_prefix("api/").ok_or_else(ApiError::unsupported)?;
        let segments = path.strip_suffix('/').unwrap_or(path).split('/');
        let segments: Vec<_> =
            segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy()).collect();
        let path: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
        let call = Call::log_in(self, request).await?;
        tags::admit(&call, &path)?;
        let reply = match path.as_slice() {
            ["queues" | "exchanges", _, _, "bindings", ..] | ["bindings", ..] => {
                bindings::answer(&call, &path).await
            }
            ["queues", _, _, "get"] | ["exchanges", _, _, "publish"] => messages::answer(&call, &path).await,
            ["queues", rest @ ..] => queues::answer(&call, rest).await,
            ["exchanges", rest @ ..] => exchanges::answer(&call, rest).await,
            ["policies", rest @ ..] => policies::answer(&call, rest, false).await,
            ["operator-policies", rest @ ..] => policies::answer(&call, rest, true).await,
            ["definitions" | "all-configuration", rest @ ..] => definitions::answer(&call, rest).await,
            ["connections" | "channels" | "consumers", ..] | ["vhosts", _, "connections" | "channels"] => {
                connections::answer(&call, &path).await
            }
            ["permissions", ..] | ["vhosts" | "users", _, "permissions"] => {
                permissions::answer(&call, &path).await
            }
            ["vhosts" | "users", _, "topic-permissions"] => absent::answer(&call, &path).await,
            ["vhost-limits", rest @ ..] => limits::answer_for_hosts(&call, rest).await,
            ["user-limits", rest @ ..] => limits::answer_for_users(&call, rest).await,
            ["global-parameters", rest @ ..] => parameters::answer(&call, rest).await,
            ["cluster-name"] => parameters::answer_cluster_name(&call).await,
            ["nodes", rest @ ..] => nodes::answer(&call, rest).await,
            ["users", rest @ ..] => users::answer(&call, rest).await,
            ["vhosts", rest @ ..] => hosts::answer(&call, rest).await,
            _ => cluster::answer(&call, &path).await,
        };
        Ok(call.respond(match reply? {
            Reply::Json(value) if call.method == "GET" => Reply::Json(listing::shape(&call, value)?),
            other => other,
        }))
    }
}
