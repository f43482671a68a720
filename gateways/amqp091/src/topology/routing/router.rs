//! Follows the bindings from an exchange to the queues.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::{ALTERNATE_EXCHANGE, DELAYED_KIND, Matching, consistent_hash, federation, headers, index};
use crate::codec::{FieldTable, Properties, routing_key};
use crate::topology::arguments;
use crate::topology::errors::{Result, precondition_failed};
use crate::topology::queues::{QueueStore, is_client_queue};
use crate::topology::records::{Exchange, RecordStore, Table};

/// Routing keys in `CC` and `BCC`. Each costs a lookup in every exchange on the way.
const COPY_KEYS_MAX: usize = 1_024;
/// How often one message may be routed to queues that are gone before it is refused.
const GONE_CHOICES_MAX: usize = 1_024;
pub(super) static NO_HEADERS: FieldTable = FieldTable(Vec::new());

/// Routes by this gateway's copy of the records. Its caller sees to it that the copy is new enough.
pub(in crate::topology) struct Router {
    records: Arc<RecordStore>,
    queues: Arc<QueueStore>,
}

/// Where a message goes.
#[derive(Debug, Default)]
pub(crate) struct Route {
    /// Each queue once. Some may not exist.
    pub(crate) queues: Vec<Arc<str>>,
    /// The delay for the queues that are reached only through a delaying exchange.
    pub(in crate::topology) delay: Option<Duration>,
    /// The first delaying exchange on each way.
    pub(in crate::topology) delaying: Vec<String>,
    /// The queues before this position get the message at once.
    pub(in crate::topology) undelayed_count: usize,
    /// An exchange on the way may choose other queues for a message with other properties.
    pub(super) depends_on_properties: bool,
    /// One list of queues for each exchange that would pass the message elsewhere if all those queues were
    /// gone.
    preferred: Vec<Vec<Arc<str>>>,
}

/// What routing does on its way.
pub(super) enum RoutingEvent<'a> {
    /// The message is compared with the bindings of this exchange.
    Reached(&'a Exchange),
    Matched(&'a index::Target),
    /// No binding of this exchange matches, so the message goes to its alternate exchange.
    Unmatched(&'a Exchange),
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

impl Router {
    pub(in crate::topology) fn new(records: Arc<RecordStore>, queues: Arc<QueueStore>) -> Self {
        Self { records, queues }
    }

    /// Routes by the table. Bindings of queues that are gone, and not swept yet, must not keep a message from
    /// its alternate exchange, or from the other queues of an exchange that hashes, so they are removed here.
    pub(in crate::topology) async fn route(
        &self,
        exchange: &str,
        key: &str,
        extra_keys: &[String],
        properties: &Properties,
    ) -> Result<Route> {
        check_copy_keys(extra_keys)?;
        for _ in 0..GONE_CHOICES_MAX {
            let route = follow_all(&self.records.read(), exchange, key, extra_keys, properties, &mut |_| {});
            // Boxed, because every publish carries this future.
            if route.preferred.is_empty() || !Box::pin(self.tidy_if_any_gone(&route.preferred)).await? {
                return Ok(route);
            }
        }
        Err(precondition_failed(format!("exchange '{exchange}' leads to too many queues that are gone")))
    }

    async fn tidy_if_any_gone(&self, preferred: &[Vec<Arc<str>>]) -> Result<bool> {
        for queues in preferred {
            if self.queues.tidy_if_all_gone(queues).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn check_copy_keys(keys: &[String]) -> Result<()> {
    if keys.len() > COPY_KEYS_MAX {
        return Err(precondition_failed(format!("'CC' and 'BCC' have more than {COPY_KEYS_MAX} keys")));
    }
    Ok(())
}

/// Follows the bindings from an exchange. Each exchange is visited once, so cycles do no harm.
pub(super) fn follow_all<'a>(
    table: &'a Table,
    exchange: &str,
    key: &str,
    extra_keys: &[String],
    properties: &Properties,
    observe: &mut impl FnMut(RoutingEvent<'a>),
) -> Route {
    let text = routing_key::for_matching(key);
    let extra_keys: Vec<_> = extra_keys.iter().map(|key| routing_key::for_matching(key)).collect();
    let keys = std::iter::once(&*text).chain(extra_keys.iter().map(|key| &**key));
    let headers = properties.headers.as_ref().unwrap_or(&NO_HEADERS);
    let mut route = Route::default();
    let mut pending = Vec::new();
    let mut delaying: Vec<&str> = Vec::new();
    let mut visited = BTreeSet::new();
    let mut next = Some(exchange);
    while let Some(name) = next {
        if name.is_empty() {
            route.queues.extend(keys.clone().filter(|key| is_client_queue(key)).map(Arc::from));
        } else if let Some(found) = table.exchanges.get(name) {
            if found.kind == DELAYED_KIND && route.delay.is_none() && headers::delay(headers).is_some() {
                delaying.push(name);
            } else {
                let visit = |other| {
                    if other != exchange && visited.insert(other) {
                        pending.push(other);
                    }
                };
                follow(table, found, (key, keys.clone()), properties, &mut route, visit, observe);
            }
        }
        // Delaying exchanges come last, so that a queue with a way past them gets the message at once.
        if pending.is_empty() && !delaying.is_empty() {
            remove_repeats(&mut route.queues);
            route.delay = headers::delay(headers);
            route.undelayed_count = route.queues.len();
            route.delaying = delaying.iter().copied().map(str::to_owned).collect();
            pending.append(&mut delaying);
        }
        next = pending.pop();
    }
    remove_repeats(&mut route.queues);
    route
}

/// Finds the queues and exchanges to which one exchange passes a message.
fn follow<'a, 'k>(
    table: &'a Table,
    exchange: &'a Exchange,
    (exact_key, keys): (&str, impl Iterator<Item = &'k str>),
    properties: &Properties,
    route: &mut Route,
    mut visit_exchange: impl FnMut(&'a str),
    observe: &mut impl FnMut(RoutingEvent<'a>),
) {
    observe(RoutingEvent::Reached(exchange));
    let mut matched = BTreeSet::new();
    let mut visit = |target: &'a index::Target| {
        observe(RoutingEvent::Matched(target));
        if !matched.insert((target.is_queue, &target.name)) {
            return;
        }
        if target.is_queue {
            route.queues.push(Arc::clone(&target.name))
        } else {
            visit_exchange(&target.name)
        }
    };
    if let (Some(index), Some(matching)) = (table.by_source.get(&exchange.name), Matching::of(exchange)) {
        route.depends_on_properties |=
            !matches!(matching, Matching::Direct | Matching::Topic | Matching::Fanout);
        let headers = properties.headers.as_ref().unwrap_or(&NO_HEADERS);
        match matching {
            Matching::Direct => keys.flat_map(|key| index.equal_to(key)).for_each(visit),
            Matching::Topic => keys.for_each(|key| index.visit_matching(key, &mut visit)),
            Matching::Fanout => index.all().for_each(visit),
            Matching::FederationUpstream if federation::passes(&exchange.arguments, headers) => {
                index.all().for_each(visit)
            }
            Matching::FederationUpstream => {}
            Matching::ConsistentHash => {
                if let Some(target) =
                    consistent_hash::choose(index, &exchange.arguments, exact_key, properties)
                {
                    visit(target);
                    route.preferred.extend(target.is_queue.then(|| vec![Arc::clone(&target.name)]));
                }
            }
            Matching::Headers => {
                index.all().filter(|target| headers::matches(&target.arguments, headers)).for_each(visit)
            }
        }
    }
    match alternate_of(table, exchange) {
        Some(alternate) if matched.is_empty() => {
            observe(RoutingEvent::Unmatched(exchange));
            visit_exchange(alternate);
        }
        Some(_) if matched.iter().all(|(is_queue, _)| *is_queue) => {
            route.preferred.push(matched.into_iter().map(|(_, name)| Arc::clone(name)).collect());
        }
        _ => {}
    }
}

pub(super) fn alternate_of<'a>(table: &'a Table, exchange: &'a Exchange) -> Option<&'a str> {
    arguments::text(&exchange.arguments, ALTERNATE_EXCHANGE)
        .or_else(|| table.policies.alternate_exchange(&exchange.name))
}

/// Keeps the first of equal names.
fn remove_repeats(queues: &mut Vec<Arc<str>>) {
    if queues.len() > 1 {
        let mut seen = BTreeSet::new();
        queues.retain(|queue| seen.insert(Arc::clone(queue)));
    }
}
