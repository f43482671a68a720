//! Converts message bodies, which are strings in SQS and bytes in Phalanx.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{AttributeValue, Attributes};
use crate::wire::errors::{ApiError, INVALID_MESSAGE_CONTENTS};

/// Checks that a string has only characters that SQS accepts.
///
/// # Errors
/// If it has others.
pub fn check(text: &str) -> Result<(), ApiError> {
    if text.chars().all(is_allowed) {
        return Ok(());
    }
    Err(INVALID_MESSAGE_CONTENTS.with(
        "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to \
         #xFFFD | #x10000 to #x10FFFF",
    ))
}

/// The text that a client gets for a body. A body that another client has sent may be no text: then it comes
/// as Base64.
#[must_use]
pub fn to_text(body: &[u8]) -> String {
    as_text(body).map_or_else(|| STANDARD.encode(body), str::to_owned)
}

/// Returns the string that a client gets for a body, and adds an attribute that distinguishes Base64 from a
/// string that only looks like it.
pub(crate) fn show(body: &[u8], attributes: &mut Attributes) -> String {
    let text = to_text(body);
    if text.len() != body.len() {
        attributes.insert("phalanx-body-encoding".to_owned(), AttributeValue::of_text("base64"));
    }
    text
}

/// Makes a JSON text valid for SQS. JSON has escaped all other characters that SQS refuses.
pub(crate) fn escape_noncharacters(json: &str) -> String {
    json.replace('\u{FFFE}', r"\uFFFE").replace('\u{FFFF}', r"\uFFFF")
}

/// The bytes as a string, if they are one that SQS accepts.
#[must_use]
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_allowed))
}

/// Whether XML 1.0 can have the character.
fn is_allowed(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{FFFD}' | '\u{10000}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_kept_and_anything_else_comes_as_base64() {
        for text in ["three anvils", "\t\r\n", "ü€😀"] {
            assert_eq!((check(text), to_text(text.as_bytes())), (Ok(()), text.to_owned()));
        }
        for other in ["\u{1}", "a\u{FFFF}", "\u{0}"] {
            assert!(check(other).is_err());
            assert_eq!(to_text(other.as_bytes()), STANDARD.encode(other));
        }
        assert_eq!(to_text(&[0xFF]), "/w==");
    }
}
