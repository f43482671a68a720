//! Imports users and their permissions.

use std::collections::HashSet;

use http::StatusCode;

use crate::management::fields::Fields;
use crate::management::permissions;
use crate::management::reply::{ApiError, Result};
use crate::management::tags;
use crate::management::users::{UserList, Users, hash_refusal};

pub(super) struct AccessImport {
    users: Users,
    /// Users as they were read. One that is changed is taken out, because its version is then old.
    known: Option<UserList>,
    with_topic_permissions: HashSet<String>,
}

impl AccessImport {
    pub(super) fn new(users: Users) -> Self {
        Self { users, known: None, with_topic_permissions: HashSet::new() }
    }

    /// Records an item. Must be called with every item before the first is imported.
    pub(super) fn note(&mut self, section: &str, item: &Fields) {
        if section == "topic_permissions" {
            self.with_topic_permissions.extend(item.required("user").ok().map(str::to_owned));
        }
    }

    pub(super) fn begin_section(&mut self) {
        self.known = None;
    }

    /// Returns what the user lacks.
    pub(super) async fn user(&mut self, name: &str, item: &Fields) -> Result<Vec<String>> {
        let known = match &mut self.known {
            Some(known) => known,
            None => self.known.insert(self.users.list().await?),
        };
        let hash = match self.users.read_hash(name, item) {
            Err(error) if error.status != StatusCode::BAD_REQUEST => return Err(error),
            Ok(None) => Ok(None),
            // An import that is repeated must not bring back a password that was changed since.
            _ if known.get(name).is_some_and(|user| user.access.has_password) => {
                Err("the user keeps the password that it has".to_owned())
            }
            _ if self.with_topic_permissions.contains(name) => {
                Err(hash_refusal(name, "without its topic permissions, the user may do more than before"))
            }
            hash => hash.map_err(|error| error.reason),
        };
        let mut lacks = Vec::from_iter(hash.as_ref().err().cloned());
        self.users.put(known, name, item, hash.unwrap_or_default()).await?;
        lacks.extend(tags::warning(&item.tags()?).map(str::to_owned));
        Ok(lacks)
    }

    pub(super) async fn permission(&mut self, host: &str, item: &Fields) -> Result<()> {
        let name = item.required("user")?;
        let access = match self.known.as_mut().and_then(|known| known.remove(name)) {
            Some(user) => Some(user.access),
            None => self.users.take_access(self.known.insert(self.users.list().await?), name),
        };
        let access = access.ok_or_else(|| ApiError::bad_request("there is no such user"))?;
        permissions::replace(&self.users, access, host, Some(permissions::read(item)?)).await
    }
}
