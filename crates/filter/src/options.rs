//! The options with which a filter can begin.

use std::fmt;

const DOUBLES: &str = "use doubles;";
const FLOATS: &str = "use floats;";
const DEAD_LETTERS: &str = "use dead_letters;";

/// How a filter is evaluated. `Display` writes the `use` statements that precede its expression.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Options {
    /// Constants with a point, and properties of the types `float` and `double`, are IEEE 754 doubles.
    pub doubles: bool,
    /// A `float` has its binary value, not the one that it prints as. An integer that is compared with it is
    /// rounded to a `float` first. This is the numeric promotion of Java.
    pub floats: bool,
    /// A message on which the filter [fails](crate::Outcome::has_failed) becomes a dead letter.
    pub dead_letters: bool,
}

impl Options {
    /// Splits a filter into its options and the rest of its source.
    #[must_use]
    pub fn split(mut text: &str) -> (Self, &str) {
        let mut options = Self::default();
        loop {
            if let Some(rest) = text.trim_ascii_start().strip_prefix(DOUBLES) {
                options.doubles = true;
                text = rest;
            } else if let Some(rest) = text.trim_ascii_start().strip_prefix(FLOATS) {
                options.floats = true;
                text = rest;
            } else if let Some(rest) = text.trim_ascii_start().strip_prefix(DEAD_LETTERS) {
                options.dead_letters = true;
                text = rest;
            } else {
                return (options, text);
            }
        }
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.doubles {
            write!(f, "{DOUBLES} ")?;
        }
        if self.floats {
            write!(f, "{FLOATS} ")?;
        }
        if self.dead_letters {
            write!(f, "{DEAD_LETTERS} ")?;
        }
        Ok(())
    }
}
