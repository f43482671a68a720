//! The gateway: reads a request, authenticates the caller, runs the action, and writes the response.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use phalanx_client::Client;
use phalanx_gateway::http::{Guard, HttpLimits, HttpServer, Login, Refusal, ResponseBody, Surface};
use phalanx_gateway::message_ids::{MessageIdCache, uuid};
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::{Callers, Features, IncomingClients, accept};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::actions::peek;
use crate::auth::sender::{self, SenderKeyCache};
use crate::auth::{self, Identity};
use crate::call::{Answer, Call};
use crate::client_errors::NO_QUEUE;
use crate::config::{Settings, is_region};
use crate::invocation::Invocation;
use crate::metrics::SqsMetrics;
use crate::queue::cache::QueueCache;
use crate::region::LocationCache;
use crate::wire::errors::{ACCESS_DENIED, ApiError, QUEUE_DOES_NOT_EXIST, UNKNOWN_OPERATION};
use crate::wire::request::{Protocol, read_request, read_with_default};
use crate::wire::xml::Dialect;
use crate::wire::{Input, json, without_empty, xml};
use crate::{actions, limits, localstack, move_runner, other_services, sns};

/// The trace of a call, as programs with X-Ray send it.
const TRACE_ID: &str = "x-amzn-trace-id";
/// Part of the user agent of the SDK for .NET.
const DOTNET_SDK: &str = "aws-sdk-dotnet";

/// The gateway for clients of Amazon SQS and SNS.
#[derive(Clone)]
pub struct SqsGateway(pub(crate) Arc<State>);

/// What all calls share.
pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) callers: Callers,
    pub(crate) publisher: Publisher,
    pub(crate) cache: QueueCache,
    pub(crate) locations: LocationCache,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) sender_key: SenderKeyCache,
    pub(crate) features: Features,
    pub(crate) sns: sns::SnsState,
    /// Receives that may still wait for messages.
    pub(crate) long_polls: Arc<Semaphore>,
    /// Move tasks that may still be started.
    pub(crate) move_tasks: Arc<Semaphore>,
    pub(crate) metrics: SqsMetrics,
    pub(crate) shutdown: CancellationToken,
}

impl State {
    /// Acts for the caller with this name in access rules.
    pub(crate) fn client_of(&self, caller: Option<&str>) -> Client {
        caller.map_or_else(|| self.callers.anonymous(), |name| self.callers.named(name))
    }
}

impl SqsGateway {
    /// A gateway that ends waiting receives and move tasks on `shutdown`.
    #[must_use]
    pub fn new(settings: Settings, callers: Callers, metrics: &Metrics, shutdown: CancellationToken) -> Self {
        Self(Arc::new(State {
            message_ids: MessageIdCache::new(&callers.own(), settings.id_salt),
            sender_key: SenderKeyCache::default(),
            features: callers.features().clone(),
            publisher: Publisher::new(settings.memory.pool("calls", None), shutdown.clone()),
            sns: sns::SnsState::new(&callers, &settings, shutdown.clone()),
            settings,
            callers,
            cache: QueueCache::default(),
            locations: LocationCache::default(),
            long_polls: Arc::new(Semaphore::new(limits::LONG_POLLS_MAX)),
            move_tasks: Arc::new(Semaphore::new(limits::MOVE_TASKS_MAX)),
            metrics: SqsMetrics::new(metrics),
            shutdown,
        }))
    }

    /// Serves connections, relays for SNS, and continues the move tasks of nodes that have stopped, until the
    /// shutdown.
    pub async fn serve(self, incoming: IncomingClients) {
        let http_limits = HttpLimits {
            connections: limits::CONNECTIONS_MAX,
            body_bytes: limits::BODY_BYTES_MAX,
            body_copies: 3,
        };
        let guard = Guard::new(Surface::SignedApi, Login::of(&self.0.callers), refuse);
        let shutdown = self.0.shutdown.clone();
        let server = HttpServer::new(guard, http_limits, &self.0.settings.memory, shutdown.clone())
            .with_refusals(refuse_body);
        let adopting = move_runner::adopt_abandoned(Arc::clone(&self.0));
        let creating_key = sender::create_key(Arc::clone(&self.0));
        let relaying = sns::relay::run_all(Arc::clone(&self.0));
        let service = move |request| {
            let gateway = self.clone();
            async move { gateway.answer(request).await }
        };
        let slots = Arc::new(Semaphore::new(limits::CONNECTIONS_MAX));
        let serve = move |accepted| server.clone().serve(accepted, service.clone());
        let serving = accept(incoming, slots, &shutdown, serve);
        tokio::join!(
            serving,
            relaying,
            shutdown.run_until_cancelled(adopting),
            shutdown.run_until_cancelled(creating_key)
        );
    }

    /// Responds to one request that the listener's guard has let pass.
    pub async fn answer(&self, request: Request<Bytes>) -> Response<ResponseBody> {
        let started_at = Instant::now();
        let request_id = uuid(self.0.callers.anonymous().random_id().to_u128());
        let (head, body) = request.into_parts();
        if let Some(file) =
            head.uri.path().strip_prefix(sns::signing::CERTIFICATE_PATH).filter(|file| file.ends_with(".pem"))
        {
            return self.certificate(file).await;
        }
        let settings = &self.0.settings;
        if settings.is_dev
            && let Some(response) =
                localstack::health(&head, settings.dev_set_up.is_cancelled(), &self.0.callers).await
        {
            return response;
        }
        let is_peek = self.is_peek(&head);
        let (protocol, read) =
            if is_peek { read_with_default(&head, &body, peek::ACTION) } else { read_request(&head, &body) };
        let (action, result) = match read {
            Ok((action, input)) => {
                let result = self.run(protocol, &action, input, &head, &body).await;
                (action, result)
            }
            Err(error) => (String::new(), Err(error)),
        };
        if let Err(error) = &result {
            tracing::debug!(action, %error, "a call failed");
        }
        self.0.metrics.count_call(&action, result.as_ref().err(), started_at.elapsed());
        match result {
            Ok(answer) if is_peek && peek::wants_json(&head, protocol) => peek::json_response(answer.value),
            Ok(answer) => respond(protocol, &action, Ok(answer), &request_id),
            Err(error) => other_services::explain(&head, protocol, &error)
                .unwrap_or_else(|| respond(protocol, &action, Err(error), &request_id)),
        }
    }

    fn is_peek(&self, head: &Parts) -> bool {
        self.0.settings.is_dev && head.uri.path().starts_with(peek::PATH)
    }

    /// Anybody may have the certificate that verifies notifications.
    async fn certificate(&self, file: &str) -> Response<ResponseBody> {
        let (status, text) = match self.0.sns.signer.certificate(file).await {
            Ok(Some(pem)) => (StatusCode::OK, pem),
            Ok(None) => {
                let advice = "Messages in queues are signed only if their topic has a SignatureVersion.";
                (StatusCode::NOT_FOUND, format!("There is no such certificate. {advice}\n"))
            }
            Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "The certificate cannot be read now.\n".to_owned()),
        };
        let mut response = Response::new(ResponseBody::from(text));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response
    }

    async fn run(
        &self,
        protocol: Protocol,
        action: &str,
        input: Input,
        head: &Parts,
        body: &[u8],
    ) -> Result<Answer, ApiError> {
        let identity = match (protocol, action) {
            // Its token is the proof.
            (Protocol::Query(Dialect::Sns), "ConfirmSubscription") => Identity::default(),
            _ => auth::authenticate(head, body, &self.0.callers, SystemTime::now())?,
        };
        let keeps_region = self.0.settings.is_dev && identity.name.is_none();
        let own_region = identity.region.as_ref().filter(|region| keeps_region && is_region(region));
        let peer_address = head.extensions.get::<phalanx_gateway::Peer>().and_then(|peer| peer.address);
        let client = match &identity.name {
            Some(name) => self.0.callers.named_from(name, peer_address),
            None => self.0.callers.anonymous(),
        };
        let account = auth::account::find(&self.0, &identity, head);
        let agent = header_text(&head.headers, USER_AGENT.as_str()).unwrap_or_default();
        let call = Call {
            account: account.unwrap_or_else(|| self.0.settings.default_account()).to_owned(),
            is_account_uncertain: account.is_none() && auth::account::may_drop_path(head),
            is_dotnet: agent.contains(DOTNET_SDK),
            region: own_region.unwrap_or(&self.0.settings.region).clone(),
            signed_region: identity.region.filter(|region| is_region(region)),
            client,
            caller: identity.name,
            peer_address,
            revoked: identity.revoked,
            base_url: self.base_url(&head.headers),
            path: (protocol != Protocol::Json).then(|| head.uri.path().trim_matches('/').to_owned()),
            invocation: Invocation::of(head, body),
            trace_header: header_text(&head.headers, TRACE_ID).map(str::to_owned),
            state: Arc::clone(&self.0),
        };
        auth::account::warn_if_ambiguous(&call, action);
        match protocol {
            _ if self.is_peek(head) => Box::pin(peek::peek(&call, action, input)).await,
            Protocol::Json | Protocol::Query(Dialect::Sqs) => actions::run(&call, action, input).await,
            Protocol::Query(Dialect::Sns) => {
                sns::run(&call, action, input).await.map_err(|error| sns::errors::translate(action, error))
            }
        }
    }

    /// Scheme and host of the URLs of queues: those that the client used, since others may not reach it.
    fn base_url(&self, headers: &HeaderMap) -> String {
        let configured = self.0.settings.public_url.trim_end_matches('/');
        if !configured.is_empty() {
            return configured.to_owned();
        }
        let host = header_text(headers, HOST.as_str()).unwrap_or("localhost");
        let forwarded =
            header_text(headers, "x-forwarded-proto").and_then(|schemes| schemes.split(',').next());
        let scheme = match forwarded.map(str::trim) {
            Some(scheme) if scheme.eq_ignore_ascii_case("https") => "https",
            Some(scheme) if scheme.eq_ignore_ascii_case("http") => "http",
            _ if self.0.settings.is_tls => "https",
            _ => "http",
        };
        format!("{scheme}://{host}")
    }
}

fn respond(
    protocol: Protocol,
    action: &str,
    result: Result<Answer, ApiError>,
    request_id: &str,
) -> Response<ResponseBody> {
    let (error, answer) = match result {
        Ok(answer) => (None, answer),
        Err(error) => (Some(error), Answer::default()),
    };
    // SNS writes empty lists, and programs iterate over them.
    let value =
        if protocol == Protocol::Query(Dialect::Sns) { answer.value } else { without_empty(answer.value) };
    let text = match (protocol, &error) {
        (Protocol::Json, Some(error)) => json::error(error).to_string(),
        (Protocol::Json, None) if value.is_null() => "{}".to_owned(),
        (Protocol::Json, None) => value.to_string(),
        (Protocol::Query(_), Some(error)) if error.error == UNKNOWN_OPERATION => {
            "<UnknownOperationException/>\n".to_owned()
        }
        (Protocol::Query(dialect), Some(error)) if error.message == NO_QUEUE => {
            // Programs of the time before JSON look for this text.
            let text = "The specified queue does not exist for this wsdl version.";
            xml::error(dialect, &QUEUE_DOES_NOT_EXIST.with(text), request_id)
        }
        (Protocol::Query(dialect), Some(error)) => xml::error(dialect, error, request_id),
        (Protocol::Query(dialect), None) => xml::response(dialect, action, &value, request_id),
    };
    let mut body = ResponseBody::from(text);
    if let Some(undo) = answer.if_unsent {
        body = body.if_unsent(undo);
    }
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    let content_type = if protocol == Protocol::Json { json::CONTENT_TYPE } else { xml::CONTENT_TYPE };
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if let Ok(id) = HeaderValue::from_str(request_id) {
        headers.insert("x-amzn-requestid", id);
    }
    if let Some(error) = error {
        if let Ok(code) = HeaderValue::from_str(&json::query_error(&error)) {
            headers.insert("x-amzn-query-error", code);
        }
        let status = StatusCode::from_u16(error.error.status);
        *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    }
    response
}

/// The body of such a request is not read, so its protocol is not known.
fn refuse(refusal: Refusal) -> Response<Bytes> {
    let text = xml::error(Dialect::Sqs, &ACCESS_DENIED.with(refusal.reason()), &uuid(0));
    let mut response = Response::new(Bytes::from(text));
    *response.status_mut() = StatusCode::FORBIDDEN;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(xml::CONTENT_TYPE));
    response
}

/// The protocol is not known, and only an empty body passes the parsers of both. After a parse error, the SDK
/// for JavaScript 3.600 does not retry status 503.
fn refuse_body(status: StatusCode) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status;
    response
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
