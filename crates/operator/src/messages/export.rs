//! Exports messages as JSON lines, which are lossless, or as CSV for spreadsheets.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::{Message, unix_ms};
use serde_json::{Map, Value, json};

use crate::messages::MessageView;
use crate::messages::body::{DECOMPRESSED_BYTES_MAX, decompress};
use crate::messages::json::header_or_property;

/// The byte order mark tells Excel that the file is UTF-8.
const CSV_HEAD: &str = "\u{feff}sequence,partition,offset,time,message_id,group,routing_key,content_type,\
                        correlation_id,dead_letter_source,dead_letter_reason,dead_letter_cause,properties,\
                        headers,body_encoding,body\r\n";
/// The end of the year 9999, ms since 1970. RFC 3339 has no later times.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// The format of an export.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExportFormat {
    /// A JSON object on each line.
    JsonLines,
    /// RFC 4180.
    Csv,
}

/// One message of an export.
pub struct ExportRow<'a> {
    /// Sequence of the message in its queue or topic.
    pub sequence: u64,
    /// The partition of a record, and its offset there.
    pub record: Option<(&'a str, u64)>,
    /// When the message was sent.
    pub time: SystemTime,
    /// The message, with its whole body.
    pub message: &'a Message,
    /// The protocol-specific view of the message.
    pub view: MessageView,
}

impl ExportFormat {
    /// The bytes that precede the first message.
    #[must_use]
    pub fn head(self) -> &'static [u8] {
        if self == Self::Csv { CSV_HEAD.as_bytes() } else { b"" }
    }

    /// Adds a message, with the end of its line.
    pub fn write(self, output: &mut Vec<u8>, row: &ExportRow<'_>) {
        if self == Self::Csv {
            return write_csv(output, row);
        }
        let mut object = Map::new();
        object.insert("sequence".to_owned(), json!(row.sequence));
        if let Some((partition, offset)) = row.record {
            object.insert(
                "partition".to_owned(),
                partition.parse::<u64>().map_or_else(|_| json!(partition), Value::from),
            );
            object.insert("offset".to_owned(), json!(offset));
        }
        object.insert("enqueued_ms".to_owned(), json!(unix_ms(row.time)));
        add_view(&mut object, row.message, &row.view);
        crate::messages::json::message(&mut object, row.message);
        output.extend(Value::Object(object).to_string().bytes().chain(*b"\n"));
    }
}

/// Adds `properties`, `dead_letter`, and for a compressed text `body_text`.
pub fn add_view(object: &mut Map<String, Value>, message: &Message, view: &MessageView) {
    let letter = view.dead_letter.as_ref().map(|letter| {
        json!({
            "source": letter.source,
            "reason": letter.reason,
            "cause": letter.cause,
            "time_ms": letter.time_ms,
        })
    });
    object.insert("properties".to_owned(), properties(view).into());
    object.insert("dead_letter".to_owned(), letter.into());
    object.extend(decompressed_text(message, view).map(|(_, text)| ("body_text".to_owned(), text.into())));
}

fn properties(view: &MessageView) -> Map<String, Value> {
    named_values(view.properties.iter().map(|property| (&property.name, &property.value)))
}

/// Of several values with one name, the first counts.
fn named_values(values: impl Iterator<Item = (impl AsRef<str>, impl AsRef<[u8]>)>) -> Map<String, Value> {
    let mut object = Map::new();
    let mut seen = BTreeSet::new();
    for (name, value) in values {
        if seen.insert(name.as_ref().to_owned()) {
            header_or_property(&mut object, name.as_ref(), value.as_ref());
        }
    }
    object
}

/// The encoding and content of a compressed text body. `None` unless it is complete, since a part would be
/// mistaken for the whole.
fn decompressed_text(message: &Message, view: &MessageView) -> Option<(&'static str, String)> {
    let opened = decompress(&message.body, view, DECOMPRESSED_BYTES_MAX).filter(|opened| opened.is_whole)?;
    Some((opened.encoding, String::from_utf8(opened.bytes.into()).ok()?))
}

fn write_csv(output: &mut Vec<u8>, row: &ExportRow<'_>) {
    let ExportRow { message, view, .. } = row;
    let plain = || Some(("text", str::from_utf8(&message.body).ok()?.to_owned()));
    let (encoding, body) = decompressed_text(message, view)
        .or_else(plain)
        .filter(|(_, text)| !text.contains('\0'))
        .unwrap_or_else(|| ("base64", STANDARD.encode(&message.body)));
    let headers = named_values(view.headers(message));
    let letter = view.dead_letter.clone().unwrap_or_default();
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms(row.time).min(TIME_MS_MAX));
    let record =
        row.record.map_or_else(|| ",".to_owned(), |(partition, offset)| format!("{partition},{offset}"));
    output.extend(format!("{},{record},{}", row.sequence, humantime::format_rfc3339_millis(time)).bytes());
    let texts: [&str; 12] = [
        &String::from_utf8_lossy(view.find("messageid").unwrap_or_default()),
        &String::from_utf8_lossy(&message.group),
        &message.routing_key,
        &message.content_type,
        &message.correlation_id,
        &letter.source,
        &letter.reason,
        &letter.cause,
        &Value::Object(properties(view)).to_string(),
        &Value::Object(headers).to_string(),
        encoding,
        &body,
    ];
    texts.into_iter().for_each(|text| write_text_cell(output, text));
    output.extend(b"\r\n");
}

fn write_text_cell(output: &mut Vec<u8>, text: &str) {
    output.extend(if needs_apostrophe(text) { &b",\"'"[..] } else { b",\"" });
    let start = output.len();
    output.resize(start + 2 * text.len(), 0);
    let (_, _, written) = csv_core::quote(text.as_bytes(), &mut output[start..], b'"', b'"', true);
    output.truncate(start + written);
    output.push(b'"');
}

/// Whether a spreadsheet could interpret `text` as a formula, number, date or boolean. Text that begins with
/// an apostrophe gets a second one, so that programs can always remove the first.
fn needs_apostrophe(text: &str) -> bool {
    let visible = text.trim_matches(|c: char| c.is_whitespace() || c.is_control());
    let is_numeric = visible.contains(|c: char| c.is_ascii_digit())
        && visible.chars().all(|c| c.is_ascii_digit() || " .,:/-+%()$€£eETZAPM".contains(c));
    is_numeric
        || text.starts_with(['\'', '\t', '\r'])
        || visible.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        || ["true", "false"].iter().any(|word| visible.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(text: &str) -> String {
        let mut output = Vec::new();
        write_text_cell(&mut output, text);
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn a_name_that_ends_in_base64_keeps_its_text_and_hides_no_other_value() {
        let values: [(&str, &[u8]); 3] = [("a", b"\xff"), ("a_base64", b"x"), ("b_base64", b"y")];
        let expected = json!({
            "a_base64": "/w==",
            "a_base64_base64": "eA==",
            "b_base64": "y",
            "b_base64_base64": "eQ==",
        });
        assert_eq!(Value::Object(named_values(values.into_iter())), expected);
        assert_eq!(Value::Object(named_values(values.into_iter().rev())), expected);
    }

    #[test]
    fn what_a_spreadsheet_would_convert_stays_text() {
        for text in ["=1+1", " \n=A1", "+x", "-x", "@SUM(A1)", "\tx", "007", "1E5", "3/4", "TRUE", "'a"] {
            assert_eq!(cell(text), format!(",\"'{text}\""));
        }
        assert_eq!([cell("a,\"b\"\n"), cell("\""), cell("")], [",\"a,\"\"b\"\"\n\"", ",\"\"\"\"", ",\"\""]);
    }
}
