//! `/api/bindings`, and the bindings of a queue or an exchange.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::call::Call;
use super::exchanges::name_in_path;
use super::fields::{Fields, merged};
use super::reply::{ApiError, Reply, Result};
use crate::topology::records::Binding;
use crate::topology::{Destination, Session, arguments, without_line_ends};

/// What is escaped in a segment of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Characters of a binding's id that tell it from others with the same routing key.
const ID_CHARACTERS: usize = 12;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let (source, destination) = match *path {
        ["bindings"] | ["bindings", _] => (None, None),
        ["queues", _, name, "bindings"] => (None, Some(Destination::Queue(name.into()))),
        ["exchanges", _, name, "bindings", "source"] => (Some(name_in_path(name)), None),
        ["exchanges", _, name, "bindings", "destination"] => (None, Some(Destination::Exchange(name.into()))),
        ["bindings", _, "e", source, kind, name] | ["bindings", _, "e", source, kind, name, _] => {
            (Some(name_in_path(source)), Some(destination(kind, name)?))
        }
        _ => return Err(ApiError::unsupported()),
    };
    let sessions = call.sessions(path.get(1)).await?;
    if let ("POST", [session], Some(source), Some(destination)) =
        (call.method, sessions.as_slice(), source, &destination)
    {
        let binding = bind(session, source, destination.clone(), &call.fields()?).await?;
        let location =
            [path[5], &properties_key(&binding)].map(|part| utf8_percent_encode(part, ESCAPED).to_string());
        return Ok(Reply::Created(Some(location.join("/"))));
    }
    let key = path.get(6);
    let mut found = Vec::new();
    for session in &sessions {
        let mut bindings = with_implicit(session).await?;
        bindings.retain(|binding| {
            source.is_none_or(|source| source == binding.source)
                && destination.as_ref().is_none_or(|destination| *destination == binding.destination)
                && key.is_none_or(|key| {
                    *key == properties_key(binding)
                        || binding.arguments.is_empty() && *key == binding.routing_key
                })
        });
        found.extend(bindings.into_iter().map(|binding| (session, binding)));
    }
    match (call.method, key) {
        ("GET", None) => Ok(Reply::list(found.iter().map(describe))),
        ("GET", Some(_)) => Reply::first(found.iter().map(describe)),
        ("DELETE", Some(_)) => {
            let (session, binding) = found.pop().ok_or_else(ApiError::not_found)?;
            let table = arguments::to_table(&binding.arguments);
            session
                .bindings()
                .remove(&binding.source, binding.destination, &binding.routing_key, &table)
                .await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(crate) fn destination(kind: &str, name: &str) -> Result<Destination> {
    match kind {
        "q" | "queue" => Ok(Destination::Queue(without_line_ends(name))),
        "e" | "exchange" => Ok(Destination::Exchange(without_line_ends(name))),
        _ => Err(ApiError::bad_request(format!("a destination is a queue or an exchange, not '{kind}'"))),
    }
}

pub(super) async fn bind(
    session: &Session,
    source: &str,
    destination: Destination,
    fields: &Fields,
) -> Result<Binding> {
    let source = without_line_ends(source);
    let routing_key = fields.text("routing_key")?.unwrap_or_default().to_owned();
    let table = fields.table("arguments")?;
    session.bindings().add(&source, destination.clone(), &routing_key, &table).await?;
    Ok(Binding {
        source,
        destination,
        routing_key,
        arguments: arguments::from_table(&table),
        queue_created_ms: 0,
    })
}

/// The members that a file of definitions has.
pub(super) fn definition(session: &Session, binding: &Binding) -> Value {
    let (kind, name) = match &binding.destination {
        Destination::Queue(name) => ("queue", name),
        Destination::Exchange(name) => ("exchange", name),
    };
    json!({
        "source": binding.source, "vhost": session.vhost(), "destination": name, "destination_type": kind,
        "routing_key": binding.routing_key, "arguments": binding.arguments,
    })
}

fn describe((session, binding): &(&Session, Binding)) -> Value {
    merged(definition(session, binding), json!({ "properties_key": properties_key(binding) }))
}

/// All bindings, with that of each queue to the default exchange.
async fn with_implicit(session: &Session) -> Result<Vec<Binding>> {
    let queues = session.queues().list().await?;
    let declared = session.bindings().list().await?;
    let implicit = queues.into_iter().map(|queue| {
        let (source, arguments, queue_created_ms) = Default::default();
        Binding {
            source,
            routing_key: queue.name.clone(),
            destination: Destination::Queue(queue.name),
            arguments,
            queue_created_ms,
        }
    });
    Ok(implicit.chain(declared).collect())
}

/// Names a binding among those with the same ends.
fn properties_key(binding: &Binding) -> String {
    let key = utf8_percent_encode(&binding.routing_key, ESCAPED)
        .to_string()
        .replace('~', "%7E")
        .replace("%20", "+");
    match (key.is_empty(), binding.arguments.is_empty()) {
        (true, true) => "~".to_owned(),
        (false, true) => key,
        (_, false) => format!("{key}~{}", &binding.id()[..ID_CHARACTERS]),
    }
}
