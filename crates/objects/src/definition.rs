//! Objects as `export` writes them and `apply` reads them.

use serde::{Deserialize, Serialize};

use crate::Stored;

/// Settings under their protocol's own names, without nulls and without secrets.
pub type Spec = serde_json::Map<String, serde_json::Value>;

/// Everything that is needed to recreate an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Definition {
    /// A [`Kind::name`](crate::Kind::name).
    pub kind: String,
    /// Name of the object, as its clients know it.
    pub name: String,
    /// Settings of the object.
    pub spec: Spec,
    /// The native queues, topics and subscriptions that applying the definition creates. `export` omits them.
    pub stored: Vec<Stored>,
}

impl Definition {
    /// Creates a definition without native resources.
    #[must_use]
    pub fn new(kind: impl Into<String>, name: impl Into<String>, spec: Spec) -> Self {
        Self { kind: kind.into(), name: name.into(), spec, stored: Vec::new() }
    }

    /// Adds to [`Self::stored`].
    #[must_use]
    pub fn with_stored(mut self, stored: Stored) -> Self {
        self.stored.push(stored);
        self
    }
}

/// The objects of one protocol in one namespace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Export {
    /// The definitions, in an order in which they can be applied.
    pub definitions: Vec<Definition>,
    /// Objects that exist but are not exported, each with the reason.
    pub left_out: Vec<String>,
}

impl Export {
    /// An export that leaves nothing out.
    #[must_use]
    pub fn new(definitions: Vec<Definition>) -> Self {
        Self { definitions, left_out: Vec::new() }
    }

    /// Adds to [`Self::left_out`].
    #[must_use]
    pub fn with_left_out(mut self, left_out: impl Into<String>) -> Self {
        self.left_out.push(left_out.into());
        self
    }
}

/// What applying a definition did, or would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The object already matched the definition.
    Unchanged,
    /// The object did not exist.
    Created,
    /// The object differed in these settings.
    Updated(Vec<String>),
    /// The object was pruned.
    Deleted,
}
