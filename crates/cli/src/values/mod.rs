//! Values that people write on the command line and in files, and their text forms.

pub mod backoff;
pub mod dead_letter_reasons;
pub mod overflow;
pub mod parse;
pub mod units;
