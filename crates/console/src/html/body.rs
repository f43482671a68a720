//! Renders a message body as JSON, text or hex. Numbers are never parsed, so none is rounded.

use std::fmt::Write as _;

use maud::{Html, html};
use serde::de::IgnoredAny;

use super::text::escape;

/// Levels of JSON that are indented. Without a limit, 64 KiB of brackets would become a gigabyte of spaces.
const INDENT_LEVELS_MAX: usize = 16;
const HEX_BYTES_PER_LINE: usize = 8;

pub fn is_json(body: &[u8]) -> bool {
    str::from_utf8(body).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Whether `part` of a body is text. It may end in the middle of a character.
pub fn is_text(part: &[u8]) -> bool {
    !part.contains(&0) && str::from_utf8(part).err().is_none_or(|error| error.error_len().is_none())
}

/// Indents and colours a body that [`is_json`]. `found` is marked wherever it stands.
pub fn json(body: &[u8], found: &str) -> Html {
    let text = str::from_utf8(body).unwrap_or_default();
    let tokens = tokens(text);
    let mut depth = 0_usize;
    let mut line = |change: isize| {
        depth = depth.saturating_add_signed(change);
        format!("\n{}", "  ".repeat(depth.min(INDENT_LEVELS_MAX)))
    };
    html! {
        pre {
            @for (index, token) in tokens.iter().enumerate() {
                @let (previous, next) = (tokens.get(index.wrapping_sub(1)), tokens.get(index + 1));
                @match *token {
                    "{" | "[" => { (token) @if !matches!(next, Some(&"}" | &"]")) { (line(1)) } }
                    "}" | "]" => { @if !matches!(previous, Some(&"{" | &"[")) { (line(-1)) } (token) }
                    "," => { "," (line(0)) }
                    ":" => ": ",
                    _ if next == Some(&":") => span.key { (marked(token.as_bytes(), found)) },
                    _ if token.starts_with('"') => span.string { (marked(token.as_bytes(), found)) },
                    _ => span.number { (marked(token.as_bytes(), found)) },
                }
            }
        }
    }
}

pub fn text(part: &[u8], found: &str) -> Html {
    // HTML drops a line break at the beginning of `pre`.
    html! { pre { "\n" (marked(part, found)) } }
}

/// `offset` is where `part` begins in its body.
pub fn hex(part: &[u8], offset: usize) -> Html {
    let mut lines = String::new();
    for (index, bytes) in part.chunks(HEX_BYTES_PER_LINE).enumerate() {
        let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let is_shown = |byte: u8| byte.is_ascii_graphic() || byte == b' ';
        let chars: String =
            bytes.iter().map(|byte| if is_shown(*byte) { char::from(*byte) } else { '.' }).collect();
        let at = offset + index * HEX_BYTES_PER_LINE;
        let width = HEX_BYTES_PER_LINE * 3;
        let _ = writeln!(lines, "{at:06x}  {:width$} {chars}", digits.join(" "));
    }
    html! { pre { (lines) } }
}

fn marked(bytes: &[u8], found: &str) -> Html {
    let text = escape(bytes, true);
    let found = escape(found.as_bytes(), true);
    html! {
        @if found.is_empty() { (text) } @else {
            @for (index, piece) in text.split(&found).enumerate() {
                @if index > 0 { mark { (found) } } (piece)
            }
        }
    }
}

/// Splits valid JSON, and drops the white space between its tokens.
fn tokens(mut rest: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let is_punctuation = |c: char| "{}[],:".contains(c);
    loop {
        rest = rest.trim_start();
        let length = match rest.chars().next() {
            None => return tokens,
            Some(c) if is_punctuation(c) => 1,
            Some('"') => string_length(rest.as_bytes()),
            Some(_) => rest.find(|c: char| is_punctuation(c) || c.is_whitespace()).unwrap_or(rest.len()),
        };
        let token;
        (token, rest) = rest.split_at(length);
        tokens.push(token);
    }
}

/// The length of the string at the beginning of `json`, with its quotes.
fn string_length(json: &[u8]) -> usize {
    let mut at = 1;
    while json.get(at).is_some_and(|byte| *byte != b'"') {
        at += if json[at] == b'\\' { 2 } else { 1 };
    }
    json.len().min(at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_tags(markup: Html) -> String {
        let html = markup.into_string();
        html.split('<')
            .map(|piece| piece.split_once('>').unwrap_or_default().1)
            .collect::<String>()
            .replace("&quot;", "\"")
    }

    #[test]
    fn json_is_indented_and_keeps_its_numbers_order_and_escapes() {
        let body = br#" {"z":18446744073709551617,"a":[1.10,{}, "x\",\\"] } "#;
        assert!(is_json(body));
        let expected =
            "{\n  \"z\": 18446744073709551617,\n  \"a\": [\n    1.10,\n    {},\n    \"x\\\",\\\\\"\n  ]\n}";
        assert_eq!(without_tags(json(body, "")), expected);
    }

    #[test]
    fn deep_json_grows_only_with_its_size() {
        let body = ["[".repeat(30_000), "]".repeat(30_000)].concat();
        assert!(json(body.as_bytes(), "").into_string().len() < 40 * body.len());
    }

    #[test]
    fn a_part_that_ends_within_a_character_is_still_text() {
        assert!(is_text(&"a€".as_bytes()[..3]));
        assert!(!is_text(b"a\xffb") && !is_text(b"a\0b"));
    }
}
