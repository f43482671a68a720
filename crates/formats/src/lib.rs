//! The values that people write, their text forms, and the table of [`settings`]. The command line, the
//! console and the gateways share them, so what one of them accepts, all accept.
//!
//! A node reads its [`document`] and [`escape`]s its log with the same code. This crate makes no calls.

pub mod annotations;
pub mod backoff;
pub mod dead_letter_reasons;
pub mod document;
pub mod escape;
pub mod format;
pub mod overflow;
pub mod parse;
pub mod quote;
pub mod settings;
pub mod units;
