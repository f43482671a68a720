//! Each port serves AMQP, WebSocket and HTTP. There are two only because the SDKs have different default
//! ports for them.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use phalanx_amqp10_wire::{Attach, Open, Settings};
use phalanx_gateway::http::{HttpLimits, HttpServer, Login, ResponseBody};
use phalanx_gateway::{MemoryPool, is_cluster_serving};
use phalanx_gateway_amqp10_kit::hosts;
use phalanx_gateway_amqp10_kit::port::{self, CONNECTIONS_MAX, Claim, Endpoint};

use crate::address::path_of;
use crate::connection::Budgets;
use crate::{State, admin, auth, errors, health, rest};

/// The SDK for Python sends no heartbeat while its program works.
const IDLE_TIMEOUT_MS: u32 = 240_000;
/// Azure takes no larger message or batch over HTTP in any tier.
const HTTP_LIMITS: HttpLimits =
    HttpLimits { connections: CONNECTIONS_MAX, body_bytes: 1024 * 1024, body_copies: 3 };
/// The mechanism of SASL with which the SDKs for .NET say that tokens follow.
const CBS_MECHANISM: &str = "MSSBCBS";
/// Parts of the `product` or `user-agent` of Microsoft's clients, in lower case.
const SDK_MARKS: [&str; 5] = ["azsdk-", "servicebus", "msjsclient", "msjavaclient", "msgolangclient"];

pub(crate) fn endpoint(state: Arc<State>) -> Endpoint {
    let http = HttpServer::new(
        port::guard(Login::of(&state.callers)),
        HTTP_LIMITS,
        &state.node.memory,
        state.shutdown.clone(),
    );
    Endpoint {
        protocol: auth::PROTOCOL,
        settings: Settings {
            sasl_mechanisms: vec![CBS_MECHANISM.into(), "ANONYMOUS".into()],
            idle_time_out_ms: IDLE_TIMEOUT_MS,
            // The SDK for Python announces 1 MiB, and takes more.
            ignores_peer_message_size: true,
            ..port::settings_of(&state.node)
        },
        allows_anonymous: false,
        symbol_of: errors::symbol,
        budgets: Budgets::new(&state.node.memory, &state.metrics.send_bytes, &state.memory),
        connections: state.metrics.connections.clone(),
        service: state.clone(),
        claim: Some(state.clone()),
        http: Some(Box::new(move |accepted| {
            let state = Arc::clone(&state);
            let memory = http.response_memory().clone();
            let heads = rest::HeadRecorder::default();
            let accepted = heads.watch(accepted);
            let service = move |request| respond(Arc::clone(&state), request, heads.take(), memory.clone());
            Box::pin(http.clone().serve(accepted, service))
        })),
    }
}

impl Claim for State {
    fn claims_open(&self, mechanism: &str, open: &Open) -> bool {
        let names = ["product", "user-agent"].iter().filter_map(|key| open.properties.get(key)?.as_str());
        let is_sdk = |name: String| SDK_MARKS.iter().any(|mark| name.contains(mark));
        let host = open.hostname.as_deref().unwrap_or_default();
        mechanism == CBS_MECHANISM
            || names.map(str::to_ascii_lowercase).any(is_sdk)
            || hosts::namespace_of(&self.settings.hosts, host).is_some()
    }

    fn claims_first_link(&self, attach: &Attach) -> bool {
        let mut addresses = attach.source_address().into_iter().chain(attach.target_address());
        addresses.any(|address| path_of(address).eq_ignore_ascii_case("$cbs"))
    }
}

async fn respond(
    state: Arc<State>,
    request: Request<Bytes>,
    head: Vec<u8>,
    response_memory: MemoryPool,
) -> Response<ResponseBody> {
    if let Some(set_up) = state.dev_set_up.as_ref().filter(|_| health::is_check(&request)) {
        return health::response(set_up.is_cancelled() && is_cluster_serving(&state.callers.own()).await);
    }
    let route = Box::pin(rest::Route::of(&state, &request)).await;
    let (api, response) = match route {
        Ok(Some(route)) => {
            let call = rest::Call { route, request, head, response_memory };
            ("messages", Box::pin(rest::serve(&state, call)).await)
        }
        Ok(None) => ("administration", Box::pin(admin::serve(Arc::clone(&state), request)).await),
        Err(error) => {
            ("messages", admin::error_response(errors::status(error.condition), &error.description))
        }
    };
    state.metrics.requests.with_label_values(&[api, response.status().as_str()]).inc();
    response
}
