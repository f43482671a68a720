//! The check of a machine's invariants, for tests of this crate and of others.

use std::fmt;

use crate::machine::Machine;

/// Fails with `text` unless the condition holds. The text is formatted only on failure.
pub(crate) fn ensure(condition: bool, text: impl fmt::Display) -> Result<(), String> {
    if condition { Ok(()) } else { Err(text.to_string()) }
}

/// Checks every structural invariant of the machine, and recomputes its digest from scratch.
///
/// Takes time in proportion to the state.
///
/// # Errors
/// The error says which invariant is broken.
pub fn check(machine: &Machine) -> Result<(), String> {
    machine.check()
}

/// How many messages are in packed chunks, so that a test can tell that it has met some. No part of the
/// state: replicas differ in it.
#[must_use]
pub fn packed_count(machine: &Machine) -> u64 {
    machine.packed_count()
}
