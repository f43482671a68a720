//! How one gateway uses another without depending on it: both know a trait, and one implements it.

use std::sync::Arc;

use parking_lot::Mutex;

/// What the gateways of one process offer each other. Clones share it.
#[derive(Clone, Default)]
pub struct Interfaces(Arc<Mutex<http::Extensions>>);

impl Interfaces {
    /// Offers an interface to other gateways. Call this in [`Gateway::start`](crate::Gateway::start), and not
    /// in its future: no gateway serves before all have started.
    pub fn offer<T: ?Sized + Send + Sync + 'static>(&self, implementation: Arc<T>) {
        self.0.lock().insert(implementation);
    }

    /// `None`: the gateway that offers it is off.
    #[must_use]
    pub fn find<T: ?Sized + Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.0.lock().get().cloned()
    }
}
