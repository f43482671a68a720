//! A streaming reader of messages. A parsed tree can take hundreds of times the size of its message.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use super::definition::Violation;

const ENDS_EARLY: &str = "the message ends too early";

/// The rest of a binary message.
pub(super) struct BinaryInput<'a>(pub(super) &'a [u8]);

/// The rest of a text whose syntax `serde_json` has checked.
pub(super) struct JsonInput<'a>(&'a str);

#[derive(PartialEq)]
pub(super) enum Token<'a> {
    Null,
    Boolean,
    Number(&'a str),
    String(Cow<'a, str>),
    ArrayStart,
    ObjectStart,
    End,
}

impl<'a> BinaryInput<'a> {
    pub(super) fn varint(&mut self) -> Result<u64, Violation> {
        let reason = if self.0.is_empty() { ENDS_EARLY } else { "a number is malformed" };
        prost::encoding::decode_varint(&mut self.0).map_err(|_| reason.into())
    }

    pub(super) fn take(&mut self, length: u64) -> Result<&'a [u8], Violation> {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        Ok(self.0.split_off(..length).ok_or(ENDS_EARLY)?)
    }
}

impl<'a> JsonInput<'a> {
    pub(super) fn new(message: &'a [u8]) -> Result<Self, Violation> {
        let text = utf8(message)?;
        serde_json::from_str::<IgnoredAny>(text).map_err(not_json)?;
        Ok(Self(text))
    }

    pub(super) fn token(&mut self) -> Result<Token<'a>, Violation> {
        let rest = self.0.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let (token, length) = match rest.as_bytes().first().ok_or(ENDS_EARLY)? {
            b'[' => (Token::ArrayStart, 1),
            b'{' => (Token::ObjectStart, 1),
            b']' | b'}' => (Token::End, 1),
            b'n' => (Token::Null, "null".len()),
            b't' => (Token::Boolean, "true".len()),
            b'f' => (Token::Boolean, "false".len()),
            b'"' => leading_string(rest)?,
            _ => {
                let length = rest.find([',', ']', '}']).unwrap_or(rest.len());
                (Token::Number(rest[..length].trim_end()), length)
            }
        };
        self.0 = &rest[length..];
        Ok(token)
    }

    /// The first token of an array's next item; `None` at its end.
    pub(super) fn item(&mut self) -> Result<Option<Token<'a>>, Violation> {
        Ok(Some(self.token()?).filter(|token| *token != Token::End))
    }

    /// The key of an object's next member, and the first token of its value; `None` at its end.
    pub(super) fn member(&mut self) -> Result<Option<(Cow<'a, str>, Token<'a>)>, Violation> {
        let Token::String(key) = self.token()? else { return Ok(None) };
        Ok(Some((key, self.token()?)))
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, Violation> {
    str::from_utf8(bytes).map_err(|_| "text is not UTF-8".into())
}

pub(super) fn not_json(error: serde_json::Error) -> Violation {
    format!("it cannot be read as JSON: {error}").into()
}

/// Whether a string stands for a number that JSON cannot write.
pub(super) fn is_non_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

/// The string with which `text` begins, and its length there.
fn leading_string(text: &str) -> Result<(Token<'_>, usize), Violation> {
    if let Some((plain, _)) = text[1..].split_once('"').filter(|(plain, _)| !plain.contains('\\')) {
        return Ok((Token::String(plain.into()), plain.len() + 2));
    }
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let unescaped = strings.next().ok_or(ENDS_EARLY)?.map_err(not_json)?;
    Ok((Token::String(unescaped.into()), strings.byte_offset()))
}
