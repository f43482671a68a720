//! Collects the effects of an entry, if anybody takes them.

use crate::reply::Effect;

/// The effects of one entry so far. Invariant: state and replies do not depend on whether they are kept.
pub(crate) struct Effects(Option<Vec<Effect>>);

impl Effects {
    pub(crate) fn kept() -> Self {
        Self(Some(Vec::new()))
    }

    pub(crate) fn dropped() -> Self {
        Self(None)
    }

    /// The list to add to; `None`: effects need not be made at all.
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
