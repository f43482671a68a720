//! Keeps a replica that is too damaged to open from filling the log, which all groups of the node share.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::context::GroupSpec;
use crate::groups::Groups;
use crate::{blocking, recover};

impl Groups {
    /// Frees the log's oldest segment from the entries of a replica that is not open, if the log needs the
    /// space. It keeps every entry that a later start or a recovery could use. Call it regularly between the
    /// attempts to open the replica.
    pub fn relieve_log<'a>(&'a self, spec: &'a GroupSpec) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let context = self.context();
            let group_id = spec.group;
            let pinned_by = context.wal.pressure().map(|pressure| pressure.pinned_by).unwrap_or_default();
            if pinned_by.iter().all(|(pinning, _)| *pinning != group_id) {
                return;
            }
            // The next attempt to open the replica reports this error.
            let Ok(checkpoint) = recover::checkpoint_position(context, spec).await else { return };
            let wal = Arc::clone(&context.wal);
            let relieve = move || {
                // An intact log keeps even the entries that its checkpoint covers. That checkpoint is
                // damaged, and the peer that replaces it may have an older one.
                wal.cut_at_damage(group_id, checkpoint);
                wal.move_forward(group_id)
            };
            if let Ok(Err(error)) = blocking::run(&context.executor, relieve).await {
                tracing::warn!(group_id, %error, "a damaged replica keeps the log's oldest segment");
            }
        })
    }
}
