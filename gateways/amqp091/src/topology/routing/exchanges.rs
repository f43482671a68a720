//! Declaring and deleting exchanges, and publishing to them.

use phalanx_client::AccessAction;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::consistent_hash::{self, HASH_HEADER, HASH_PROPERTY};
use super::redeclaration::redeclare;
use super::router::{Route, alternate_of};
use super::{ALTERNATE_EXCHANGE, DELAYED_KIND, DELAYED_TYPE, Matching, federation};
use crate::codec::{FieldTable, Properties, routing_key};
use crate::statistics::Event;
use crate::topology::errors::{ObjectName, Result, access_refused, precondition_failed};
use crate::topology::records::{Entry, Exchange, exchange_key};
use crate::topology::rights::Grant;
use crate::topology::sweep::Inventory;
use crate::topology::{Delay, Session, arguments};

const DECLARE: &str = "amqp/exchange.declare";
const PUBLISH: &str = "amqp/basic.publish";

/// What `exchange.declare` asks for.
#[derive(Clone, Copy)]
pub(crate) struct ExchangeDeclaration<'a> {
    pub(crate) kind: &'a str,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) internal: bool,
    pub(crate) arguments: &'a FieldTable,
}

/// The exchanges of a virtual host, for the caller of a session.
#[derive(Clone, Copy)]
pub(crate) struct Exchanges<'a> {
    session: &'a Session,
}

impl<'a> Exchanges<'a> {
    pub(in crate::topology) fn new(session: &'a Session) -> Self {
        Self { session }
    }

    /// Routes a message that arrived at `received_at`, and checks that the caller may send it there.
    /// `extra_keys` are those of `CC` and `BCC`.
    pub(crate) async fn route(
        self,
        exchange: &str,
        key: &str,
        properties: &Properties,
        extra_keys: &[String],
        received_at: Instant,
    ) -> Result<Route> {
        let host = &self.session.host;
        let grant = self.authorize_publish(exchange, received_at).await?;
        if routing_key::binary(key).is_some() && !host.features.has(Feature::BinaryKeys) {
            return Err(precondition_failed(format!(
                "a routing key that is not UTF-8 needs feature level {}",
                Feature::BinaryKeys.level()
            )));
        }
        let route = host.router.route(exchange, key, extra_keys, properties).await?;
        for queue in &route.queues {
            self.session.authorize_target(grant, queue, PUBLISH)?;
        }
        self.count_traffic(exchange, 1, route.queues.len());
        Ok(route)
    }

    /// Replaces the queues behind delayed exchanges, in what [`Self::route`] has found, by a wait.
    pub(crate) async fn take_delay(self, route: &mut Route) -> Result<Option<Delay>> {
        let caller = self.session.caller.current();
        Delay::take_from(&self.session.host, route, caller.name.as_deref(), true).await
    }

    /// Like [`Self::route`], but finds one route for any number of messages without `CC`, `BCC` and `x-delay`
    /// whose key is UTF-8. It counts no traffic. `None`: their routes may differ.
    pub(crate) async fn route_by_key(
        self,
        exchange: &str,
        key: &str,
        received_at: Instant,
    ) -> Result<Option<Route>> {
        let grant = self.authorize_publish(exchange, received_at).await?;
        let route = self.session.host.router.route(exchange, key, &[], &Properties::default()).await?;
        if route.depends_on_properties {
            return Ok(None);
        }
        for queue in &route.queues {
            self.session.authorize_target(grant, queue, PUBLISH)?;
        }
        Ok(Some(route))
    }

    pub(crate) fn count_traffic(self, exchange: &str, messages: usize, copies: usize) {
        if let Some(tally) = self.session.host.records.read().tallies.get(exchange) {
            tally.add(Event::Received, messages);
            tally.add(Event::Routed, copies);
        }
    }

    /// Checks ahead of any message that the caller may publish to an exchange, and through it to `queue`.
    pub(crate) async fn check_publish(self, exchange: &str, queue: Option<&str>) -> Result<()> {
        let grant = self.authorize_publish(exchange, Instant::now()).await?;
        queue.map_or(Ok(()), |queue| self.session.authorize_target(grant, queue, PUBLISH))
    }

    /// Creates an exchange, or checks that the one with this name is equivalent.
    pub(crate) async fn declare(self, name: &str, declaration: ExchangeDeclaration<'_>) -> Result<()> {
        let host = &self.session.host;
        let wanted = loop {
            match self.plan(name, declaration).await? {
                Some(wanted) => break wanted,
                None if !declaration.auto_delete || Box::pin(redeclare(host, name)).await? => return Ok(()),
                None => {}
            }
        };
        let object = host.exchange(name);
        host.records.remove_bindings_of_deleted(name).await?;
        // A gateway that has removed the last binding of a predecessor may still be about to delete it.
        let is_redeclared = wanted.auto_delete && host.features.has(Feature::Redeclarations);
        host.records.put(&Entry::Exchange(Exchange { is_redeclared, ..wanted.clone() }), Some(0)).await?;
        // Another client may have been first.
        host.records
            .read()
            .exchanges
            .get(name)
            .map_or(Ok(()), |current| check_equivalent(object, &wanted, current))
    }

    /// Makes the checks of a declaration. Returns the exchange that it would create.
    pub(crate) async fn plan(
        self,
        name: &str,
        declaration: ExchangeDeclaration<'_>,
    ) -> Result<Option<Exchange>> {
        let host = &self.session.host;
        let object = self.named(name)?;
        let ExchangeDeclaration { kind, durable, auto_delete, internal, arguments } = declaration;
        let arguments = arguments::from_table(arguments);
        let wanted = Exchange {
            name: name.to_owned(),
            kind: kind.to_owned(),
            durable,
            auto_delete,
            internal,
            arguments,
            is_redeclared: false,
        };
        check_valid(object, &wanted)?;
        host.records.sync().await?;
        if !self.session.may_redeclare(name) {
            self.session.authorize_configure(object, DECLARE, auto_delete)?;
        }
        if let Some(current) = host.records.read().exchanges.get(name) {
            return check_equivalent(object, &wanted, current).map(|()| None);
        }
        self.session.authorize_configure(object, DECLARE, auto_delete)?;
        object.check_new()?;
        match Matching::of(&wanted) {
            Some(Matching::ConsistentHash) => {
                consistent_hash::check_arguments(&wanted.arguments)?;
                object.require(&host.features, Feature::ConsistentHash)?;
            }
            Some(Matching::FederationUpstream) if federation::hops_max(&wanted.arguments).is_none() => {
                return Err(precondition_failed(format!(
                    "{object} needs a number as '{}'",
                    federation::MAX_HOPS
                )));
            }
            Some(Matching::FederationUpstream) => {
                object.require(&host.features, Feature::FederationUpstream)?
            }
            _ => {}
        }
        if let Some(alternate) = arguments::text(&wanted.arguments, ALTERNATE_EXCHANGE) {
            self.session.authorize(AccessAction::Receive, object, DECLARE)?;
            let grant = self.session.authorize_exchange(alternate, DECLARE)?;
            // The default exchange leads to every queue. Only a rule for all names matches its empty one.
            if alternate.is_empty() {
                self.session.authorize_by(grant, AccessAction::Send, host.exchange(""), DECLARE)?;
            }
        }
        Ok(Some(wanted))
    }

    /// The exchange for messages that match no binding, by argument or by policy.
    pub(crate) fn alternate_of(self, exchange: &Exchange) -> Option<String> {
        let table = self.session.host.records.read();
        alternate_of(&table, exchange).filter(|_| !exchange.name.is_empty()).map(str::to_owned)
    }

    /// Checks that an exchange exists.
    pub(crate) async fn check(self, name: &str) -> Result<()> {
        self.named(name)?;
        self.get(name).await.map(drop)
    }

    pub(crate) async fn get(self, name: &str) -> Result<Exchange> {
        let object = self.session.host.exchange(name);
        self.session.authorize(AccessAction::Observe, object, DECLARE)?;
        self.session.host.records.sync().await?;
        self.session.host.records.read().exchanges.get(name).cloned().ok_or_else(|| object.not_found())
    }

    /// The exchanges that the caller may see, by name.
    pub(crate) async fn list(self) -> Result<Vec<Exchange>> {
        self.session.host.records.sync().await?;
        let mut exchanges: Vec<_> = self.session.host.records.read().exchanges.values().cloned().collect();
        exchanges.retain(|exchange| self.session.may_see(&exchange.name));
        exchanges.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(exchanges)
    }

    /// Deletes an exchange with its bindings, if it exists.
    pub(crate) async fn delete(self, name: &str, if_unused: bool) -> Result<()> {
        let host = &self.session.host;
        let object = self.named(name)?;
        if name.starts_with("amq.") {
            return Err(access_refused(format!("deletion of system {object} not allowed")));
        }
        self.session.authorize(AccessAction::Manage, object, "amqp/exchange.delete")?;
        if if_unused && Inventory::read(host).await?.live_bindings().any(|binding| binding.source == name) {
            return Err(precondition_failed(format!("{object} in use")));
        }
        host.records.delete(&exchange_key(name), None).await?;
        host.records.remove_bindings_of_deleted(name).await?;
        host.records.wait_until_effective().await;
        Ok(())
    }

    async fn authorize_publish(self, exchange: &str, received_at: Instant) -> Result<Grant> {
        let host = &self.session.host;
        let object = host.exchange(exchange);
        let grant = self.session.authorize_exchange(exchange, PUBLISH)?;
        if !exchange.is_empty() {
            host.records.sync_for(received_at).await?;
            let is_internal = || host.records.read().exchanges.get(exchange).map(|found| found.internal);
            // Declarations do not wait for other gateways, so an unknown exchange may be new.
            if is_internal().is_none() {
                host.records.sync().await?;
            }
            if is_internal().ok_or_else(|| object.not_found())? {
                return Err(access_refused(format!("cannot publish to internal {object}")));
            }
        }
        Ok(grant)
    }

    /// An exchange other than the default one.
    pub(super) fn named(self, name: &'a str) -> Result<ObjectName<'a>> {
        if name.is_empty() {
            return Err(access_refused("operation not permitted on the default exchange"));
        }
        Ok(self.session.host.exchange(name))
    }
}

fn check_valid(object: ObjectName<'_>, exchange: &Exchange) -> Result<()> {
    if Matching::of(exchange).is_none() {
        return Err(precondition_failed(match exchange.kind.as_str() {
            DELAYED_KIND => format!("Invalid argument, '{DELAYED_TYPE}' must be an existing exchange type"),
            kind => format!("unknown exchange type '{kind}'"),
        }));
    }
    match exchange
        .arguments
        .get(ALTERNATE_EXCHANGE)
        .filter(|value| !value.is_string())
        .map(arguments::type_name)
    {
        Some(kind) => Err(precondition_failed(format!(
            "invalid type '{kind}' for arg '{ALTERNATE_EXCHANGE}' in {object}"
        ))),
        None => Ok(()),
    }
}

fn check_equivalent(object: ObjectName<'_>, received: &Exchange, current: &Exchange) -> Result<()> {
    object.check_same("type", &received.kind, &current.kind)?;
    object.check_same("durable", received.durable, current.durable)?;
    object.check_same("auto_delete", received.auto_delete, current.auto_delete)?;
    object.check_same("internal", received.internal, current.internal)?;
    if Matching::of(current) == Some(Matching::FederationUpstream) {
        arguments::check_same(object, &[federation::MAX_HOPS], &received.arguments, &current.arguments)?;
    }
    if Matching::of(current) == Some(Matching::ConsistentHash) {
        arguments::check_same(
            object,
            &[HASH_HEADER, HASH_PROPERTY],
            &received.arguments,
            &current.arguments,
        )?;
    }
    arguments::check_same(
        object,
        &[ALTERNATE_EXCHANGE, DELAYED_TYPE],
        &received.arguments,
        &current.arguments,
    )
}
