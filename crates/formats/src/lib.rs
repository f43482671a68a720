//! Parsing and formatting of the values that users write, and the table of [`settings`]. The command line,
//! the console and the gateways share this crate, so they all accept the same input.
//!
//! A node uses the same code to read its configuration [`document`] and to [`escape`] its log. This crate
//! makes no network calls.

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
