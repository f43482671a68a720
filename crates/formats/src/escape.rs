//! Escapes client-supplied text, so that it is safe to show in a terminal, a log or the console.
//!
//! Backslashes are not escaped, so escaping is idempotent.

use std::fmt::Write as _;

/// Whether a character can control a terminal, or hide or reorder text. Joiners are excluded, because emoji
/// and several scripts need them.
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Replaces hidden characters and invalid UTF-8 with escapes such as `\u{1b}` and `\xff`. With `keeps_lines`,
/// newlines and tabs are kept.
pub fn escape(bytes: &[u8], keeps_lines: bool) -> String {
    replace_hidden(bytes, keeps_lines, |text, c| text.extend(c.escape_default()))
}

/// Escapes only the control characters of a body. Scripts read bodies, and ordinary text has direction marks
/// and soft hyphens. A terminal needs [`escape_as_json`] afterwards.
pub fn escape_body(bytes: &[u8]) -> String {
    replace_hidden(
        bytes,
        true,
        |text, c| if c.is_control() { text.extend(c.escape_default()) } else { text.push(c) },
    )
}

/// Like [`escape`], but writes `\u001b`, so that JSON keeps its value.
pub fn escape_as_json(bytes: &[u8], keeps_lines: bool) -> String {
    replace_hidden(bytes, keeps_lines, |text, c| {
        let _ = write!(text, "\\u{:04x}", u32::from(c));
    })
}

/// Escapes a name or a field, including newlines, so that it cannot forge a line of output.
pub fn escape_line(text: &str) -> String {
    escape(text.as_bytes(), false)
}

fn replace_hidden(bytes: &[u8], keeps_lines: bool, write_escape: fn(&mut String, char)) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                ' '..='~' => text.push(c),
                '\n' | '\t' if keeps_lines => text.push(c),
                _ if is_hidden(c) => write_escape(&mut text, c),
                _ => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_once_and_words_of_all_scripts_stay() {
        let shown = escape_line("a\x1b[2J\r\n\x7f\u{9b}\u{202e}\u{2066}");
        assert_eq!(shown, r"a\u{1b}[2J\r\n\u{7f}\u{9b}\u{202e}\u{2066}");
        assert_eq!(escape_line(&shown), shown);
        assert_eq!(escape(b"one\n\t\x9btwo", true), "one\n\t\\x9btwo");
        assert_eq!(escape_body("\u{9b}\u{200f}".as_bytes()), "\\u{9b}\u{200f}");
        let words = "Größe 注文 👩\u{200d}👧";
        assert_eq!(escape_line(words), words);
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let hidden: String = ('\0'..=char::MAX).filter(|c| is_hidden(*c)).flat_map(|c| ['\\', c]).collect();
        let shown = escape_as_json(&serde_json::to_vec(&hidden).unwrap(), true);
        assert!(!shown.contains(is_hidden));
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), hidden);
    }
}
