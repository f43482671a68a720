//! Tracks the receives that were submitted to the batcher and have no result yet.
//!
//! A receive on an empty queue is normally served by a read, without a log entry. But a read of the state
//! machine cannot see a receive that is still on its way. A retry of such a receive must therefore follow it
//! through the log, or the client would never learn what the first attempt leased.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::ids::Id128;

/// The number of open attempts for each request id. Its size is bounded by the limits on waiting and
/// in-flight commands.
#[derive(Default)]
pub(super) struct OpenReceives(Mutex<BTreeMap<Id128, usize>>);

/// A guard that counts one attempt as open. It travels with the command rather than with the submitter,
/// because a submitter that goes away does not cancel its command.
pub(super) struct OpenReceive {
    all: Arc<OpenReceives>,
    request: Id128,
}

impl OpenReceives {
    /// Registers an attempt if `command` is a receive. Returns `None` for any other command.
    pub(super) fn open(self: &Arc<Self>, command: &Command) -> Option<OpenReceive> {
        let Some(CommandKind::Receive(receive)) = &command.kind else { return None };
        *self.0.lock().entry(receive.request).or_default() += 1;
        Some(OpenReceive { all: Arc::clone(self), request: receive.request })
    }

    pub(super) fn contains(&self, request: Id128) -> bool {
        self.0.lock().contains_key(&request)
    }
}

impl Drop for OpenReceive {
    fn drop(&mut self) {
        if let Entry::Occupied(mut attempts) = self.all.0.lock().entry(self.request) {
            *attempts.get_mut() -= 1;
            if *attempts.get() == 0 {
                attempts.remove();
            }
        }
    }
}
