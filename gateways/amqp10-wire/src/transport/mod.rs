//! Part 2 of the specification: frames and performatives. Their rules are in `connection`.

pub(crate) mod frame;

pub(crate) mod performatives;

pub(crate) mod attach;
pub(crate) mod error;
