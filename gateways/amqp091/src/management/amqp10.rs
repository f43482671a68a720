//! HTTP over AMQP 1.0, which RabbitMQ's clients use to declare topology: `subject` holds the method or the
//! status, and `to` the path. The paths, defaults and statuses differ from those under `/api`.

use http::StatusCode;
use phalanx_amqp10_wire::{Body, Map, Message, Properties, Type, Value};
use phalanx_gateway_amqp10_kit::rabbitmq::{decode_segment, encode_segment};

use super::fields::Fields;
use super::reply::{ApiError, Result};
use super::{exchanges, queues};
use crate::config::node_name;
use crate::message::amqp10::values;
use crate::publish::{DirectReplies, ReplyAddress};
use crate::topology::arguments::{self, Arguments};
use crate::topology::records::Binding;
use crate::topology::{Destination, QueueDeclaration, QueueStatus, Session};
use crate::{ReplyCode, ReplyError};

type Response = (StatusCode, Value);

const NO_CONTENT: Response = (StatusCode::NO_CONTENT, Value::Null);

pub(crate) async fn respond(session: &Session, replies: &DirectReplies, request: Message) -> Message {
    let Properties { message_id, subject, to, .. } = request.properties.unwrap_or_default();
    let answered =
        answer(session, replies, &subject.unwrap_or_default(), &to.unwrap_or_default(), &request.body).await;
    let (status, body) = answered.unwrap_or_else(|ApiError { status, reason }| match status {
        StatusCode::UNAUTHORIZED => (StatusCode::FORBIDDEN, reason.into()),
        _ => (status, reason.into()),
    });
    let subject = Some(status.as_str().to_owned());
    Message {
        properties: Some(Properties { subject, correlation_id: message_id, ..Properties::default() }),
        application_properties: Map::new().with("http:response", "1.1"),
        body: Body::Value(body),
        ..Message::default()
    }
}

async fn answer(
    session: &Session,
    replies: &DirectReplies,
    method: &str,
    target: &str,
    body: &Body,
) -> Result<Response> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let counted = |count: u32| (StatusCode::OK, Map::new().with("message_count", u64::from(count)).into());
    match (method, &path.splitn(5, '/').collect::<Vec<_>>()[..]) {
        ("GET", ["", "queues", name]) => {
            let name = decode(name)?;
            let described = match ReplyAddress::parse(&name) {
                Some(address) if replies.is_reachable(address).await => describe_requester(session, &name),
                Some(_) => return Err(session.queues().not_found(&name).into()),
                None => describe_queue(session, &name).await?,
            };
            Ok((StatusCode::OK, described))
        }
        ("PUT", ["", "queues", name]) => declare_queue(session, &decode(name)?, body).await,
        ("DELETE", ["", "queues", name]) => {
            Ok(counted(session.queues().delete(&decode(name)?, false, false).await?))
        }
        ("DELETE", ["", "queues", name, "messages"]) => {
            Ok(counted(session.queues().purge(&decode(name)?).await?))
        }
        ("PUT", ["", "exchanges", name]) => declare_exchange(session, &decode(name)?, body).await,
        ("DELETE", ["", "exchanges", name]) => {
            session.exchanges().delete(&decode(name)?, false).await?;
            Ok(NO_CONTENT)
        }
        ("POST", ["", "bindings"]) => bind(session, body).await,
        ("GET", ["", "bindings"]) => {
            let pairs =
                form_urlencoded::parse(query.as_bytes()).map(|(name, value)| (name.into(), value.into()));
            let found = find_bindings(session, &Fields(pairs.collect())).await?;
            Ok((StatusCode::OK, Value::List(found.iter().map(describe_binding).collect())))
        }
        ("DELETE", ["", "bindings", segment]) => unbind(session, segment).await,
        _ => {
            let reason = format!("Phalanx has no {method} {path}, only queues, exchanges and bindings");
            Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, reason))
        }
    }
}

async fn declare_queue(session: &Session, name: &str, body: &Body) -> Result<Response> {
    if name.is_empty() {
        return Err(ApiError::bad_request("a queue needs a name"));
    }
    let fields = fields_of(body, &["durable", "exclusive", "auto_delete"])?;
    let declaration = QueueDeclaration {
        durable: fields.flag("durable")?.unwrap_or(true),
        exclusive: fields.flag("exclusive")?.unwrap_or(false),
        auto_delete: fields.flag("auto_delete")?.unwrap_or(false),
        arguments: &fields.table("arguments")?,
    };
    let is_new = queues::find(session, name.to_owned()).await?.is_none();
    let declared = session.queues().declare(name, declaration).await;
    declared.map_err(with_status(ReplyCode::PreconditionFailed, StatusCode::CONFLICT))?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, describe_queue(session, name).await?))
}

async fn describe_queue(session: &Session, name: &str) -> Result<Value> {
    let info =
        queues::find(session, name.to_owned()).await?.ok_or_else(|| session.queues().not_found(name))?;
    let status = QueueStatus::of(&info);
    let declared = queues::declaration_of(&info.queue);
    let leader = node_name(info.leader_node);
    let described = Map::new()
        .with("name", name)
        .with("vhost", session.vhost())
        .with("type", declared.type_name())
        .with("durable", declared.durable)
        .with("auto_delete", declared.auto_delete)
        .with("exclusive", declared.connection.is_some())
        .with("arguments", map_of(&declared.arguments).with("x-queue-type", declared.type_name()))
        .with("message_count", u64::from(status.messages))
        .with("consumer_count", status.consumers)
        .with("leader", leader.as_str())
        .with("replicas", Value::array(Type::String, vec![leader.into()]));
    Ok(described.into())
}

/// Responders ask for the queue of a direct reply to learn whether its requester still waits. The clients
/// need every field. That for .NET fails on a type that it does not know, and that for Go on empty arguments.
fn describe_requester(session: &Session, name: &str) -> Value {
    Map::new()
        .with("name", name)
        .with("vhost", session.vhost())
        .with("type", "classic")
        .with("durable", false)
        .with("auto_delete", true)
        .with("exclusive", true)
        .with("arguments", Map::new().with("x-queue-type", "classic"))
        .with("message_count", 0_u64)
        .with("consumer_count", 1_u32)
        .with("leader", "")
        .with("replicas", Value::array(Type::String, Vec::new()))
        .into()
}

async fn declare_exchange(session: &Session, name: &str, body: &Body) -> Result<Response> {
    let mut fields = fields_of(body, &["type", "durable", "auto_delete", "internal"])?;
    fields.0.entry("durable").or_insert(true.into());
    let Err(mut error) = exchanges::declare(session, name, &fields).await else { return Ok(NO_CONTENT) };
    if error.status == StatusCode::BAD_REQUEST && session.exchanges().check(name).await.is_ok() {
        error.status = StatusCode::CONFLICT;
    }
    Err(error)
}

async fn bind(session: &Session, body: &Body) -> Result<Response> {
    let fields = fields_of(body, &["source", "destination_queue", "destination_exchange", "binding_key"])?;
    let destination = destination(&fields, "destination_queue", "destination_exchange")?;
    let key = fields.text("binding_key")?.unwrap_or_default();
    let table = fields.table("arguments")?;
    let bound = session.bindings().add(fields.required("source")?, destination, key, &table).await;
    bound.map_err(with_status(ReplyCode::NotFound, StatusCode::BAD_REQUEST))?;
    Ok(NO_CONTENT)
}

/// `segment` is like `src=E;dstq=Q;key=K;args=ID`.
async fn unbind(session: &Session, segment: &str) -> Result<Response> {
    let mut fields = Fields::default();
    for (name, value) in segment.split(';').filter_map(|pair| pair.split_once('=')) {
        fields.0.insert(name.to_owned(), decode(value)?.into());
    }
    let mut table = Default::default();
    if let Some(id) = fields.text("args")?.filter(|id| !id.is_empty()) {
        let found = find_bindings(session, &fields).await?;
        let Some(binding) = found.iter().find(|binding| binding.id() == id) else { return Ok(NO_CONTENT) };
        table = arguments::to_table(&binding.arguments);
    }
    let destination = destination(&fields, "dstq", "dste")?;
    session.bindings().remove(fields.required("src")?, destination, fields.required("key")?, &table).await?;
    Ok(NO_CONTENT)
}

async fn find_bindings(session: &Session, fields: &Fields) -> Result<Vec<Binding>> {
    let source = fields.required("src")?;
    let destination = destination(fields, "dstq", "dste")?;
    let key = fields.required("key")?;
    let mut found = session.bindings().list().await?;
    found.retain(|one| one.source == source && one.destination == destination && one.routing_key == key);
    Ok(found)
}

fn describe_binding(binding: &Binding) -> Value {
    let (field, parameter, name) = match &binding.destination {
        Destination::Queue(name) => ("destination_queue", "dstq", name),
        Destination::Exchange(name) => ("destination_exchange", "dste", name),
    };
    let id = if binding.arguments.is_empty() { String::new() } else { binding.id() };
    let [source, target, key, id] =
        [&binding.source, name, &binding.routing_key, &id].map(|part| encode_segment(part));
    Map::new()
        .with("source", binding.source.as_str())
        .with(field, name.as_str())
        .with("binding_key", binding.routing_key.as_str())
        .with("arguments", map_of(&binding.arguments))
        .with("location", format!("/bindings/src={source};{parameter}={target};key={key};args={id}"))
        .into()
}

fn destination(fields: &Fields, queue_field: &str, exchange_field: &str) -> Result<Destination> {
    Ok(match fields.text(exchange_field)? {
        Some(name) => Destination::Exchange(name.to_owned()),
        None => Destination::Queue(fields.required(queue_field)?.to_owned()),
    })
}

/// The body may have `arguments` and these names.
fn fields_of(body: &Body, names: &[&str]) -> Result<Fields> {
    let Body::Value(Value::Map(map)) = body else {
        return Err(ApiError::bad_request("the body must be a map"));
    };
    let members = arguments::from_table(&values::to_table(map));
    if let Some(name) = members.keys().find(|name| *name != "arguments" && !names.contains(&name.as_str())) {
        return Err(ApiError::bad_request(format!("'{name}' is none of {}, arguments", names.join(", "))));
    }
    Ok(Fields(members.into_iter().collect()))
}

fn map_of(arguments: &Arguments) -> Map {
    let entries = arguments::to_table(arguments).0.into_iter();
    entries.map(|(name, field)| (Value::from(name), values::from_field(&field))).collect()
}

fn decode(segment: &str) -> Result<String> {
    decode_segment(segment).map_err(|error| ApiError::bad_request(error.description))
}

fn with_status(code: ReplyCode, status: StatusCode) -> impl Fn(ReplyError) -> ApiError {
    move |error| if error.code == code { ApiError::new(status, error.text) } else { error.into() }
}
