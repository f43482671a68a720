//! Which queues a message goes to.

mod headers;
mod index;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::AccessAction;
use tokio::time::Instant;

use super::errors::{Result, access_refused, precondition_failed};
use super::host::VirtualHost;
use super::queue::is_client_queue;
use super::records::Exchange;
use super::table::Table;
use super::{Session, arguments};
use crate::codec::{FieldTable, Properties};
pub(super) use headers::check_match_argument;
pub(super) use index::BindingIndex;

/// Argument that names the exchange for messages which match no binding.
pub(super) const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
/// The type of exchange that delays messages by their header `x-delay`.
pub(super) const DELAYED_KIND: &str = "x-delayed-message";
/// Argument that says how such an exchange routes.
pub(super) const DELAYED_TYPE: &str = "x-delayed-type";
/// Routing keys in `CC` and `BCC`. Each costs a lookup in every exchange on the way.
const COPY_KEYS_MAX: usize = 1_024;
const PUBLISH: &str = "amqp/basic.publish";

/// Where a message goes.
#[derive(Debug, Default)]
pub(crate) struct Route {
    /// Each queue once. Some may not exist.
    pub(crate) queues: Vec<Arc<str>>,
    /// The delay for the queues that are reached only through a delaying exchange.
    delay: Option<Duration>,
    /// The queues before this position get the message at once.
    undelayed_count: usize,
    /// A binding kept the message from an alternate exchange.
    skips_alternate: bool,
}

/// How an exchange compares messages with bindings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Matching {
    Direct,
    Fanout,
    Topic,
    Headers,
}

impl Route {
    /// Negates `x-delay` if it took effect, as RabbitMQ's plugin does, so that it never takes effect again.
    pub(crate) fn mark_delayed(&self, properties: &mut Properties) {
        if let (Some(delay), Some(headers)) = (self.delay, &mut properties.headers) {
            headers.set("x-delay", -i64::try_from(delay.as_millis()).unwrap_or(i64::MAX));
        }
    }

    /// The delay for the queue at this position.
    pub(crate) fn delay(&self, position: usize) -> Option<Duration> {
        self.delay.filter(|_| position >= self.undelayed_count)
    }
}

impl Matching {
    /// `None`: the type is unknown.
    pub(super) fn of(exchange: &Exchange) -> Option<Self> {
        let is_delayed = exchange.kind == DELAYED_KIND;
        match if is_delayed { arguments::text(&exchange.arguments, DELAYED_TYPE)? } else { &exchange.kind } {
            "direct" => Some(Self::Direct),
            "fanout" => Some(Self::Fanout),
            "topic" => Some(Self::Topic),
            "headers" => Some(Self::Headers),
            _ => None,
        }
    }
}

impl Session {
    /// Routes a message that arrived at `received_at`, and checks that the caller may send it there.
    /// `extra_keys` are those of `CC` and `BCC`.
    pub(crate) async fn route(
        &self,
        exchange: &str,
        key: &str,
        headers: impl FnOnce() -> FieldTable,
        extra_keys: &[String],
        received_at: Instant,
    ) -> Result<Route> {
        let (mirror, object) = (&self.host.mirror, self.host.exchange(exchange));
        if !exchange.is_empty() {
            self.authorize(AccessAction::Send, object, PUBLISH)?;
            mirror.sync_for(received_at).await?;
            let is_internal = || mirror.read().exchanges.get(exchange).map(|found| found.internal);
            // Declarations do not wait for other gateways, so an unknown exchange may be new.
            if is_internal().is_none() {
                mirror.sync().await?;
            }
            if is_internal().ok_or_else(|| object.not_found())? {
                return Err(access_refused(format!("cannot publish to internal {object}")));
            }
        }
        let route = self.host.route(exchange, key, extra_keys, headers).await?;
        for queue in &route.queues {
            self.authorize(AccessAction::Send, self.host.queue(queue), PUBLISH)?;
        }
        Ok(route)
    }
}

impl VirtualHost {
    /// Routes by the table. Bindings of queues that are gone, and not swept yet, must not keep a message from
    /// its alternate exchange, so they are removed here.
    pub(super) async fn route(
        &self,
        exchange: &str,
        key: &str,
        extra_keys: &[String],
        headers: impl FnOnce() -> FieldTable,
    ) -> Result<Route> {
        if extra_keys.len() > COPY_KEYS_MAX {
            return Err(precondition_failed(format!("'CC' and 'BCC' have more than {COPY_KEYS_MAX} keys")));
        }
        let headers = LazyCell::new(headers);
        let route = self.mirror.read().route(exchange, key, extra_keys, &headers);
        // Boxed, because every publish carries this future.
        if route.skips_alternate && Box::pin(self.tidy_if_all_gone(&route.queues)).await? {
            return Ok(self.mirror.read().route(exchange, key, extra_keys, &headers));
        }
        Ok(route)
    }
}

impl Table {
    /// Follows the bindings from an exchange. Each exchange is visited once, so cycles do no harm.
    fn route(
        &self,
        exchange: &str,
        key: &str,
        extra_keys: &[String],
        headers: &LazyCell<FieldTable, impl FnOnce() -> FieldTable>,
    ) -> Route {
        let keys = std::iter::once(key).chain(extra_keys.iter().map(String::as_str));
        let mut route = Route::default();
        let (mut pending, mut delaying, mut visited) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut next = Some(exchange);
        while let Some(name) = next {
            if name.is_empty() {
                route.queues.extend(keys.clone().filter(|key| is_client_queue(key)).map(Arc::from));
            } else if let Some(found) = self.exchanges.get(name) {
                if found.kind == DELAYED_KIND && route.delay.is_none() && headers::delay(headers).is_some() {
                    delaying.push(name);
                } else {
                    self.follow(found, keys.clone(), headers, &mut route, &mut |other| {
                        if other != exchange && visited.insert(other) {
                            pending.push(other);
                        }
                    });
                }
            }
            // Delaying exchanges come last, so that a queue with a way past them gets the message at once.
            if pending.is_empty() && !delaying.is_empty() {
                remove_repeats(&mut route.queues);
                (route.delay, route.undelayed_count) = (headers::delay(headers), route.queues.len());
                pending.append(&mut delaying);
            }
            next = pending.pop();
        }
        remove_repeats(&mut route.queues);
        route
    }

    /// Finds the queues and exchanges to which one exchange passes a message.
    fn follow<'a, 'k>(
        &'a self,
        exchange: &'a Exchange,
        keys: impl Iterator<Item = &'k str>,
        headers: &LazyCell<FieldTable, impl FnOnce() -> FieldTable>,
        route: &mut Route,
        visit_exchange: &mut impl FnMut(&'a str),
    ) {
        let mut matched = BTreeSet::new();
        let mut visit = |target: &'a index::Target| {
            if !matched.insert((target.is_queue, &target.name)) {
                return;
            }
            if target.is_queue {
                route.queues.push(Arc::clone(&target.name))
            } else {
                visit_exchange(&target.name)
            }
        };
        if let (Some(index), Some(matching)) = (self.by_source.get(&exchange.name), Matching::of(exchange)) {
            match matching {
                Matching::Direct => keys.flat_map(|key| index.equal_to(key)).for_each(visit),
                Matching::Topic => keys.for_each(|key| index.visit_matching(key, &mut visit)),
                Matching::Fanout => index.all().for_each(visit),
                Matching::Headers => {
                    index.all().filter(|target| headers::matches(&target.arguments, headers)).for_each(visit)
                }
            }
        }
        match self.alternate_of(exchange) {
            Some(_) if !matched.is_empty() => route.skips_alternate = true,
            Some(alternate) => visit_exchange(alternate),
            None => {}
        }
    }

    fn alternate_of<'a>(&'a self, exchange: &'a Exchange) -> Option<&'a str> {
        arguments::text(&exchange.arguments, ALTERNATE_EXCHANGE)
            .or_else(|| self.policies.alternate_exchange(&exchange.name))
    }
}

/// Keeps the first of equal names.
fn remove_repeats(queues: &mut Vec<Arc<str>>) {
    if queues.len() > 1 {
        let mut seen = BTreeSet::new();
        queues.retain(|queue| seen.insert(Arc::clone(queue)));
    }
}
