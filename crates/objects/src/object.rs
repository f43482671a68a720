//! An object as a row of a list.

use serde::{Deserialize, Serialize};

use crate::{Field, Value};

/// Names one object of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectId {
    /// The name of its gateway, such as `kafka`.
    pub protocol: String,
    /// A [`Kind::name`](crate::Kind::name).
    pub kind: String,
    /// The namespace of Phalanx.
    pub namespace: String,
    /// As its clients call it. Unique in its kind and namespace.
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

/// A native thing in an object's namespace.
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

/// What is wrong with an object, the least harmful first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Messages wait, and nobody consumes.
    Idle,
    /// It has consumers, which make no progress.
    Stalled,
    /// Its consumers fall further behind.
    GrowingLag,
}

impl Severity {
    /// In JSON and in labels of metrics.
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
    /// Ranks it.
    pub harm: Severity,
    /// For people, without the name of the object.
    pub text: String,
    /// A setting lacks its effect, and `harm` only ranks that. Older programs could not read a new [`Severity`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_setting: bool,
}

impl Problem {
    /// Describes a trouble.
    #[must_use]
    pub fn new(harm: Severity, text: impl Into<String>) -> Self {
        Self { harm, text: text.into(), is_of_setting: false }
    }

    /// Describes a setting that lacks its effect.
    #[must_use]
    pub fn of_setting(text: impl Into<String>) -> Self {
        Self { is_of_setting: true, ..Self::new(Severity::Idle, text) }
    }
}

/// Something that a client of a gateway made.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Object {
    /// Its name.
    pub id: ObjectId,
    /// Other names by which a search finds it: URL, ARN, path.
    pub aliases: Vec<String>,
    /// The object under which it stands.
    pub parent: Option<ObjectId>,
    /// What it consists of. For a connection, what it consumes.
    pub stored: Vec<Stored>,
    /// Its row in a list.
    pub fields: Vec<Field>,
    /// `None`: nothing is known to be wrong.
    pub trouble: Option<Problem>,
}

impl Object {
    /// The rest is empty.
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
