//! Explains where a message would be routed and why, by observing the router's own traversal. Nothing is
//! sent, counted or cleaned up.

use std::collections::HashSet;
use std::ptr;
use std::time::Duration;

use super::index::Target;
use super::router::{NO_HEADERS, RoutingEvent, alternate_of, check_copy_keys, follow_all};
use super::{Matching, mismatch};
use crate::message::AmqpMessage;
use crate::topology::Session;
use crate::topology::errors::Result;
use crate::topology::records::{Binding, Destination, Entry, Exchange, Table};
use crate::topology::sweep::Inventory;

#[derive(Default)]
pub(crate) struct Explanation {
    /// The queues that get the message and that the caller may see, each with its delay.
    pub(crate) queues: Vec<(String, Option<Duration>)>,
    /// Other queues get it, too.
    pub(crate) has_hidden_queues: bool,
    /// The steps whose two ends the caller may see, in the order in which the exchanges are reached.
    pub(crate) steps: Vec<RoutingStep>,
}

/// One way out of an exchange that the message has reached.
pub(crate) struct RoutingStep {
    pub(crate) source: String,
    pub(crate) destination: Destination,
    /// `None`: the way to the alternate exchange.
    pub(crate) binding: Option<Binding>,
    /// Why the message does not go this way.
    pub(crate) refusal: Option<String>,
}

#[derive(Default)]
struct Trace<'a> {
    reached: Vec<&'a Exchange>,
    matched: HashSet<*const Target>,
    unmatched: HashSet<&'a str>,
}

impl Explanation {
    pub(crate) async fn of(session: &Session, mut message: AmqpMessage) -> Result<Self> {
        let copy_keys = message.take_copy_keys()?;
        check_copy_keys(&copy_keys)?;
        let inventory = Inventory::read(&session.host).await?;
        // A publish removes the bindings of deleted queues wherever they would change its way.
        let table = inventory.live_table();
        let mut trace = Trace::default();
        let mut observe = |event| match event {
            RoutingEvent::Reached(exchange) => trace.reached.push(exchange),
            RoutingEvent::Matched(target) => _ = trace.matched.insert(target),
            RoutingEvent::Unmatched(exchange) => _ = trace.unmatched.insert(&exchange.name),
        };
        let AmqpMessage { exchange, routing_key, properties, .. } = &message;
        let route = follow_all(&table, exchange, routing_key, &copy_keys, properties, &mut observe);
        let mut explanation = Self::default();
        let existing: HashSet<_> = inventory.queue_names().collect();
        for (position, queue) in route.queues.iter().enumerate() {
            if !session.may_see(queue) {
                // The answer must not tell whether a name that the caller has made up exists.
                explanation.has_hidden_queues = true;
            } else if existing.contains(&**queue) {
                explanation.queues.push((queue.to_string(), route.delay(position)));
            }
        }
        explanation.queues.sort();
        for exchange in trace.reached.iter().filter(|exchange| session.may_see(&exchange.name)) {
            explanation.steps.extend(trace.binding_steps(&table, exchange, &message));
            explanation.steps.extend(trace.alternate_step(&table, exchange));
        }
        explanation.steps.retain(|step| session.may_see(step.destination.name()));
        Ok(explanation)
    }
}

impl Trace<'_> {
    fn binding_steps(&self, table: &Table, exchange: &Exchange, message: &AmqpMessage) -> Vec<RoutingStep> {
        let Some(index) = table.by_source.get(&exchange.name) else { return Vec::new() };
        let headers = message.properties.headers.as_ref().unwrap_or(&NO_HEADERS);
        let mut steps = Vec::new();
        for (key, target) in index.keys().zip(index.all()) {
            let Entry::Binding(binding) = &table.entries[key].entry else { continue };
            let reason = || mismatch::reason(Matching::of(exchange), binding, &message.routing_key, headers);
            steps.push(RoutingStep {
                source: exchange.name.clone(),
                destination: binding.destination.clone(),
                binding: Some(binding.clone()),
                refusal: (!self.matched.contains(&ptr::from_ref(target))).then(reason),
            });
        }
        steps.sort_by(|left, right| left.destination.name().cmp(right.destination.name()));
        steps
    }

    fn alternate_step(&self, table: &Table, exchange: &Exchange) -> Option<RoutingStep> {
        let alternate = alternate_of(table, exchange)?;
        let refusal = if !self.unmatched.contains(exchange.name.as_str()) {
            Some("it gets only what matches no binding")
        } else {
            (!table.exchanges.contains_key(alternate)).then_some("that exchange does not exist")
        };
        Some(RoutingStep {
            source: exchange.name.clone(),
            destination: Destination::Exchange(alternate.to_owned()),
            binding: None,
            refusal: refusal.map(str::to_owned),
        })
    }
}
