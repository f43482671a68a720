//! The objects that RabbitMQ clients created, for the console, the command line, `export` and `apply`.
//!
//! Each request acts through a [`Session`] of its caller, so it has the permissions that a connection would
//! have. Each kind of object has its own file. Connections and channels are in the kit's registry.

mod bindings;
mod exchanges;
mod export;
mod hosts;
mod overlay;
mod policies;
mod queues;
mod route;
mod send;
mod source;
mod spec;
mod streams;

use http::StatusCode;
use phalanx_gateway::objects::{Action, Kind, ObjectError, ObjectId, Prerequisite, Section, Stored, Value};
use phalanx_gateway::{Connections, Gateway as _};

use crate::AmqpGateway;
use crate::error::ReplyError;
use crate::management::reply::ApiError;
use crate::topology::arguments::Arguments;
use crate::topology::{Destination, Session, namespace_of};
pub(crate) use queues::owner_of;
pub(crate) use source::AmqpObjects;

type Result<T> = std::result::Result<T, ObjectError>;

const VHOST: &str = "vhost";
const POLICY: &str = "policy";
const OPERATOR_POLICY: &str = "operator-policy";
const EXCHANGE: &str = "exchange";
const QUEUE: &str = "queue";
const BINDING: &str = "binding";
const DEAD_LETTER_QUEUE: &str = "dead-letter-queue";

/// Policies come before queues, so that a queue has its limits from its first moment.
pub(crate) const KINDS: &[Kind] = &[
    Kind::new(VHOST, "virtual host", "virtual hosts", Section::Other).defined(),
    Kind::new(POLICY, "policy", "policies", Section::Other).defined().surveyed(),
    Kind::new(OPERATOR_POLICY, "operator policy", "operator policies", Section::Other).defined(),
    Kind::new(EXCHANGE, "exchange", "exchanges", Section::Routing).defined().surveyed(),
    Kind::new(QUEUE, "queue", "queues", Section::Queues).defined(),
    Kind::new(BINDING, "binding", "bindings", Section::Routing).defined().needing(BINDING_NEEDS),
    Kind::new(DEAD_LETTER_QUEUE, "dead-letter queue", "dead-letter queues", Section::Other),
    Connections::KIND,
    Connections::CHANNEL_KIND,
];

const BINDING_NEEDS: &[Prerequisite] = &[
    Prerequisite::in_spec(&[EXCHANGE], &["source"]).except("amq."),
    Prerequisite::in_spec(&[QUEUE, EXCHANGE], &["destination"]).except("amq."),
];

const DELETE: &str = "delete";
/// What RabbitMQ's tools call the exchange whose name is empty.
const DEFAULT_EXCHANGE: &str = "amq.default";
/// Arrows of one picture. Lists and tables have the rest.
const EDGES_MAX: usize = 200;

fn id_of(session: &Session, kind: &str, name: &str) -> ObjectId {
    ObjectId::new(AmqpGateway::NAME, kind, namespace_of(session.vhost()), name)
}

/// The name of an exchange for people, who could not click on an empty one.
pub(crate) fn exchange_name(name: &str) -> &str {
    if name.is_empty() { DEFAULT_EXCHANGE } else { name }
}

fn exchange_id(session: &Session, name: &str) -> ObjectId {
    id_of(session, EXCHANGE, exchange_name(name))
}

/// A queue may be one of another protocol, so its link is the native one.
fn link_to(session: &Session, destination: &Destination) -> Value {
    match destination {
        Destination::Queue(name) => Stored::Queue(name.clone()).into(),
        Destination::Exchange(name) => exchange_id(session, name).into(),
    }
}

fn delete_action() -> Action {
    Action::new(DELETE, "Delete").with_change(true)
}

/// Such as `x-match="any", size=3`. The quotes tell text from numbers, as routing does.
fn arguments_text(arguments: &Arguments) -> String {
    Vec::from_iter(arguments.iter().map(|(name, value)| format!("{name}={value}"))).join(", ")
}

/// The names of the flags that are set.
fn features(flags: &[(&str, bool)]) -> Value {
    let names = flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name);
    Value::text_or_empty(&Vec::from_iter(names).join(", "))
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl From<ApiError> for ObjectError {
    fn from(ApiError { status, reason }: ApiError) -> Self {
        match status {
            StatusCode::UNAUTHORIZED => Self::Denied(reason),
            StatusCode::NOT_FOUND => Self::NotFound(reason),
            StatusCode::SERVICE_UNAVAILABLE => Self::Unavailable(reason),
            _ => Self::Invalid(reason),
        }
    }
}

impl From<ReplyError> for ObjectError {
    fn from(error: ReplyError) -> Self {
        ApiError::from(error).into()
    }
}
