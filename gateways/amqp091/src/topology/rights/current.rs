//! The current permission of a session's caller.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_gateway::Caller;
use tokio::sync::watch;

use crate::topology::host::VirtualHost;
use crate::users::{Permission, WrittenPermission};

/// Compiled permissions that a virtual host keeps, unless sessions use more.
const COMPILED_MAX: usize = 256;

#[derive(Default)]
pub(in crate::topology) struct CompiledPermissions(Mutex<HashMap<WrittenPermission, Arc<Permission>>>);

pub(in crate::topology) struct CurrentPermission {
    /// The caller had one when the session began. Otherwise only rules count for this session.
    pub(in crate::topology) has_existed: bool,
    last: Mutex<LastRead>,
}

struct LastRead {
    rule_changes: Option<watch::Receiver<u64>>,
    permission: Option<Arc<Permission>>,
}

impl CurrentPermission {
    pub(in crate::topology) fn new(host: &VirtualHost, caller: &Caller) -> Self {
        let rule_changes = host.callers.directory().rule_changes();
        let permission = read(host, caller);
        Self { has_existed: permission.is_some(), last: Mutex::new(LastRead { rule_changes, permission }) }
    }

    /// Cheap enough for each message.
    pub(super) fn get(&self, host: &VirtualHost, caller: &Caller) -> Option<Arc<Permission>> {
        let mut last = self.has_existed.then(|| self.last.lock())?;
        if let Some(changes) = &mut last.rule_changes
            && changes.has_changed().unwrap_or(true)
        {
            changes.mark_unchanged();
            last.permission = read(host, caller);
        }
        last.permission.clone()
    }
}

pub(super) fn read(host: &VirtualHost, caller: &Caller) -> Option<Arc<Permission>> {
    let notes = host.callers.directory().notes(caller.name.as_ref()?, host.client.namespace());
    let written = WrittenPermission::from_notes(&notes)?;
    let mut compiled = host.permissions.0.lock();
    if let Some(known) = compiled.get(&written) {
        return Some(Arc::clone(known));
    }
    if compiled.len() >= COMPILED_MAX {
        compiled.retain(|_, permission| Arc::strong_count(permission) > 1);
    }
    let permission = Arc::new(written.compile().ok()?);
    compiled.insert(written, Arc::clone(&permission));
    Some(permission)
}
