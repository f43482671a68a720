//! The kind of resource that a name refers to. The name alone does not tell, because a queue's name may
//! contain a slash too.

use super::{Admin, BINDING, Declaration, QUEUE, SUBSCRIPTION, TOPIC};
use crate::error::Error;

/// The kind of a named resource in a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResourceKind {
    /// A queue.
    Queue,
    /// A topic.
    Topic,
    /// A subscription, called `topic/name`.
    Subscription,
    /// A binding, called `topic/name`.
    Binding,
    /// A kind that this version of the client does not know.
    Other,
}

impl Admin {
    /// Returns the kind of resource that has this name. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if no resource has the name.
    pub async fn kind_of(&self, name: &str) -> Result<ResourceKind, Error> {
        Ok(self.declaration_of(name).await?.0)
    }

    /// Returns the uid of the resource that has this name now. A later one of that name has a higher uid.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if no resource has the name.
    pub async fn uid_of(&self, name: &str) -> Result<u64, Error> {
        Ok(self.lookup(name).await?.uid)
    }

    /// Like [`Self::kind_of`], and also returns what the resource's creator has declared.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if no resource has the name.
    pub async fn declaration_of(&self, name: &str) -> Result<(ResourceKind, Declaration), Error> {
        let found = self.lookup(name).await?;
        let kind = match found.kind.as_str() {
            QUEUE => ResourceKind::Queue,
            TOPIC => ResourceKind::Topic,
            SUBSCRIPTION => ResourceKind::Subscription,
            BINDING => ResourceKind::Binding,
            _ => ResourceKind::Other,
        };
        Ok((kind, Declaration::from_wire(found.declaration)))
    }
}
