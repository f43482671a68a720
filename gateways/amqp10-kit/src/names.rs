//! Resolves a name to a queue, a topic or an IBM MQ alias, and decides who may publish where.

use std::time::Duration;

use phalanx_client::headers::amqp10::{TOPIC_COPY, TREE_KEY};
use phalanx_client::{
    AccessAction, Client, Declaration, Error as ClientError, Message, ResourceKind, TopicSettings, Trait,
};
use phalanx_gateway::{Caller, Callers, Features, LookupCache, RESERVED_PREFIX, Resource, Retention};
use phalanx_levels::Feature;

use crate::service_bus::Entity;
use crate::stored_names::DEAD_LETTER_SUFFIX;
use crate::topics::{self, TREE};
use crate::{Condition, Error};

/// The kind of the records that have an [`Alias`] under its name.
pub const ALIAS_KIND: &str = "mq.alias";
/// The kind of the records that have a topic string under the name of its topic object.
pub const TOPIC_OBJECT_KIND: &str = "mq.topic";
/// The kind of the records that mark the queues which an import has left out. The value is like `QREMOTE(A)`.
pub const RESERVED_KIND: &str = "mq.reserved";
/// Begins the addresses of temporary queues and topics.
pub const TEMPORARY_PREFIX: &str = "amqp.temp.";
pub const TEMPORARY_TOPIC_PREFIX: &str = "amqp.temp.topic.";
/// Carries the temporary topics, out of reach of wildcards.
pub const TEMPORARY_TREE: &str = "~gateway.amqp10.temp-topics";
/// Begins the names of subscriptions. Those that end with their link have a `~` before it.
pub const SUBSCRIPTION_PREFIX: &str = "amqp.";

/// Body size limit of what a gateway creates automatically. It is the default of IBM MQ.
pub const BODY_BYTES_MAX: u64 = 4 * 1024 * 1024;

const CACHED_NAMES_MAX: usize = 16_384;
/// Nodes rely on it: they hold back the first subscriptions of a new topic until its absence has expired.
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a publisher waits for the catalog before it goes on with what it knew.
pub const REFRESH_WAIT: Duration = Duration::from_millis(200);
const NAME_BYTES_MAX: usize = 255;

/// The target of an alias. As in IBM MQ, it cannot be another alias.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alias {
    Queue(String),
    TopicObject(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// A queue or a subscription.
    Queue(String),
    /// A topic of Phalanx.
    NativeTopic(String),
    TopicString(String),
}

/// Whether a topic of Phalanx has exactly the name of a topic string.
#[derive(Clone)]
struct NativeTopicLookup {
    exists: bool,
    /// The nodes hold back the readers of any topic that is created after this lookup.
    holds_readers_back: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum TopicKind {
    Any,
    ServiceBus,
}

type KindLookup = Result<Option<ResourceKind>, Error>;
type EntityLookup = Result<Option<Entity>, Error>;

/// Looks names up in the gateway's own name.
pub struct Names {
    own: Client,
    /// What each name stands for, keyed by namespace and name.
    kinds: LookupCache<(String, String), KindLookup>,
    /// Service Bus entities only, keyed by namespace and name.
    entities: LookupCache<(String, String), EntityLookup>,
    /// Topics that were found absent, keyed by namespace, name and kind. An entry's age counts from the
    /// request, which precedes the topic's creation.
    absent_topics: LookupCache<(String, String, TopicKind), Result<NativeTopicLookup, Error>>,
    features: Features,
}

impl Alias {
    /// A stored format.
    pub fn to_record(&self) -> String {
        match self {
            Self::Queue(name) => format!("queue:{name}"),
            Self::TopicObject(name) => format!("topic:{name}"),
        }
    }

    pub fn from_record(value: &str) -> Option<Self> {
        match value.split_once(':')? {
            ("queue", name) => Some(Self::Queue(name.to_owned())),
            ("topic", name) => Some(Self::TopicObject(name.to_owned())),
            _ => None,
        }
    }
}

impl Names {
    pub fn new(own: Client, features: Features) -> Self {
        let retention =
            |read: &KindLookup| if read.is_ok() { Retention::Keep } else { Retention::KeepEarlier };
        let kinds = LookupCache::new(CACHED_NAMES_MAX, CACHE_AGE_MAX, retention);
        let retention =
            |read: &EntityLookup| if read.is_ok() { Retention::Keep } else { Retention::KeepEarlier };
        let entities = LookupCache::new(CACHED_NAMES_MAX, CACHE_AGE_MAX, retention);
        let retention = |read: &Result<NativeTopicLookup, Error>| match read {
            Ok(NativeTopicLookup { exists: false, holds_readers_back: true }) => Retention::Keep,
            _ => Retention::Discard,
        };
        Self {
            features,
            absent_topics: LookupCache::new(CACHED_NAMES_MAX, CACHE_AGE_MAX, retention),
            own,
            kinds: kinds.counting_age_from_response().sharing_refresh(),
            entities: entities.counting_age_from_response().sharing_refresh(),
        }
    }

    /// What has this name now. An older object hides an alias. An alias without its target is an error.
    pub async fn resolve(&self, namespace: &str, name: &str) -> Result<Option<Node>, Error> {
        if let Some(node) = self.object(namespace, name).await? {
            return Ok(Some(node));
        }
        let Some(record) = self.record(namespace, ALIAS_KIND, name).await? else { return Ok(None) };
        let target = match Alias::from_record(&record) {
            Some(Alias::Queue(queue)) => self.object(namespace, &queue).await?,
            Some(Alias::TopicObject(object)) => {
                self.record(namespace, TOPIC_OBJECT_KIND, &object).await?.map(Node::TopicString)
            }
            None => None,
        };
        let missing = || format!("The target '{record}' of the alias '{name}' could not be found.");
        target.map(Some).ok_or_else(|| Error::new(Condition::NotFound, missing()))
    }

    /// Fails if an import has left out a queue of this name. Nobody would read a new one in its place.
    pub async fn require_unreserved(&self, namespace: &str, name: &str) -> Result<(), Error> {
        let Some(object) = self.record(namespace, RESERVED_KIND, name).await? else { return Ok(()) };
        let reason = format!("{object} was not imported. Define a local queue or an alias of that name.");
        Err(Error::new(Condition::NotFound, reason))
    }

    /// The topics that get a message for a topic string, each with its routing key. Checks the caller's
    /// permissions.
    ///
    /// A topic of Phalanx with that name gets it in addition to [`TREE`], where the subscriptions with
    /// wildcards are, and those that are older than the topic. So does a topic of Service Bus in another
    /// case. The caller needs the permission to the first of these, and its permissions decide which of the
    /// others it reaches.
    pub async fn publication(
        &self,
        callers: &Callers,
        caller: &Caller,
        namespace: &str,
        topic: &str,
    ) -> Result<Vec<(String, String)>, Error> {
        let allows = |name: &str, operation| {
            callers.allows(caller, AccessAction::Send, Resource::Name { namespace, name }, operation)
        };
        // The second call is for the audit log.
        let require = |name: &str| {
            let refusal =
                || format!("Unauthorized access: {} lacks the right Send on '{name}'.", caller.user);
            let is_allowed = allows(name, None) || allows(name, Some("amqp10/publish"));
            is_allowed.then_some(()).ok_or_else(|| Error::unauthorized(refusal()))
        };
        let key = topics::routing_key(topic)?;
        if topic.starts_with(TEMPORARY_TOPIC_PREFIX) {
            require(topic)?;
            self.recent_kind(namespace, &marker_of(topic)).await?.ok_or_else(|| Error::not_found(topic))?;
            return Ok(vec![(TEMPORARY_TREE.to_owned(), key)]);
        }
        let rule_name = topics::rule_name(topic);
        let mut copies = Vec::new();
        if let Some(name) = self.recent_native_topic(namespace, topic).await? {
            require(&name)?;
            let is_exact = name == topic;
            copies.push((name, String::new()));
            if is_exact {
                // Subscribers from before the topic are still on the entity.
                let entity = Box::pin(self.recent_topic_in_other_case(namespace, topic)).await?;
                copies.extend(
                    entity.filter(|name| allows(name.as_str(), None)).map(|name| (name, String::new())),
                );
            } else {
                // Without it, each message would have to ask for a topic of the exact name.
                self.ensure_topic(namespace, TREE).await?;
            }
            if !allows(&rule_name, None) {
                return Ok(copies);
            }
        }
        require(&rule_name)?;
        self.ensure_topic(namespace, TREE).await?;
        copies.push((TREE.to_owned(), key));
        Ok(copies)
    }

    /// Whether a topic string is the name of a topic of Phalanx now.
    pub async fn is_native_topic(&self, namespace: &str, topic: &str) -> Result<bool, Error> {
        Ok(can_be_native(topic) && self.kind(namespace, topic).await? == Some(ResourceKind::Topic))
    }

    /// The entity of Service Bus that has this path now, in any case, such as `Events/Subscriptions/Billing`.
    pub async fn service_bus_entity(&self, namespace: &str, path: &str) -> Result<Option<Node>, Error> {
        let name = path.to_lowercase().replacen("/subscriptions/", "/", 1);
        let source = name.strip_suffix(DEAD_LETTER_SUFFIX).unwrap_or(&name);
        let entity = Box::pin(self.read_entity(namespace, source)).await?;
        if entity.is_none() { Ok(None) } else { self.object(namespace, &name).await }
    }

    /// Whether a subscription of a topic that exists now would have this name or path.
    pub async fn is_subscription_path(&self, namespace: &str, path: &str) -> Result<bool, Error> {
        let Some((parent, _)) = path.rsplit_once('/') else { return Ok(false) };
        if self.native_topic(namespace, parent).await?.is_some() {
            return Ok(true);
        }
        match parent.rsplit_once('/').filter(|(_, last)| last.eq_ignore_ascii_case("subscriptions")) {
            Some((topic, _)) => Ok(self.native_topic(namespace, topic).await?.is_some()),
            None => Ok(false),
        }
    }

    /// The topic of Phalanx that stands for a topic string now. One of Service Bus does so in any case.
    pub async fn native_topic(&self, namespace: &str, topic: &str) -> Result<Option<String>, Error> {
        if self.is_native_topic(namespace, topic).await? {
            return Ok(Some(topic.to_owned()));
        }
        let Some(name) = other_case(topic) else { return Ok(None) };
        Ok(self.entity(namespace, &name).await?.filter(|entity| entity.is_topic).map(|_| name))
    }

    /// The entity of Service Bus that has exactly this name in Phalanx now.
    pub async fn entity(&self, namespace: &str, name: &str) -> Result<Option<Entity>, Error> {
        if is_guarded(name) || name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Ok(None);
        }
        let key = (namespace.to_owned(), name.to_owned());
        self.entities.get_fresh(&key, || Box::pin(self.read_entity(namespace, name))).await
    }

    /// A cached [`Self::entity`], cheap enough to call for each message.
    pub async fn recent_entity(&self, namespace: &str, name: &str) -> Result<Option<Entity>, Error> {
        let key = (namespace.to_owned(), name.to_owned());
        self.entities.get_or_stale(&key, REFRESH_WAIT, || Box::pin(self.read_entity(namespace, name))).await
    }

    /// Creates a topic, unless it is there with whatever settings.
    pub async fn ensure_topic(&self, namespace: &str, name: &str) -> Result<(), Error> {
        if self.recent_kind(namespace, name).await? == Some(ResourceKind::Topic) {
            return Ok(());
        }
        let mut admin = self.own.in_namespace(namespace).admin();
        if name == TREE {
            // Without a declaration, it would rank priorities like a topic of an earlier release.
            admin = admin.declaring(Declaration::new("amqp10", "topic tree", [Trait::FeedsByName]));
        }
        let settings = TopicSettings { body_bytes_max: Some(BODY_BYTES_MAX), ..TopicSettings::default() };
        let created = Box::pin(admin.create_topic(name, settings)).await;
        if self.kind(namespace, name).await? != Some(ResourceKind::Topic) {
            created?;
        }
        Ok(())
    }

    /// Linearizable.
    pub async fn kind(&self, namespace: &str, name: &str) -> KindLookup {
        let key = (namespace.to_owned(), name.to_owned());
        self.kinds.get_fresh(&key, || self.read_kind(namespace, name)).await
    }

    /// Call it after a deletion.
    pub fn forget(&self, namespace: &str, name: &str) {
        self.kinds.forget(&(namespace.to_owned(), name.to_owned()));
    }

    async fn recent_kind(&self, namespace: &str, name: &str) -> KindLookup {
        let key = (namespace.to_owned(), name.to_owned());
        self.kinds.get_or_stale(&key, REFRESH_WAIT, || self.read_kind(namespace, name)).await
    }

    async fn read_kind(&self, namespace: &str, name: &str) -> KindLookup {
        match self.own.in_namespace(namespace).admin().kind_of(name).await {
            Ok(kind) => Ok(Some(kind)),
            Err(ClientError::QueueNotFound { .. } | ClientError::Invalid { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// A cached [`Self::native_topic`], cheap enough to call for each message. While the catalog is slow, an
    /// expired entry may say that there is a topic, but not that there is none: subscribers of a new one
    /// would miss the message.
    async fn recent_native_topic(&self, namespace: &str, topic: &str) -> Result<Option<String>, Error> {
        if can_be_native(topic)
            && (self.recent_kind(namespace, topic).await? == Some(ResourceKind::Topic)
                || self.has_new_topic(namespace, topic, TopicKind::Any).await?)
        {
            return Ok(Some(topic.to_owned()));
        }
        self.recent_topic_in_other_case(namespace, topic).await
    }

    async fn recent_topic_in_other_case(
        &self,
        namespace: &str,
        topic: &str,
    ) -> Result<Option<String>, Error> {
        let Some(name) = other_case(topic) else { return Ok(None) };
        let exists = self.recent_entity(namespace, &name).await?.is_some_and(|entity| entity.is_topic)
            || self.has_new_topic(namespace, &name, TopicKind::ServiceBus).await?;
        Ok(exists.then_some(name))
    }

    /// `false`: there is no such topic, or the nodes still hold back its readers.
    async fn has_new_topic(&self, namespace: &str, name: &str, kind: TopicKind) -> Result<bool, Error> {
        let key = (namespace.to_owned(), name.to_owned(), kind);
        Ok(self.absent_topics.get(&key, || self.read_topic(namespace, name, kind)).await?.exists)
    }

    async fn read_topic(
        &self,
        namespace: &str,
        name: &str,
        kind: TopicKind,
    ) -> Result<NativeTopicLookup, Error> {
        // This must hold before the topic is looked for.
        let holds_readers_back = self.features.has(Feature::HeldBackSubscriptions)
            && self.recent_kind(namespace, TREE).await?.is_some();
        let exists = match kind {
            TopicKind::Any => self.is_native_topic(namespace, name).await?,
            TopicKind::ServiceBus => {
                self.entity(namespace, name).await?.is_some_and(|entity| entity.is_topic)
            }
        };
        Ok(NativeTopicLookup { exists, holds_readers_back })
    }

    async fn read_entity(&self, namespace: &str, name: &str) -> EntityLookup {
        match Entity::read(&self.own.in_namespace(namespace), name).await {
            Err(error) if error.is_queue_missing() || matches!(error, ClientError::Invalid { .. }) => {
                Ok(None)
            }
            read => Ok(read?),
        }
    }

    async fn object(&self, namespace: &str, name: &str) -> Result<Option<Node>, Error> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(Error::argument(format!("The name of a queue has 1 to {NAME_BYTES_MAX} bytes.")));
        }
        if name.starts_with(RESERVED_PREFIX) {
            return Err(Error::not_allowed(format!("Names that begin with {RESERVED_PREFIX} are reserved.")));
        }
        Ok(self.kind(namespace, name).await?.map(|kind| match kind {
            ResourceKind::Topic => Node::NativeTopic(name.to_owned()),
            _ => Node::Queue(name.to_owned()),
        }))
    }

    async fn record(&self, namespace: &str, kind: &str, key: &str) -> Result<Option<String>, Error> {
        let record = Box::pin(self.own.in_namespace(namespace).records().get(kind, key)).await?;
        Ok(record.map(|record| String::from_utf8_lossy(&record.value).into_owned()))
    }
}

/// What each topic of a [publication](Names::publication) gets.
pub fn copies(message: Message, topics: Vec<(String, String)>) -> impl Iterator<Item = (String, Message)> {
    let count = topics.len();
    // Subscribers look for their right under the topic string, which a name in another case does not have.
    let is_namesake = matches!(&topics[..], [(name, _), .., (_, key)] if *name == topics::topic_string(key));
    let tree_key = topics.iter().find(|(name, _)| name == TREE).map(|(_, key)| key.clone());
    std::iter::repeat_n(message, count).zip(topics).map(move |(copy, (topic, key))| {
        let copy = match &tree_key {
            Some(tree_key) if topic != TREE => copy.header(TREE_KEY, tree_key.clone()),
            _ if is_namesake => copy.header(TOPIC_COPY, ""),
            _ => copy,
        };
        (topic, copy.routing_key(key))
    })
}

/// The empty queue that exists as long as a temporary topic does.
pub fn marker_of(temporary_topic: &str) -> String {
    format!("{RESERVED_PREFIX}{temporary_topic}")
}

/// Whether a gateway lets callers use this object without a rule for it. Such a rule would open the messages
/// of all callers, through every protocol.
pub fn is_guarded(name: &str) -> bool {
    let subscription = name.strip_prefix("/~").or_else(|| name.strip_prefix('/'));
    matches!(name, TREE | TEMPORARY_TREE)
        || name.starts_with(TEMPORARY_PREFIX)
        || subscription.is_some_and(|name| name.starts_with(SUBSCRIPTION_PREFIX))
}

/// The client for a call that does all this: the caller's, unless it lacks just the permissions on
/// [guarded](is_guarded) objects. The gateway must have checked its use of those.
pub fn client_for<'a>(
    callers: &Callers,
    caller: &Caller,
    namespace: &str,
    uses: impl IntoIterator<Item = (AccessAction, &'a str)>,
) -> Client {
    let allows = |action, name| callers.allows(caller, action, Resource::Name { namespace, name }, None);
    let mut lacking = uses.into_iter().filter(|(action, name)| !allows(*action, *name)).peekable();
    let is_own = lacking.peek().is_some() && lacking.all(|(_, name)| is_guarded(name));
    if is_own { callers.own() } else { callers.client_of(caller) }.in_namespace(namespace)
}

/// Whether a topic of Phalanx with this name stands for the topic string.
pub fn can_be_native(topic: &str) -> bool {
    topic != TREE && !topic.starts_with('~') && !topics::has_wildcards(topic)
}

/// The name that a topic of Service Bus would have, if that differs from the topic string.
fn other_case(topic: &str) -> Option<String> {
    topic.contains(char::is_uppercase).then(|| topic.to_lowercase()).filter(|name| can_be_native(name))
}
