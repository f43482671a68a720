//! What is known of a protocol's objects without a running gateway.

use crate::Prerequisite;

/// A sort of object of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kind {
    /// In commands, URLs and files, such as `consumer-group`.
    pub name: &'static str,
    /// In a sentence, such as `consumer group`.
    pub title: &'static str,
    /// Such as `consumer groups`.
    pub plural: &'static str,
    /// Where people look for it.
    pub section: Section,
    /// Each running gateway has its own, so all are asked.
    pub is_local: bool,
    /// `export` writes it, and `apply` makes it.
    pub is_defined: bool,
    /// Checks of health ask for its troubles, although its section has no messages.
    pub is_surveyed: bool,
    /// What its definitions refer to.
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
    /// Each message goes to one consumer.
    Queues,
    /// Each message goes to all who subscribe.
    Topics,
    /// They stand under their topics.
    Subscriptions,
    /// Exchanges, bindings and aliases.
    Routing,
    /// Consumers that share positions in a log.
    ConsumerGroups,
    /// Connections and their channels.
    Connections,
    /// Groups of messages with a state and a lock.
    Sessions,
    /// All else.
    Other,
}

/// What a native queue, topic or subscription is to its [`Owner`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// The object itself.
    Whole,
    /// A part, such as `partition 3`. Lists show the whole in its place.
    Part(String),
    /// The gateway keeps it for itself. Lists hide it.
    Internal,
    /// It ends with a connection, and is not exported.
    Transient,
    /// It has the object's dead letters.
    DeadLetters,
}

/// The object to which a native queue, topic or subscription belongs, in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    /// A [`Kind::name`]. May be empty for [`Role::Internal`].
    pub kind: &'static str,
    /// As its clients call it.
    pub name: String,
    /// What the native thing is to it.
    pub role: Role,
}

impl Owner {
    /// Names an owner.
    #[must_use]
    pub fn new(kind: &'static str, name: impl Into<String>, role: Role) -> Self {
        Self { kind, name: name.into(), role }
    }
}
