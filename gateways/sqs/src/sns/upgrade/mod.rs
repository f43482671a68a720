//! What only the objects of older clusters need.

pub(crate) mod bindings;
