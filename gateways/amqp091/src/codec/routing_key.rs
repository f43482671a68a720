//! Represents a routing key, which may be any bytes, in a `String` field.
//!
//! A key that is not UTF-8 is held in Base64, after a marker that is longer than any short string. So no
//! UTF-8 key can be mistaken for an encoded one.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::field::{DecodeError, Reader, SHORT_STRING_BYTES_MAX, Writer};

const MARK: [u8; SHORT_STRING_BYTES_MAX + 1] = [0; _];

pub(crate) fn from_bytes(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| "\0".repeat(MARK.len()) + &STANDARD.encode(bytes), str::to_owned)
}

/// The bytes of a key that is not UTF-8.
pub(crate) fn binary(key: &str) -> Option<Vec<u8>> {
    STANDARD.decode(key.as_bytes().strip_prefix(&MARK)?).ok()
}

/// What other protocols see: U+FFFD stands for the bytes that are no text.
pub(crate) fn text(key: &str) -> Cow<'_, str> {
    binary(key).map_or(key.into(), |bytes| String::from_utf8_lossy(&bytes).into_owned().into())
}

/// What bindings see. The noncharacter U+FFFF stands for the bytes that are no text, so that only wildcards
/// match them: a binding may well have U+FFFD.
pub(crate) fn for_matching(key: &str) -> Cow<'_, str> {
    let Some(bytes) = binary(key) else { return key.into() };
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().first().map(|_| '\u{ffff}'));
    }
    text.into()
}

pub(super) fn read(reader: &mut Reader) -> Result<String, DecodeError> {
    Ok(from_bytes(&reader.short_bytes()?))
}

pub(super) fn write(key: &String, writer: &mut Writer<'_>) {
    match binary(key) {
        Some(bytes) => writer.short_bytes(&bytes),
        None => _ = writer.write(key),
    }
}
