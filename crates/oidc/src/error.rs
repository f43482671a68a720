//! What went wrong in a call to the issuer.

use std::error::Error;
use std::fmt;

/// Longest text of an error, characters. It can quote a response of the issuer.
const TEXT_CHARS_MAX: usize = 600;

/// The issuer cannot be reached, or its response cannot be used. The text is one line for people.
#[derive(Clone, Debug)]
pub struct IssuerError(String);

impl IssuerError {
    /// An error with this text.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        let text: String = text.into();
        let printable = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
        Self(printable.take(TEXT_CHARS_MAX).collect())
    }

    /// The texts of an error and of all its causes. The libraries name the actual reason only in the last.
    #[must_use]
    pub fn with_causes(error: &dyn Error) -> Self {
        let mut text = error.to_string();
        let mut next = error.source();
        while let Some(cause) = next {
            text = format!("{text}: {cause}");
            next = cause.source();
        }
        Self::new(text)
    }
}

impl fmt::Display for IssuerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for IssuerError {}
