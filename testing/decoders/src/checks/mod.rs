//! The checks that need only a crate's public API. Each returns whether the bytes were accepted, and panics if
//! the decoder breaks a rule.

pub mod amqp10_wire;
pub mod backup;
pub mod state_machine;
