//! The summary of an object, as lists show it.

use serde::{Deserialize, Serialize};

use crate::{Field, Value};

/// Identifies one object in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectId {
    /// The name of its gateway, such as `kafka`.
    pub protocol: String,
    /// A [`Kind::name`](crate::Kind::name).
    pub kind: String,
    /// The namespace of Phalanx.
    pub namespace: String,
    /// Name of the object, as its clients know it. Unique within its kind and namespace.
    pub name: String,
}

impl ObjectId {
    /// Names an object, which need not exist.
    #[must_use]
    pub fn new(
        protocol: impl Into<String>,
        kind: impl Into<String>,
        namespace: impl Into<String>,
        name: impl Into<String>,
    ) -> Self {
        Self { protocol: protocol.into(), kind: kind.into(), namespace: namespace.into(), name: name.into() }
    }
}

/// A native queue, topic or subscription in an object's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Stored {
    /// A queue.
    Queue(String),
    /// A topic.
    Topic(String),
    /// A subscription, by its full name.
    Subscription(String),
}

impl Stored {
    /// Its native name.
    #[must_use]
    pub fn name(&self) -> &str {
        let (Self::Queue(name) | Self::Topic(name) | Self::Subscription(name)) = self;
        name
    }
}

/// What is wrong with an object, in order of increasing severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Messages wait, and nobody consumes.
    Idle,
    /// The object has consumers, but they make no progress.
    Stalled,
    /// Its consumers fall further behind.
    GrowingLag,
}

impl Severity {
    /// The name that is used in JSON and in metric labels.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Stalled => "stalled",
            Self::GrowingLag => "growing_lag",
        }
    }
}

/// Why an object needs attention.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Problem {
    /// Severity of the problem, for ranking.
    pub harm: Severity,
    /// Description for the user, without the name of the object.
    pub text: String,
    /// Whether the problem is a setting that has no effect; `harm` then only ranks it. This is a flag because
    /// older programs could not deserialize a new [`Severity`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_setting: bool,
}

impl Problem {
    /// Creates a problem.
    #[must_use]
    pub fn new(harm: Severity, text: impl Into<String>) -> Self {
        Self { harm, text: text.into(), is_of_setting: false }
    }

    /// Creates the problem of a setting that has no effect.
    #[must_use]
    pub fn of_setting(text: impl Into<String>) -> Self {
        Self { is_of_setting: true, ..Self::new(Severity::Idle, text) }
    }
}

/// Something that a client created through a gateway.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Object {
    /// Identity of the object.
    pub id: ObjectId,
    /// Other names by which a search finds it: URL, ARN, path.
    pub aliases: Vec<String>,
    /// The object that this one belongs to.
    pub parent: Option<ObjectId>,
    /// The native resources that store the object. For a connection, the ones that it consumes from.
    pub stored: Vec<Stored>,
    /// The columns of the object's row in a list.
    pub fields: Vec<Field>,
    /// The object's problem; `None` if none is known.
    pub trouble: Option<Problem>,
}

impl Object {
    /// Creates an object that has only an id.
    #[must_use]
    pub fn new(id: ObjectId) -> Self {
        Self { id, aliases: Vec::new(), parent: None, stored: Vec::new(), fields: Vec::new(), trouble: None }
    }

    /// Adds to [`Self::aliases`].
    #[must_use]
    pub fn with_alias(mut self, alias: impl Into<String>) -> Self {
        self.aliases.push(alias.into());
        self
    }

    /// Sets [`Self::parent`].
    #[must_use]
    pub fn with_parent(mut self, parent: ObjectId) -> Self {
        self.parent = Some(parent);
        self
    }

    /// Adds to [`Self::stored`].
    #[must_use]
    pub fn with_stored(mut self, stored: Stored) -> Self {
        self.stored.push(stored);
        self
    }

    /// Adds to [`Self::fields`].
    #[must_use]
    pub fn with_field(mut self, key: impl Into<String>, value: impl Into<Value>) -> Self {
        self.fields.push(Field::new(key, value));
        self
    }

    /// Sets [`Self::trouble`].
    #[must_use]
    pub fn with_trouble(mut self, trouble: Problem) -> Self {
        self.trouble = Some(trouble);
        self
    }

    /// The value of one of its fields.
    #[must_use]
    pub fn field(&self, key: &str) -> Option<&Value> {
        Field::find(&self.fields, key)
    }
}
