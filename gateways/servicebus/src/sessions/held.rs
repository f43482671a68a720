//! Which link of a connection has which session. Requests to `$management` name the session or its link.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::entity::Entity;
use crate::locks::{LockOwner, lock_lost};
use crate::{Condition, Error};

/// The uid of an entity, and a session id.
type SessionKey = (u64, String);

/// Has at most one entry for each link.
#[derive(Default)]
pub(crate) struct HeldSessions(Mutex<BTreeMap<SessionKey, Holder>>);

struct Holder {
    link_name: String,
    owner: LockOwner,
}

/// Removes its entry when it is dropped.
pub(super) struct Registration<'a> {
    sessions: &'a HeldSessions,
    key: SessionKey,
    owner: LockOwner,
}

impl HeldSessions {
    /// The name of the link keeps a former holder from using the lock of its successor on this connection.
    pub(crate) fn owner(
        &self,
        entity: &Entity,
        id: &str,
        link_name: Option<&str>,
    ) -> Result<LockOwner, Error> {
        match self.0.lock().get(&(entity.uid, id.to_owned())) {
            Some(holder) if link_name.is_none_or(|name| name == holder.link_name) => Ok(holder.owner),
            _ => {
                let reason = format!("The session lock has expired on the session '{id}'. Accept it again.");
                Err(Error::new(Condition::SessionLockLost, reason))
            }
        }
    }

    pub(crate) fn id_of_link(&self, entity: &Entity, link_name: &str) -> Result<String, Error> {
        let holders = self.0.lock();
        let held =
            holders.iter().find(|((uid, _), holder)| *uid == entity.uid && holder.link_name == link_name);
        held.map(|((_, id), _)| id.clone()).ok_or_else(|| lock_lost(entity))
    }

    pub(super) fn register(
        &self,
        entity: &Entity,
        id: String,
        link_name: &str,
        owner: LockOwner,
    ) -> Registration<'_> {
        let key = (entity.uid, id);
        self.0.lock().insert(key.clone(), Holder { link_name: link_name.to_owned(), owner });
        Registration { sessions: self, key, owner }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut holders = self.sessions.0.lock();
        // Another link may have got the session before this one learned of its loss.
        if holders.get(&self.key).is_some_and(|holder| holder.owner.id() == self.owner.id()) {
            holders.remove(&self.key);
        }
    }
}
