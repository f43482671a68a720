//! Part 3 of the specification: messages, their outcomes, and the termini of links.

pub(crate) mod message;

pub(crate) mod delivery_state;
pub(crate) mod terminus;
