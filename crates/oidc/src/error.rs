//! What went wrong in a call to the issuer.

use std::error::Error;
use std::fmt;

/// The maximum length of an error message, in characters. A message can quote a response of the issuer.
const TEXT_CHARS_MAX: usize = 600;

/// The issuer cannot be reached, or its response cannot be used. The message is one human-readable line.
#[derive(Clone, Debug)]
pub struct IssuerError(String);

impl IssuerError {
    /// Creates an error with this message.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        let text: String = text.into();
        let printable = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
        Self(printable.take(TEXT_CHARS_MAX).collect())
    }

    /// Joins the messages of an error and all its causes. The libraries give the actual reason only in the
    /// last cause.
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
