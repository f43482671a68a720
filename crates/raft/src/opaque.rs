//! Hides the fields of a large type from the compiler's proofs of `Send` and `Sync` (docs/adr/0026).

use std::ops::Deref;

/// A value on the heap that is known to be `Send` and `Sync`.
///
/// For each future that must be `Send`, rustc visits every type that can be reached from what the future
/// holds, and it does not remember the result. From a node, that is all of openraft and the state machine.
/// The visit ends at a trait object. Each access costs one indirect call.
pub struct Opaque<T>(Box<dyn Deref<Target = T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Moves `value` to the heap.
    pub fn new(value: T) -> Self {
        Self(Box::new(Inline(value)))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

struct Inline<T>(T);

impl<T> Deref for Inline<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
