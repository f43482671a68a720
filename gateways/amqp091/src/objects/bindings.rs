//! Bindings as objects. They have no names in RabbitMQ, so each gets a name that describes it.

use phalanx_client::AccessAction;
use phalanx_gateway::objects::{Change, Definition, Detail, Edge, Object, ObjectError, ObjectId, Value};
use serde_json::json;

use super::{BINDING, EDGES_MAX, Result, arguments_text, delete_action, exchange_id, id_of, link_to, spec};
use crate::topology::records::Binding;
use crate::topology::{Destination, Session, arguments};

/// Characters of a binding's id that stand for its arguments in its name.
const ID_CHARACTERS: usize = 12;

pub(super) async fn list(session: &Session) -> Result<Vec<Object>> {
    Ok(session.bindings().list().await?.iter().map(|binding| object(session, binding)).collect())
}

pub(super) async fn describe(session: &Session, id: &ObjectId) -> Result<Detail> {
    let binding = find(session, id).await?.ok_or_else(|| ObjectError::not_found(id))?;
    let mut detail = Detail::new(object(session, &binding)).with_edge(edge(session, &binding));
    let may_unbind = session.may(AccessAction::Receive, &binding.source)
        && session.may(AccessAction::Send, binding.destination.name())
        && session.may(AccessAction::Manage, binding.destination.name());
    detail.actions.extend(may_unbind.then(delete_action));
    Ok(detail)
}

pub(super) fn edge(session: &Session, binding: &Binding) -> Edge {
    Edge::new(exchange_id(session, &binding.source), link_to(session, &binding.destination), label(binding))
}

/// What a binding asks of a message.
pub(super) fn label(binding: &Binding) -> String {
    let separator = if binding.routing_key.is_empty() || binding.arguments.is_empty() { "" } else { ", " };
    format!("{}{separator}{}", binding.routing_key, arguments_text(&binding.arguments))
}

/// Says how many arrows the picture leaves out.
pub(super) fn with_bounded_picture(mut detail: Detail) -> Detail {
    let omitted = detail.edges.len().saturating_sub(EDGES_MAX);
    detail.edges.truncate(EDGES_MAX);
    if omitted == 0 { detail } else { detail.with_fact("arrows_not_drawn", omitted as u64) }
}

pub(super) fn definition(binding: &Binding) -> Definition {
    let members = json!({
        "source": binding.source,
        "destination": binding.destination.name(),
        "destination_type": matches!(binding.destination, Destination::Exchange(_)).then_some("exchange"),
        "routing_key": binding.routing_key,
        "arguments": binding.arguments,
    });
    spec::write(BINDING, &name_of(binding), members)
}

pub(super) async fn apply(session: &Session, wanted: &Definition, is_dry_run: bool) -> Result<Change> {
    let fields =
        spec::read(wanted, &["source", "destination", "destination_type", "routing_key", "arguments"])?;
    let table = fields.table("arguments")?;
    let destination_type = fields.text("destination_type")?.unwrap_or("queue");
    let binding = Binding {
        source: fields.required("source")?.to_owned(),
        destination: crate::management::bindings::destination(
            destination_type,
            fields.required("destination")?,
        )?,
        routing_key: fields.text("routing_key")?.unwrap_or_default().to_owned(),
        arguments: arguments::from_table(&table),
        queue_created_ms: 0,
    };
    // Under another name, `--prune` would remove the binding that the file has just made.
    let name = name_of(&binding);
    if wanted.name != name {
        return Err(ObjectError::Invalid(format!(
            "a binding is named after what it does: write name = {name:?}"
        )));
    }
    if !session.bindings().plan(&binding).await? {
        return Ok(Change::Unchanged);
    }
    if !is_dry_run {
        session.bindings().add(&binding.source, binding.destination, &binding.routing_key, &table).await?;
    }
    Ok(Change::Created)
}

/// What would be deleted, in words and as a picture.
pub(super) async fn plan_deletion(session: &Session, id: &ObjectId) -> Result<(String, Vec<Edge>)> {
    let binding = find(session, id).await?.ok_or_else(|| ObjectError::not_found(id))?;
    // Unbinding needs the rights of binding.
    session.bindings().plan(&binding).await?;
    Ok((format!("binding {}", id.name), vec![edge(session, &binding)]))
}

pub(super) async fn remove(session: &Session, id: &ObjectId) -> Result<()> {
    let Some(binding) = find(session, id).await? else { return Ok(()) };
    let table = arguments::to_table(&binding.arguments);
    Ok(session.bindings().remove(&binding.source, binding.destination, &binding.routing_key, &table).await?)
}

async fn find(session: &Session, id: &ObjectId) -> Result<Option<Binding>> {
    // The first test spares making the names of nearly all others.
    let may_be_in_name = |part: &str| id.name.contains(part) || id.name.contains('"');
    let is_wanted = |binding: &Binding| {
        may_be_in_name(binding.destination.name())
            && may_be_in_name(&binding.routing_key)
            && name_of(binding) == id.name
    };
    Ok(session.bindings().find(is_wanted).await?)
}

fn object(session: &Session, binding: &Binding) -> Object {
    Object::new(id_of(session, BINDING, &name_of(binding)))
        .with_parent(exchange_id(session, &binding.source))
        .with_field("destination", link_to(session, &binding.destination))
        .with_field("routing_key", Value::text_or_empty(&binding.routing_key))
        .with_field("arguments", Value::text_or_empty(&arguments_text(&binding.arguments)))
}

/// Such as `events -> orders (order.*)`. Files have these names, so they must not change.
fn name_of(binding: &Binding) -> String {
    let quoted = |part: &str| match part.contains(|one: char| " \"(~".contains(one) || one.is_ascii_control())
    {
        true => json!(part).to_string(),
        false => part.to_owned(),
    };
    let mut words = vec![quoted(&binding.source), "->".to_owned()];
    words.extend(matches!(binding.destination, Destination::Exchange(_)).then(|| "exchange".to_owned()));
    words.push(quoted(binding.destination.name()));
    words.extend((!binding.routing_key.is_empty()).then(|| format!("({})", quoted(&binding.routing_key))));
    words.extend((!binding.arguments.is_empty()).then(|| format!("~{}", &binding.id()[..ID_CHARACTERS])));
    words.join(" ")
}
