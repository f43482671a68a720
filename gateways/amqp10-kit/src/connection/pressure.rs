//! Back-pressure for links that deliver messages: what such a link needs to share its connection, and to
//! leave it.

use super::LinkHandle;

impl LinkHandle {
    /// The links of its connection, at least 1.
    pub fn link_count(&self) -> usize {
        self.shared.core.lock().inboxes.len().max(1)
    }

    /// Settles old deliveries for which the peer has never sent a disposition. `false` if there are none.
    pub fn shed_unsettled(&self) -> bool {
        self.shared.change(|core| core.engine.shed_unsettled() > 0)
    }

    /// Lets transfers continue until the response to the peer's detach is sent.
    pub fn linger(&self) {
        self.shared.core.lock().engine.linger(self.id);
    }
}
