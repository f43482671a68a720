//! Static information about a protocol's objects, which is available without a running gateway.

use crate::Prerequisite;

/// A type of object of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kind {
    /// Name in commands, URLs and files, such as `consumer-group`.
    pub name: &'static str,
    /// Name in a sentence, such as `consumer group`.
    pub title: &'static str,
    /// Plural of the title, such as `consumer groups`.
    pub plural: &'static str,
    /// Section under which the kind is shown.
    pub section: Section,
    /// Whether each running gateway has its own objects of this kind, so that all must be asked.
    pub is_local: bool,
    /// Whether `export` writes objects of this kind, and `apply` creates them.
    pub is_defined: bool,
    /// Whether health checks look for problems of this kind's objects, although its section holds no
    /// messages.
    pub is_surveyed: bool,
    /// The other objects that this kind's definitions refer to.
    pub prerequisites: &'static [Prerequisite],
}

impl Kind {
    /// A kind that is neither local nor defined.
    #[must_use]
    pub const fn new(
        name: &'static str,
        title: &'static str,
        plural: &'static str,
        section: Section,
    ) -> Self {
        Self {
            name,
            title,
            plural,
            section,
            is_local: false,
            is_defined: false,
            is_surveyed: false,
            prerequisites: &[],
        }
    }

    /// Sets [`Self::is_local`].
    #[must_use]
    pub const fn local(self) -> Self {
        Self { is_local: true, ..self }
    }

    /// Sets [`Self::is_surveyed`].
    #[must_use]
    pub const fn surveyed(self) -> Self {
        Self { is_surveyed: true, ..self }
    }

    /// Sets [`Self::prerequisites`].
    #[must_use]
    pub const fn needing(self, prerequisites: &'static [Prerequisite]) -> Self {
        Self { prerequisites, ..self }
    }

    /// Sets [`Self::is_defined`].
    #[must_use]
    pub const fn defined(self) -> Self {
        Self { is_defined: true, ..self }
    }
}

/// Kinds that are shown together, whatever their protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// Queues: each message goes to one consumer.
    Queues,
    /// Topics: each message goes to all subscribers.
    Topics,
    /// Subscriptions, which are shown under their topics.
    Subscriptions,
    /// Exchanges, bindings and aliases.
    Routing,
    /// Consumers that share positions in a log.
    ConsumerGroups,
    /// Connections and their channels.
    Connections,
    /// Groups of messages with a state and a lock.
    Sessions,
    /// Everything else.
    Other,
}

/// The role that a native queue, topic or subscription has for its [`Owner`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// The object itself.
    Whole,
    /// A part, such as `partition 3`. Lists show the whole in its place.
    Part(String),
    /// Internal state of the gateway. Lists hide it.
    Internal,
    /// A resource that ends with a connection, and is not exported.
    Transient,
    /// The store of the object's dead letters.
    DeadLetters,
}

/// The object to which a native queue, topic or subscription belongs, in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    /// A [`Kind::name`]. May be empty for [`Role::Internal`].
    pub kind: &'static str,
    /// Name of the object, as its clients know it. For [`Role::Internal`], words that say what it holds.
    pub name: String,
    /// The role of the native resource for this object.
    pub role: Role,
}

impl Owner {
    /// Names an owner.
    #[must_use]
    pub fn new(kind: &'static str, name: impl Into<String>, role: Role) -> Self {
        Self { kind, name: name.into(), role }
    }
}
