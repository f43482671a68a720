//! A connection to Service Bus, from its login to its end.

mod jms;
mod links;
mod requests;
mod responses;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Error as AmqpError, Value};
use phalanx_gateway::{Caller, LoginOrigin};
use phalanx_gateway_amqp10_kit::port::{OpenClient, Service, forced, general_endpoint};
use tokio::sync::Semaphore;

use crate::auth::{Grants, PROTOCOL};
use crate::{Scope, State};
use jms::JmsNamespace;
pub(crate) use requests::Request;
use responses::ResponseLinks;

/// Requests of one connection that are served at once. Each may make a large response.
const OPEN_REQUESTS_MAX: usize = 64;
/// The `product` in the open frame of the SDK for Go.
const GO_PRODUCT: &str = "MSGolangClient";
/// The `product` of azure-servicebus, the predecessor of the current SDK for Java.
const LEGACY_JAVA_PRODUCT: &str = "MSJavaClient";

/// What the links of an open connection share.
struct Router {
    state: Arc<State>,
    grants: Grants,
    is_go_sdk: bool,
    response_links: ResponseLinks,
    request_slots: Semaphore,
    /// Permits for the links that need no token.
    cbs_slots: Semaphore,
}

impl Service for State {
    fn serve(self: Arc<Self>, client: &mut OpenClient) -> BoxFuture<'_, Option<AmqpError>> {
        Box::pin(run(self, client))
    }
}

async fn run(state: Arc<State>, client: &mut OpenClient) -> Option<AmqpError> {
    let namespace = state.settings.namespace_of(client.open.hostname.as_deref().unwrap_or_default());
    let scope = Scope::new(&state, namespace, Caller::default());
    let origin = LoginOrigin { protocol: PROTOCOL, address: client.peer.address };
    let grants = Grants::new(scope.clone(), client.login.clone(), origin);
    let product = client.open.properties.get("product").and_then(Value::as_str);
    scope.connection.is_legacy_java_sdk.store(product == Some(LEGACY_JAVA_PRODUCT), Ordering::Relaxed);
    let router = Arc::new(Router {
        state,
        grants,
        is_go_sdk: product == Some(GO_PRODUCT),
        response_links: ResponseLinks::default(),
        request_slots: Semaphore::new(OPEN_REQUESTS_MAX),
        cbs_slots: Semaphore::new(links::ANONYMOUS_LINK_COUNT_MAX),
    });
    if let Some(namespace) = JmsNamespace::of(&router, client)
        && let Some(general) = general_endpoint(&router.state.interfaces)
    {
        return client.serve_jms(&general, Arc::new(namespace)).await;
    }
    let listed =
        router.state.clients.open(client, &scope.namespace, client.login.as_ref().unwrap_or(&scope.caller));
    scope.connection.listed.get_or_init(|| Arc::downgrade(&listed));
    let mut closed = listed.guard.closed();
    let shared = Arc::clone(&scope.connection);
    client.connection.track_work = Box::new(move |txn_id| shared.transactions.track(txn_id));
    let shared = Arc::clone(&scope.connection);
    client.connection.track_request = Box::new(move |payload| shared.transactions.track_request(payload));
    let mut without_token = pin!(router.grants.watch());
    loop {
        let next = tokio::select! {
            next = client.next_link() => next,
            reason = &mut closed => return Some(forced(reason)),
            // With this condition, an SDK whose tokens ran out while it was idle connects again.
            () = &mut without_token => return Some(forced("The connection has no valid token.")),
        };
        match next {
            Ok(link) => client.connection.spawn(Box::pin(links::serve(Arc::clone(&router), link))),
            Err(error) => return error,
        }
    }
}
