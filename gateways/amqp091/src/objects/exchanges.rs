//! Exchanges as objects, with a diagram of the routes into and out of each.

use std::collections::{HashMap, HashSet, VecDeque};

use phalanx_client::AccessAction;
use phalanx_gateway::objects::{
    Change, Definition, Detail, Edge, Object, ObjectError, ObjectId, Query, Value,
};
use serde_json::json;

use super::{
    DEFAULT_EXCHANGE, EDGES_MAX, EXCHANGE, Result, arguments_text, bindings, counted, delete_action,
    exchange_id, features, policies, queues, route, send, spec,
};
use crate::topology::records::{Binding, Exchange};
use crate::topology::{DeclaredQueue, Destination, ExchangeDeclaration, PolicyTarget, Session, arguments};

pub(super) const ALTERNATE_LABEL: &str = "alternate exchange";

/// The predeclared ones are listed once they have a binding, or when they are searched for.
pub(super) async fn list(session: &Session, query: &Query) -> Result<Vec<Object>> {
    let bindings = session.bindings().list().await?;
    let by_source = by_source(&bindings);
    let mut objects = Vec::new();
    for exchange in session.exchanges().list().await? {
        let count = by_source.get(exchange.name.as_str()).map_or(0, Vec::len);
        if !is_predeclared(&exchange) || count > 0 || !query.search.is_empty() {
            objects.push(object(session, &exchange, count));
        }
    }
    Ok(objects)
}

pub(super) async fn describe(session: &Session, id: &ObjectId) -> Result<Detail> {
    let exchange = find(session, id).await?;
    let bindings = session.bindings().list().await?;
    let count = bindings.iter().filter(|binding| binding.source == exchange.name).count();
    let mut detail = Detail::new(object(session, &exchange, count))
        .with_fact("virtual_host", session.vhost())
        .with_fact("arguments", Value::text_or_empty(&arguments_text(&exchange.arguments)))
        .with_action(route::action(&exchange));
    let exchanges = session.exchanges().list().await?;
    detail.edges = edges_from(session, &exchange, &exchanges, &bindings);
    let mut incoming: Vec<_> = bindings.iter().map(|binding| bindings::edge(session, binding)).collect();
    incoming.extend(exchanges.iter().filter_map(|other| alternate_edge(session, other)));
    for queue in session.queues().list().await? {
        let declared = DeclaredQueue::of(&queue);
        incoming
            .extend(declared.and_then(|declared| queues::dead_letter_edge(session, &queue.name, &declared)));
    }
    let here = Value::from(id.clone());
    // In a cycle, an arrow that leads here is among those that lead away.
    detail.edges.retain(|edge| edge.to != here);
    detail.edges.extend(incoming.into_iter().filter(|edge| edge.to == here));
    detail.actions.extend(check_deletable(session, &exchange).is_ok().then(delete_action));
    detail.actions.extend(send::action(session, id, &exchange).ok());
    Ok(bindings::with_bounded_picture(detail))
}

pub(super) async fn find(session: &Session, id: &ObjectId) -> Result<Exchange> {
    let name = if id.name == DEFAULT_EXCHANGE { "" } else { &id.name };
    if !session.may_see(name) {
        return Err(ObjectError::not_found(id));
    }
    Ok(session.exchanges().get(name).await?)
}

/// What would be deleted, in words and as a picture.
pub(super) async fn plan_deletion(session: &Session, id: &ObjectId) -> Result<(String, Vec<Edge>)> {
    check_deletable(session, &find(session, id).await?)?;
    let mut lost = session.bindings().list().await?;
    let here = Destination::Exchange(id.name.clone());
    lost.retain(|binding| binding.source == id.name || binding.destination == here);
    let edges = lost.iter().take(EDGES_MAX).map(|binding| bindings::edge(session, binding)).collect();
    Ok((format!("exchange {} and {}", id.name, counted(lost.len(), "binding")), edges))
}

pub(super) fn is_predeclared(exchange: &Exchange) -> bool {
    exchange.name.is_empty() || exchange.name.starts_with("amq.")
}

pub(super) fn definition(exchange: &Exchange) -> Definition {
    let members = json!({
        "type": exchange.kind,
        "durable": exchange.durable,
        "auto_delete": exchange.auto_delete.then_some(true),
        "internal": exchange.internal.then_some(true),
        "arguments": exchange.arguments,
    });
    spec::write(EXCHANGE, &exchange.name, members)
}

pub(super) async fn apply(session: &Session, wanted: &Definition, is_dry_run: bool) -> Result<Change> {
    let fields = spec::read(wanted, &["type", "durable", "auto_delete", "internal", "arguments"])?;
    let declaration = ExchangeDeclaration {
        kind: fields.text("type")?.unwrap_or("direct"),
        durable: fields.flag("durable")?.unwrap_or(true),
        auto_delete: fields.flag("auto_delete")?.unwrap_or(false),
        internal: fields.flag("internal")?.unwrap_or(false),
        arguments: &fields.table("arguments")?,
    };
    let exchanges = session.exchanges();
    if exchanges.plan(&wanted.name, declaration).await?.is_none() {
        // A client's declaration is compared only in the arguments that have an effect.
        if exchanges.get(&wanted.name).await?.arguments != arguments::from_table(declaration.arguments) {
            return Err(ObjectError::Invalid("the arguments of an exchange cannot change".to_owned()));
        }
        return Ok(Change::Unchanged);
    }
    if !is_dry_run {
        exchanges.declare(&wanted.name, declaration).await?;
    }
    Ok(Change::Created)
}

fn object(session: &Session, exchange: &Exchange, binding_count: usize) -> Object {
    let flags = [
        ("durable", exchange.durable),
        ("auto-delete", exchange.auto_delete),
        ("internal", exchange.internal),
    ];
    let bindings = if exchange.name.is_empty() {
        "each queue, by its name".into()
    } else {
        Value::Count(binding_count as u64)
    };
    Object::new(exchange_id(session, &exchange.name))
        .with_field("type", exchange.kind.as_str())
        .with_field("bindings", bindings)
        .with_field("features", features(&flags))
        .with_field(
            "alternate_exchange",
            alternate_edge(session, exchange).map_or(Value::Empty, |edge| edge.to),
        )
        .with_field("policy", policies::in_force(session, &exchange.name, PolicyTarget::Exchange, false))
}

/// All ways from an exchange to the queues, the nearest first.
fn edges_from(session: &Session, start: &Exchange, exchanges: &[Exchange], all: &[Binding]) -> Vec<Edge> {
    let by_name: HashMap<_, _> = exchanges.iter().map(|exchange| (&exchange.name, exchange)).collect();
    let by_source = by_source(all);
    let mut edges = Vec::new();
    let mut visited = HashSet::new();
    let mut pending = VecDeque::from([start]);
    while let Some(exchange) = pending.pop_front() {
        if !visited.insert(&exchange.name) {
            continue;
        }
        for binding in by_source.get(exchange.name.as_str()).into_iter().flatten() {
            edges.push(bindings::edge(session, binding));
            if let Destination::Exchange(next) = &binding.destination {
                pending.extend(by_name.get(next).copied());
            }
        }
        edges.extend(alternate_edge(session, exchange));
        pending
            .extend(session.exchanges().alternate_of(exchange).and_then(|next| by_name.get(&next).copied()));
    }
    edges
}

fn alternate_edge(session: &Session, exchange: &Exchange) -> Option<Edge> {
    let alternate = session.exchanges().alternate_of(exchange)?;
    Some(Edge::new(exchange_id(session, &exchange.name), exchange_id(session, &alternate), ALTERNATE_LABEL))
}

fn by_source(bindings: &[Binding]) -> HashMap<&str, Vec<&Binding>> {
    let mut grouped = HashMap::<_, Vec<_>>::new();
    for binding in bindings {
        grouped.entry(binding.source.as_str()).or_default().push(binding);
    }
    grouped
}

fn check_deletable(session: &Session, exchange: &Exchange) -> Result<()> {
    if is_predeclared(exchange) {
        return Err(ObjectError::Invalid("every virtual host has this exchange".to_owned()));
    }
    if !session.may(AccessAction::Manage, &exchange.name) {
        return Err(ObjectError::Denied(format!("deleting needs the right to manage {}", exchange.name)));
    }
    Ok(())
}
