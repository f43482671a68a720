//! Owned queues, which are deleted together with another queue, their *owner*.
//!
//! A program that creates many temporary queues keeps one `auto_delete` queue alive, and makes that their
//! owner. A row can refer to its owner by name, because it never outlives the owner's row. Owners have no
//! owners, so a deletion reaches each row once.
//!
//! A queue whose dead letters go to a gateway only loses its owner. The gateway deletes it after it has got
//! them.

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry, QueueState, invalid};
use crate::command::{CreateQueue, QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::limits::{GATEWAY_PREFIX, TEMPORARY_EXPIRES_MS_MAX};
use crate::reply::Rejection;

/// Namespace, name of the owner, and the queue that it owns.
pub(super) type Ownership = (String, String, QueueUid);

impl QueueEntry {
    /// Whether it ends with the program that uses it.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        !self.is_draining() && (!self.owner.is_empty() || self.settings.ends_when_unused())
    }

    pub(super) fn ownership(&self) -> Option<Ownership> {
        (!self.owner.is_empty()).then(|| (self.namespace.clone(), self.owner.clone(), self.uid))
    }
}

impl QueueSettings {
    /// Whether a queue is deleted with its last consumer, or soon after its last use.
    #[must_use]
    pub fn ends_when_unused(&self) -> bool {
        self.auto_delete || (1..=TEMPORARY_EXPIRES_MS_MAX).contains(&self.expires_ms)
    }
}

impl Catalog {
    /// The owner that the command asks for; empty: none. `known` is the queue that has the name already.
    pub(super) fn owner_for(
        &self,
        command: &CreateQueue,
        known: Option<&QueueEntry>,
    ) -> Result<String, Rejection> {
        let name = &command.owner;
        if name.is_empty() || !Feature::GatewayOptions.is_in(self.level()) {
            return Ok(String::new());
        }
        if let Some(known) =
            known.filter(|known| known.owner != *name && known.state() != QueueState::Deleting)
        {
            let why = format!("{:?} exists, and {name:?} is not its owner", known.name);
            return Err(Rejection::AlreadyExists(why));
        }
        let owner = self.lookup(&command.namespace, name).filter(|one| one.state() != QueueState::Deleting);
        let Some(owner) = owner else {
            return Err(invalid(format!("there is no queue {name:?} to be the owner")));
        };
        if owner.kind() != QueueKind::Queue || command.kind() != QueueKind::Queue {
            return Err(invalid("only queues have owners, and only queues are owners"));
        }
        if owner.part().is_some() {
            return Err(invalid("a part is no owner: name its partitioned queue"));
        }
        if !owner.owner.is_empty() {
            return Err(invalid(format!("{name:?} has an owner itself: name that one, {:?}", owner.owner)));
        }
        Ok(name.clone())
    }

    /// Whether a queue stays when its owner is deleted.
    pub(super) fn outlasts_owner(&self, owned: &QueueEntry) -> bool {
        !owned.owner.is_empty()
            && owned.settings.dead_letter.starts_with(GATEWAY_PREFIX)
            && Feature::Outlasting.is_in(self.level())
    }

    /// The queues that a queue owns.
    pub(super) fn owned_by(&self, owner: &QueueEntry) -> impl Iterator<Item = QueueUid> {
        let key = |uid| (owner.namespace.clone(), owner.name.clone(), uid);
        self.ownerships.range(key(0)..=key(QueueUid::MAX)).map(|(.., uid)| *uid)
    }
}
