//! Stored bytes stay readable: every command and row is compared with files that older versions wrote.
//!
//! See `tests/golden/README.md`. Every field of a sample has a unique value other than the default, so that a
//! field with a changed number or type does not go unnoticed.

mod books;
mod catalog_commands;
mod checkpoint;
mod commands;
mod copies;
mod declarations;
mod ends;
mod forgetting;
mod forwarding;
mod group_modes;
mod holds;
mod lifetime;
mod limits;
mod live_moves;
mod logs;
mod machines;
mod options;
mod parts;
mod presence;
mod priorities;
mod promotion;
mod room;
mod rows;
mod seen;
mod shards;
mod standalone;

use std::fmt::Debug;
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;

/// When set, missing files are written; existing ones never.
const WRITE: &str = "PHALANX_GOLDEN_WRITE";
/// Bytes on each line of a file.
const LINE_BYTES: usize = 40;
const PAGE_INDEX: &str = "page-index";

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.hex"))
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

/// The text of a golden file. A missing file is written from `text` if the environment says so.
fn golden(name: &str, text: &str) -> String {
    let path = path(name);
    if !path.exists() {
        assert!(
            std::env::var_os(WRITE).is_some(),
            "{} is missing: set {WRITE}=1 to write it",
            path.display()
        );
        std::fs::write(&path, text).unwrap();
    }
    std::fs::read_to_string(&path).unwrap()
}

/// Checks that the sample encodes to the bytes of the file, and that these decode to the sample.
fn check<T: Message + Default + PartialEq + Debug>(name: &str, sample: &T) {
    let encoded = sample.encode_to_vec();
    let lines: Vec<String> = encoded.chunks(LINE_BYTES).map(to_hex).collect();
    let old = from_hex(&golden(name, &format!("{}\n", lines.join("\n"))));
    assert_eq!(T::decode(old.as_slice()).as_ref(), Ok(sample), "{name}: old bytes mean something else now");
    assert_eq!(to_hex(&encoded), to_hex(&old), "{name}: the same value has other bytes now");
}

/// Some bytes.
fn bytes(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

#[test]
fn a_page_index_keeps_its_bytes() {
    let (_, rows) = crate::page_indexes::small_log();
    let index = rows.indexes.only();
    let lines: Vec<String> = index.chunks(LINE_BYTES).map(to_hex).collect();
    assert_eq!(from_hex(&golden(PAGE_INDEX, &format!("{}\n", lines.join("\n")))), index.to_vec());
}

#[test]
fn golden_files_are_all_checked_by_some_test() {
    if std::env::var_os(WRITE).is_some() {
        return; // the others are just writing them
    }
    let directory = path("x").parent().unwrap().to_owned();
    let mut names: Vec<String> = std::fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .filter_map(|name| name.strip_suffix(".hex").map(str::to_owned))
        .collect();
    names.sort();
    let mut known: Vec<String> = commands::names().into_iter().chain(rows::names()).collect();
    known.extend(books::NAMES.map(str::to_owned));
    known.extend(checkpoint::NAMES.map(str::to_owned));
    known.extend(group_modes::NAMES.map(str::to_owned));
    known.extend(options::NAMES.map(str::to_owned));
    known.extend(logs::NAMES.map(str::to_owned));
    known.extend(copies::NAMES.map(str::to_owned));
    known.extend(ends::NAMES.map(str::to_owned));
    known.extend(forgetting::NAMES.map(str::to_owned));
    known.extend(lifetime::NAMES.map(str::to_owned));
    known.extend(seen::NAMES.map(str::to_owned));
    known.extend(presence::NAMES.map(str::to_owned));
    known.extend(declarations::NAMES.map(str::to_owned));
    known.extend(forwarding::NAMES.map(str::to_owned));
    known.extend(parts::NAMES.map(str::to_owned));
    known.extend(priorities::NAMES.map(str::to_owned));
    known.extend(standalone::NAMES.map(str::to_owned));
    known.extend(holds::NAMES.map(str::to_owned));
    known.extend(shards::NAMES.map(str::to_owned));
    known.extend(room::NAMES.map(str::to_owned));
    known.push(PAGE_INDEX.to_owned());
    known.extend(machines::NAMES.map(str::to_owned));
    known.extend(live_moves::NAMES.map(str::to_owned));
    known.extend(limits::NAMES.map(str::to_owned));
    known.extend(promotion::NAMES.map(str::to_owned));
    known.sort();
    assert_eq!(names, known);
}
