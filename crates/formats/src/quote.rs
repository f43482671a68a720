//! Quotes strings for filters and XML, so that they cannot be interpreted as syntax.

/// A string literal of a filter: `it's` becomes `'it''s'`.
#[must_use]
pub fn filter_string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The name of a header in a filter, in double quotes.
#[must_use]
pub fn filter_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Appends the content of an element, or the value of an attribute that is in double quotes.
pub fn write_xml_text(text: &str, xml: &mut String) {
    for character in text.chars() {
        match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            // Parsers turn a bare carriage return into a line feed, which would change the digest of a body.
            '\r' => xml.push_str("&#xD;"),
            '\t' | '\n' | ' '..='\u{FFFD}' | '\u{10000}'.. => xml.push(character),
            // XML 1.0 cannot express the others, and one of them would make the whole document unreadable.
            _ => xml.push(char::REPLACEMENT_CHARACTER),
        }
    }
}
