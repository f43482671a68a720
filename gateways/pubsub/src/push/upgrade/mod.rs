//! What only the push configs from below feature level 10 need, which depend on their authors' rights.

mod adoption;
mod preview;

pub(super) use adoption::adopt_earlier;
pub(crate) use preview::preview_upgrade;
