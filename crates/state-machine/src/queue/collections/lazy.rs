//! Lazy allocation for parts that most queues never use. Such a part takes one word until it is first
//! changed.

use std::ops::{Deref, DerefMut};

/// A type with one default value that all readers share. See [`shared_default`].
pub(in crate::queue) trait SharedDefault: Default + 'static {
    fn shared() -> &'static Self;
}

/// Implements [`SharedDefault`]. A macro, since a static cannot be generic.
macro_rules! shared_default {
    ($part:ty) => {
        impl $crate::queue::collections::lazy::SharedDefault for $part {
            #[inline]
            fn shared() -> &'static Self {
                static DEFAULT: std::sync::LazyLock<$part> = std::sync::LazyLock::new(<$part>::default);
                &DEFAULT
            }
        }
    };
}
pub(in crate::queue) use shared_default;

/// Reads as the default value until it is borrowed mutably, which allocates it.
#[derive(Debug, Default)]
pub(in crate::queue) struct Lazy<T>(Option<Box<T>>);

impl<T> Lazy<T> {
    /// The value if it is allocated, for a change that would do nothing to the default value.
    pub(in crate::queue) fn allocated(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// The value if it is allocated, for reads on the hot path, where this is cheaper than reading the shared
    /// default.
    #[inline]
    pub(in crate::queue) fn if_allocated(&self) -> Option<&T> {
        self.0.as_deref()
    }

    /// Frees the value if `is_default` says that nothing is lost.
    pub(in crate::queue) fn free_if(&mut self, is_default: impl FnOnce(&T) -> bool) {
        self.0.take_if(|value| is_default(value));
    }
}

impl<T> From<T> for Lazy<T> {
    fn from(value: T) -> Self {
        Self(Some(Box::new(value)))
    }
}

impl<T: SharedDefault> Deref for Lazy<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::shared())
    }
}

impl<T: SharedDefault> DerefMut for Lazy<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
