//! Collects the effects of an entry: deliveries and other hints for the leader's node.
//!
//! A replica without consumer streams has no use for them, and so can skip building them.

use crate::reply::Effect;

/// The effects of the current entry so far; `None` if they are discarded.
///
/// Invariant: state and replies do not depend on whether effects are kept.
pub(crate) struct Effects(Option<Vec<Effect>>);

impl Effects {
    pub(crate) fn kept() -> Self {
        Self(Some(Vec::new()))
    }

    pub(crate) fn dropped() -> Self {
        Self(None)
    }

    /// The list to add effects to; `None` if they are discarded, and so need not be built.
    pub(crate) fn list(&mut self) -> Option<&mut Vec<Effect>> {
        self.0.as_mut()
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        if let Some(list) = &mut self.0 {
            list.push(effect);
        }
    }

    pub(crate) fn into_list(self) -> Vec<Effect> {
        self.0.unwrap_or_default()
    }
}
