//! Protocols are named only in the recogniser, and feature levels only in their table, as
//! `docs/ARCHITECTURE.md` says.

use std::fs;
use std::path::{Path, PathBuf};

/// The beginnings of words that name a protocol, or a stored form that only one protocol has.
const PROTOCOL_WORDS: &str =
    "amqp artemis deadletterqueue fifo ibm jms kafka mq pubsub rabbit servicebus sns sqs";
const COMPARISONS: [&str; 6] = ["<", "<=", "==", "!=", ">=", ">"];
/// The words that show a level to be one of compression.
const COMPRESSION_WORDS: [&str; 4] = ["compression", "gzip", "lz4", "zstd"];
/// A released constant of the client's API. It takes its value from the table.
const RELEASED_CONSTANT: &str = "pub const LARGE_HEADERS_LEVEL: u32 = Feature::";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Collects the Rust files below `path`, without tests, benchmarks and what a build has left.
fn collect_sources(path: &Path, found: &mut Vec<PathBuf>) {
    let name = path.file_stem().unwrap().to_string_lossy();
    let is_test = name == "tests" || name.ends_with("_tests") || name == "benches";
    if is_test || name.starts_with('.') || name == "target" || name == "node_modules" || path.is_symlink() {
        return;
    }
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| collect_sources(&entry.unwrap().path(), found));
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        found.push(path.to_owned());
    }
}

/// The lines of code in `folders`, outside `exempt`, that `offends` reports.
fn offending_lines(folders: &[&str], exempt: &str, offends: fn(&str) -> bool) -> Vec<String> {
    let root = root();
    let mut paths = Vec::new();
    folders.iter().for_each(|folder| collect_sources(&root.join(folder), &mut paths));
    assert!(paths.iter().any(|path| path.starts_with(root.join(exempt))), "the search missed {exempt}");
    let mut found = Vec::new();
    for path in paths.iter().filter(|path| !path.starts_with(root.join(exempt))) {
        let text = fs::read_to_string(path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//") && offends(line));
        found.extend(lines.map(|line| format!("{}: {line}", path.strip_prefix(&root).unwrap().display())));
    }
    found
}

/// The words of identifiers and texts, in lower case.
fn words(code: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut is_in_word = false;
    for letter in code.chars() {
        if !letter.is_alphanumeric() || (is_in_word && letter.is_uppercase()) {
            spaced.push(' ');
        }
        spaced.extend(letter.to_lowercase().filter(|letter| letter.is_alphanumeric()));
        is_in_word = letter.is_lowercase();
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

fn names_protocol(line: &str) -> bool {
    let words = words(line);
    words.iter().any(|word| PROTOCOL_WORDS.split(' ').any(|start| word.starts_with(start)))
        || words.windows(2).any(|pair| pair == ["service", "bus"] || pair == ["pub", "sub"])
}

fn states_level(line: &str) -> bool {
    let is_level = |code: &str| {
        let words = words(code);
        words.iter().any(|word| word == "level")
            && !words.iter().any(|word| COMPRESSION_WORDS.contains(&word.as_str()))
    };
    // Level 0 is none and level 1 has no features, so neither stands for a row of the table.
    let is_literal = |code: &str| {
        let digits = code.trim_start_matches("Some(").split(|letter: char| !letter.is_ascii_digit()).next();
        digits.and_then(|digits| digits.parse::<u32>().ok()).is_some_and(|number| number > 1)
    };
    let tokens: Vec<&str> = line.split_whitespace().collect();
    let compares = tokens.windows(3).any(|three| {
        COMPARISONS.contains(&three[1])
            && (is_level(three[0]) && is_literal(three[2]) || is_literal(three[0]) && is_level(three[2]))
    });
    let defines = tokens.windows(5).any(|five| {
        let is_copy = five[4].contains("Feature::") || five[4].ends_with("LEVEL;");
        five[0] == "const" && is_level(five[1]) && five[2] == "u32" && (is_literal(five[4]) || is_copy)
    });
    compares || (defines && !line.starts_with(RELEASED_CONSTANT))
}

#[test]
fn only_the_recogniser_names_a_protocol() {
    for line in ["NameForm::SnsTopic", "KAFKA_PREFIX", "\"/amqp.\"", "is_of_service_bus", "of Pub/Sub"] {
        assert!(names_protocol(line), "{line}");
    }
    let folders = ["crates/state-machine", "crates/raft", "crates/storage", "crates/server", "crates/backup"];
    let found = offending_lines(&folders, "crates/state-machine/src/recogniser", names_protocol);
    assert!(found.is_empty(), "read a trait or an origin instead: {found:#?}");
}

#[test]
fn only_the_table_says_at_which_level_a_feature_begins() {
    for line in ["pub const HOLDS_LEVEL: u32 = 9;", "if self.level() >= 9 {", "known_level(state) < Some(10)"]
    {
        assert!(states_level(line), "{line}");
    }
    assert!(!states_level("const GZIP_LEVEL: u32 = 6;"));
    let folders = ["crates", "examples", "fuzz", "gateways", "jepsen-tests", "testing"];
    let found = offending_lines(&folders, "crates/levels", states_level);
    assert!(found.is_empty(), "ask `phalanx_levels::Feature` instead: {found:#?}");
}
