//! The action `route`: where would a message with this routing key and these headers go?

use phalanx_gateway::objects::{
    Action, Edge, Field, Input, Inputs, ObjectError, ObjectId, Outcome, Stored, Table, Value,
};
use serde_json::{Map, Value as Json};

use super::exchanges::{self, ALTERNATE_LABEL};
use super::{EDGES_MAX, Result, bindings, counted, exchange_id, link_to};
use crate::codec::SHORT_STRING_BYTES_MAX;
use crate::limits::PROPERTIES_BYTES_MAX;
use crate::message::AmqpMessage;
use crate::topology::records::Exchange;
use crate::topology::{Explanation, RoutingStep, Session, arguments};

pub(super) const ACTION: &str = "route";
pub(super) const ROUTING_KEY: &str = "routing_key";
const HEADERS: &str = "headers";
/// Queues that the summary names.
const NAMED_QUEUES_MAX: usize = 5;

pub(super) fn action(exchange: &Exchange) -> Action {
    let mut action = Action::new(ACTION, "Where would this routing key go?")
        .with_input(Input::new(ROUTING_KEY, "Routing key").with_hint("Nothing is published"))
        .with_input(Input::new(HEADERS, "Headers").with_hint(r#"Such as format=pdf, pages=3, zip="10115""#));
    let hashed = arguments::text(&exchange.arguments, "hash-property");
    action.inputs.extend(hashed.map(|name| Input::new(name, name).with_hint("The exchange hashes this")));
    action
}

pub(super) async fn run(session: &Session, id: &ObjectId, inputs: &Inputs) -> Result<Outcome> {
    let exchange = exchanges::find(session, id).await?;
    let message = read_message(&exchange, inputs).map_err(ObjectError::Invalid)?;
    let key = message.routing_key.clone();
    let mut explanation = Explanation::of(session, message).await?;
    let mut outcome = Outcome::new(summary(&exchange, &key, &explanation));
    // The ways that are taken must not be cut off with the rest.
    explanation.steps.sort_by_key(|step| step.refusal.is_some());
    outcome.edges = explanation.steps.iter().take(EDGES_MAX).map(|step| edge(session, step)).collect();
    let queues = explanation.queues.into_iter().map(|(name, delay)| {
        let delay = delay.map_or(Value::Empty, |delay| Value::Duration(delay.as_millis() as u64));
        vec![Field::new("queue", Stored::Queue(name)), Field::new("delay", delay)]
    });
    outcome.tables = vec![
        Table::new("Queues that get it").with_rows(queues),
        Table::new("Bindings on its way").with_rows(explanation.steps.iter().map(|step| row(session, step))),
    ];
    outcome.tables.retain(|table| !table.rows.is_empty());
    Ok(outcome)
}

fn summary(exchange: &Exchange, key: &str, explanation: &Explanation) -> String {
    let Explanation { queues, steps, has_hidden_queues } = explanation;
    let named = queues.iter().take(NAMED_QUEUES_MAX).map(|(name, _)| name.as_str());
    let named =
        Vec::from_iter(named.chain((queues.len() > NAMED_QUEUES_MAX).then_some("and more"))).join(", ");
    let reached = match (queues.len(), has_hidden_queues) {
        (0, true) => "only queues that you may not see".to_owned(),
        (0, false) if exchange.name.is_empty() => "no queue: none has that name".to_owned(),
        (0, false) => match steps.iter().rfind(|step| step.refusal.is_none()) {
            Some(last) => format!("no queue: it gets as far as exchange '{}'", last.destination.name()),
            None => "no queue: no binding matches".to_owned(),
        },
        (count, false) => format!("{}: {named}", counted(count, "queue")),
        (count, true) => format!("{} that you may see: {named}", counted(count, "queue")),
    };
    let note =
        if exchange.internal { " Clients cannot publish to this exchange: it is internal." } else { "" };
    format!("Routing key '{key}' reaches {reached}.{note}")
}

fn edge(session: &Session, step: &RoutingStep) -> Edge {
    let label = step.binding.as_ref().map_or_else(|| ALTERNATE_LABEL.to_owned(), bindings::label);
    Edge::new(exchange_id(session, &step.source), link_to(session, &step.destination), label)
        .with_taken(step.refusal.is_none())
}

fn row(session: &Session, step: &RoutingStep) -> Vec<Field> {
    let Edge { from, to, label, .. } = edge(session, step);
    vec![
        Field::new("exchange", from),
        Field::new("binding", Value::text_or_empty(&label)),
        Field::new("destination", to),
        Field::new("matches", step.refusal.is_none()),
        Field::new("why_not", Value::text_or_empty(step.refusal.as_deref().unwrap_or_default())),
    ]
}

pub(super) fn read_message(exchange: &Exchange, inputs: &Inputs) -> std::result::Result<AmqpMessage, String> {
    let mut message = AmqpMessage { exchange: exchange.name.clone(), ..AmqpMessage::default() };
    let properties = &mut message.properties;
    for (key, text) in inputs.iter().filter(|(_, text)| !text.is_empty()) {
        let bytes_max = if key == HEADERS { PROPERTIES_BYTES_MAX } else { SHORT_STRING_BYTES_MAX };
        if text.len() > bytes_max {
            return Err(format!("{key} may have at most {bytes_max} bytes"));
        }
        match key.as_str() {
            ROUTING_KEY => message.routing_key.clone_from(text),
            HEADERS => properties.headers = Some(arguments::to_table(&read_headers(text)?)),
            // An exchange may hash one of these.
            "message_id" => properties.message_id = Some(text.clone().into()),
            "correlation_id" => properties.correlation_id = Some(text.clone().into()),
            "timestamp" => {
                properties.timestamp =
                    Some(text.parse().map_err(|_| "timestamp must be seconds since 1970")?);
            }
            _ => return Err(format!("{ACTION} takes {ROUTING_KEY} and {HEADERS}, not {key:?}")),
        }
    }
    Ok(message)
}

/// A JSON object, or `name=value` between commas. A value that is not JSON is text.
fn read_headers(text: &str) -> std::result::Result<Map<String, Json>, String> {
    const SEPARATORS: [char; 2] = [',', '\n'];
    let mut rest = text.trim();
    if rest.starts_with('{') {
        return serde_json::from_str(rest).map_err(|error| format!("the headers are not JSON: {error}"));
    }
    let mut headers = Map::new();
    while !rest.is_empty() {
        let pair = rest.split_once('=').filter(|(name, _)| !name.is_empty() && !name.contains(SEPARATORS));
        let (name, after) =
            pair.ok_or("write headers as name=value, with commas between; quote a value that has a comma")?;
        let (value, end) = if after.trim_start_matches(' ').starts_with(['"', '[', '{']) {
            let mut values = serde_json::Deserializer::from_str(after).into_iter::<Json>();
            let value = values.next().and_then(|value| value.ok());
            (
                value.ok_or_else(|| format!("the value of {name} begins as JSON, but is none"))?,
                values.byte_offset(),
            )
        } else {
            let end = after.find(SEPARATORS).unwrap_or(after.len());
            let plain = after[..end].trim();
            (serde_json::from_str(plain).unwrap_or_else(|_| plain.into()), end)
        };
        headers.insert(name.trim().to_owned(), value);
        rest = after[end..].trim_start_matches(|one: char| one == ',' || one.is_whitespace());
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn headers_are_read_as_people_write_them() {
        for (text, expected) in [
            ("a=pdf, b = 3,c=\"3\",", json!({"a": "pdf", "b": 3, "c": "3"})),
            ("a=\"x, y\"\r\nb=007\nc=", json!({"a": "x, y", "b": "007", "c": ""})),
            (r#"CC=["a","b"],on=true,q=a=b"#, json!({"CC": ["a", "b"], "on": true, "q": "a=b"})),
            (r#" {"a": null}"#, json!({"a": null})),
        ] {
            assert_eq!(Json::from(read_headers(text).unwrap()), expected);
        }
        for text in ["a", "a=1,b,c=2", "=1", "a=\"open", "{"] {
            assert!(read_headers(text).is_err(), "{text}");
        }
    }
}
