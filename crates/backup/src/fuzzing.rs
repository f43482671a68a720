//! Checks the reader of backups with any input, for the property tests and the fuzz target. Not part of the
//! public API.

use bytes::Bytes;

use crate::frame::{Begin, Frame, Group, Row};
use crate::{Writer, reader};

/// Returns whether the bytes are a complete backup. Never panics.
pub fn backup(data: &[u8]) -> bool {
    reader::read(data).is_ok()
}

/// A small backup.
#[must_use]
pub fn sample() -> Vec<u8> {
    let mut writer = Writer::default();
    let row = |key: &'static str, value: &'static str| Row {
        key: Bytes::from_static(key.as_bytes()),
        value: Bytes::from_static(value.as_bytes()),
    };
    let group = |group| {
        let term = 3;
        let index = 41;
        let machine_time_ms = 1_700_000_000_001;
        let digest = 7;
        Frame::Group(Group { group, term, index, machine_time_ms, digest })
    };
    let cluster = Bytes::from_static(&[5; 16]);
    let begin = Begin { cluster, version: "0.1.0".to_owned(), begun_ms: 1_700_000_000_002, uid_max: 104 };
    let parts = [
        writer.frame(Frame::Begin(begin)),
        writer.frame(group(1)),
        writer.rows(vec![row("a", "one"), row("b", "two")]),
        writer.rows(vec![row("c", "")]),
        writer.group_end(true),
        writer.frame(group(0)),
        writer.rows(vec![row("d", "four")]),
        writer.group_end(false),
        writer.end(),
    ];
    parts.concat()
}
