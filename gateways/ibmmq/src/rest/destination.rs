//! Resolves the destination name in a path. For an alias, the permissions on its target apply, as with AMQP.

use std::time::Duration;

use phalanx_client::{AccessAction, ResourceKind};
use phalanx_gateway::{Callers, LookupCache, Resource, Retention};
use phalanx_gateway_amqp10_kit::names::{Names, Node, TEMPORARY_TOPIC_PREFIX};
use phalanx_gateway_amqp10_kit::stored_names::MQ_PRIORITY_ANNOTATION;

use super::Call;
use crate::errors::{Error, Reason};

const CACHED_NAMES_MAX: usize = 16_384;
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a request waits for the catalog before it goes on with what was known.
const REFRESH_WAIT: Duration = Duration::from_millis(200);
/// Body size limit of a queue that has none of its own.
const BODY_BYTES_DEFAULT: u64 = 1 << 20;

type Lookup = Result<Option<Destination>, Error>;

pub(super) struct Destinations {
    pub(super) names: Names,
    /// Cached lookups, keyed by namespace and name.
    cache: LookupCache<(String, String), Lookup>,
}

#[derive(Clone)]
pub(super) enum Destination {
    Queue(LocalQueue),
    NativeTopic(String),
    TopicString(String),
}

#[derive(Clone)]
pub(super) struct LocalQueue {
    pub(super) name: String,
    pub(super) uid: u64,
    pub(super) default_priority: u8,
    pub(super) body_bytes_max: u64,
}

impl Destinations {
    pub(super) fn new(callers: &Callers) -> Self {
        let retention = |lookup: &Lookup| match lookup {
            Ok(Some(_)) => Retention::Keep,
            Ok(None) => Retention::Discard,
            Err(_) => Retention::KeepEarlier,
        };
        Self {
            names: Names::new(callers.own(), callers.features().clone()),
            cache: LookupCache::new(CACHED_NAMES_MAX, CACHE_AGE_MAX, retention),
        }
    }
}

/// Checks the caller's right, unless it is a topic string.
pub(super) async fn resolve(call: &Call, action: AccessAction) -> Result<Destination, Error> {
    let name = &call.route.object;
    let cache = &call.state.destinations.cache;
    let key = (call.client.namespace().to_owned(), name.clone());
    let read = || Box::pin(look_up(call));
    // A position in a deleted queue must not select a message of its successor.
    let found = match call.query.names_position() {
        true => cache.get_fresh(&key, read).await?,
        false => cache.get_or_stale(&key, REFRESH_WAIT, read).await?,
    };
    match &found {
        Some(Destination::Queue(LocalQueue { name, .. }) | Destination::NativeTopic(name)) => {
            require(call, action, name)?;
        }
        Some(Destination::TopicString(_)) => {}
        None => require(call, action, name)?,
    }
    found.ok_or_else(|| Reason::UnknownObject.because(format!("There is no queue '{name}'.")))
}

pub(super) async fn queue(call: &Call, action: AccessAction) -> Result<LocalQueue, Error> {
    match resolve(call, action).await? {
        Destination::Queue(queue) => Ok(queue),
        _ => Err(Reason::Invalid.because(format!("'{}' is a topic, not a queue.", call.route.object))),
    }
}

async fn look_up(call: &Call) -> Lookup {
    let name = &call.route.object;
    // A responder cannot tell that a reply address is a topic.
    if name.starts_with(TEMPORARY_TOPIC_PREFIX) {
        return Ok(Some(Destination::TopicString(name.clone())));
    }
    let name = match call.state.destinations.names.resolve(call.client.namespace(), name).await? {
        Some(Node::Queue(name)) => name,
        Some(Node::NativeTopic(name)) => return Ok(Some(Destination::NativeTopic(name))),
        Some(Node::TopicString(topic)) => return Ok(Some(Destination::TopicString(topic))),
        None => return Ok(None),
    };
    let admin = call.own_client().admin();
    // A message could not be put back into a subscription.
    if name.contains('/') && admin.kind_of(&name).await? != ResourceKind::Queue {
        return Ok(None);
    }
    let queue = admin.queue_info(&name).await?.queue;
    let default_priority = match queue.annotations.get(MQ_PRIORITY_ANNOTATION).map(|digit| &digit[..]) {
        Some([digit @ b'0'..=b'9']) => digit - b'0',
        _ => 0,
    };
    let body_bytes_max = queue.settings.body_bytes_max.unwrap_or(BODY_BYTES_DEFAULT);
    Ok(Some(Destination::Queue(LocalQueue { name, uid: queue.uid, default_priority, body_bytes_max })))
}

fn require(call: &Call, action: AccessAction, name: &str) -> Result<(), Error> {
    let resource = Resource::Name { namespace: call.client.namespace(), name };
    let callers = &call.state.callers;
    // The second call is for the audit log.
    if callers.allows(&call.caller, action, resource, None)
        || callers.allows(&call.caller, action, resource, Some("ibmmq/open"))
    {
        return Ok(());
    }
    Err(Reason::NotAuthorized
        .because(format!("{} lacks the right {action:?} on '{name}'.", call.caller.user)))
}
