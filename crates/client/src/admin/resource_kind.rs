//! What a name stands for. The name alone does not tell: that of a queue may have a slash, too.

use super::{Admin, BINDING, QUEUE, SUBSCRIPTION, TOPIC};
use crate::error::Error;

/// What has a name in a namespace.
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
    /// What has this name now. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] when nothing has it.
    pub async fn kind_of(&self, name: &str) -> Result<ResourceKind, Error> {
        Ok(match self.lookup(name).await?.kind.as_str() {
            QUEUE => ResourceKind::Queue,
            TOPIC => ResourceKind::Topic,
            SUBSCRIPTION => ResourceKind::Subscription,
            BINDING => ResourceKind::Binding,
            _ => ResourceKind::Other,
        })
    }
}
