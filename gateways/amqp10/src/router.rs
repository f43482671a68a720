//! A connection from its open frame to its end, and which handler serves a link.

use std::pin::pin;
use std::sync::Arc;

use futures::future::{BoxFuture, OptionFuture};
use phalanx_amqp10_wire::{Error as AmqpError, Role, condition};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::port::{OpenClient, Service, forced, stopping};
use phalanx_gateway_amqp10_kit::rabbitmq::{Broker, Login};

use crate::client_id::ClientIdLock;
use crate::rabbitmq::management;
use crate::{Error, Scope, State, login, receive, send, transactions};

impl Service for State {
    fn serve(self: Arc<Self>, client: &mut OpenClient) -> BoxFuture<'_, Option<AmqpError>> {
        Box::pin(serve_connection(self, client))
    }

    fn rabbitmq(&self) -> Option<&dyn Broker> {
        self.rabbitmq.as_deref()
    }
}

async fn serve_connection(state: Arc<State>, client: &mut OpenClient) -> Option<AmqpError> {
    let is_imported = client.imported_login.is_some();
    let caller = client.imported_login.clone().or_else(|| client.login.clone());
    let proven = caller.map(|caller| Login { caller, is_imported });
    let admitted = login::admit(&state, proven, &client.peer, &client.open, client.service_bus.clone());
    let scope = match state.shutdown.run_until_cancelled(Box::pin(admitted)).await {
        Some(Ok(scope)) => scope,
        Some(Err(error)) => return client.refuse(error).await,
        None => return Some(stopping()),
    };
    let Some(mut lock) = ClientIdLock::of(&scope) else {
        return serve_links(&scope, client, Box::pin(std::future::pending())).await;
    };
    let error = match state.shutdown.run_until_cancelled(Box::pin(lock.acquire())).await {
        Some(Ok(())) => serve_links(&scope, client, Box::pin(lock.keep())).await,
        Some(Err(error)) => Some(error),
        None => Some(stopping()),
    };
    // After the links, so that the next connection with this id finds their subscriptions free.
    Box::pin(lock.release()).await;
    error
}

async fn serve_links(
    scope: &Scope,
    client: &mut OpenClient,
    mut client_id_lost: BoxFuture<'_, AmqpError>,
) -> Option<AmqpError> {
    let listed = scope.state.clients.open(client, &scope.namespace, &scope.caller);
    scope.connection.listed.get_or_init(|| Arc::downgrade(&listed));
    let mut closed = listed.guard.closed();
    let idle_timeout_ms = scope.state.settings.idle_timeout_ms;
    let broker = scope.state.rabbitmq.as_ref().filter(|_| scope.connection.service_bus.is_none());
    let admitted = OptionFuture::from(broker.map(|broker| broker.list(client, scope, idle_timeout_ms))).await;
    let listing = match admitted.transpose() {
        Ok(listing) => listing,
        Err(error) => {
            return client
                .refuse(AmqpError::new(condition::RESOURCE_LIMIT_EXCEEDED, error.description))
                .await;
        }
    };
    let mut closed_by_api: BoxFuture<'static, String> = Box::pin(std::future::pending());
    if let Some(listing) = &listing {
        scope.connection.rabbitmq_listing.get_or_init(|| Arc::downgrade(listing));
        closed_by_api = listing.closed();
    }
    let shared = Arc::clone(&scope.connection);
    client.connection.track_work = Box::new(move |txn_id| shared.transactions.track(txn_id));
    let shared = Arc::clone(&scope.connection);
    client.connection.track_request = Box::new(move |payload| shared.transactions.track_request(payload));
    let mut login_ended = pin!(login::ended(scope));
    let error = loop {
        let next = tokio::select! {
            biased;
            error = &mut login_ended => break Some(error),
            error = &mut client_id_lost => break Some(error),
            reason = &mut closed => break Some(forced(reason)),
            reason = &mut closed_by_api => break Some(forced(reason)),
            next = client.next_link() => next,
        };
        match next {
            Ok(link) => client.connection.spawn(Box::pin(serve_link(scope.clone(), link))),
            Err(error) => break error,
        }
    };
    scope.connection.ended.cancel();
    client.finish_links().await;
    scope.connection.rabbitmq.close().await;
    error
}

async fn serve_link(scope: Scope, mut link: Link) {
    if let Some(bus) = &scope.connection.service_bus
        && bus.claims_link(link.attach())
    {
        return bus.serve_link(link).await;
    }
    let metrics = &scope.state.metrics;
    let _counted = GaugeGuard::new(&metrics.links);
    if let Err(error) = handler(&scope, &mut link).await
        && !link.has_ended()
    {
        metrics.link_errors.with_label_values(&[error.condition.standard_symbol()]).inc();
        link.end(error);
    }
}

fn handler<'a>(scope: &'a Scope, link: &'a mut Link) -> BoxFuture<'a, Result<(), Error>> {
    match link.attach().role {
        _ if link.attach().is_coordinator() => Box::pin(transactions::serve(scope, link)),
        _ if scope.connection.service_bus.is_none() && management::is_addressed(link.attach()) => {
            Box::pin(management::serve(scope, link))
        }
        Role::Sender => Box::pin(send::serve(scope, link)),
        Role::Receiver => Box::pin(receive::serve(scope, link)),
    }
}
