//! Values that people write on the command line, in files and in the console, and their text forms. What one
//! of them accepts, all accept.
//!
//! This crate knows the types of `phalanx-client`, and makes no calls.

pub mod backoff;
pub mod dead_letter_reasons;
pub mod format;
pub mod overflow;
pub mod parse;
pub mod shared_settings;
pub mod units;
