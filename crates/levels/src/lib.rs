//! Feature levels of Phalanx: a cluster may use a feature only once all its nodes support it. This keeps
//! replicas of different versions identical during a rolling upgrade.
//!
//! Nodes, gateways and clients all ask [`Feature`], so the level of a feature is written down once. So is
//! each [`Trait`] that an object can have.

/// The newest feature level that this version knows.
pub const LEVEL: u32 = 11;

/// The levels at which the releases found their clusters, oldest first.
pub const RELEASED_LEVELS: &[u32] = &[2, 8, 9, 10];

/// Defines [`Feature`] from rows of the form `Name = level,`.
macro_rules! features {
    ($($(#[$attribute:meta])* $name:ident = $level:literal,)*) => {
        /// Something that a cluster can do from one feature level on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Feature {
            $($(#[$attribute])* $name,)*
        }

        impl Feature {
            /// All features, in the order of their levels.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The first level that has this feature.
            #[inline]
            #[must_use]
            pub const fn level(self) -> u32 {
                match self {
                    $(Self::$name => $level,)*
                }
            }
        }
    };
}

pub mod added_settings;
mod table;
mod traits;

pub use table::Feature;
pub use traits::{Trait, Traits};

impl Feature {
    /// Whether a cluster at `level` has this feature.
    #[inline]
    #[must_use]
    pub const fn is_in(self, level: u32) -> bool {
        level >= self.level()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_ends_at_the_newest_level() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.level()));
        assert_eq!(Feature::ALL.last().map(|feature| feature.level()), Some(LEVEL));
        assert!(Feature::ALL.iter().all(|feature| !feature.is_in(1) && feature.is_in(LEVEL)));
    }
}
