//! Describes why a binding does not match a message, after the router has decided that. Pure.

use super::index::words;
use super::{Matching, headers};
use crate::codec::FieldTable;
use crate::topology::arguments::{self, Arguments};
use crate::topology::records::Binding;

pub(super) fn reason(matching: Option<Matching>, binding: &Binding, key: &str, table: &FieldTable) -> String {
    match matching {
        Some(Matching::Direct) => of_direct(&binding.routing_key, key),
        Some(Matching::Topic) => of_topic(&binding.routing_key, key),
        Some(Matching::Headers) => of_headers(&binding.arguments, table),
        Some(Matching::ConsistentHash) => "the hash chooses another binding".to_owned(),
        Some(Matching::FederationUpstream) => {
            "the message has made its hops, or has been downstream".to_owned()
        }
        // A fanout takes every message.
        Some(Matching::Fanout) | None => "this node does not know the type of the exchange".to_owned(),
    }
}

fn of_direct(wanted: &str, key: &str) -> String {
    let has_wildcards = words(wanted).any(|word| matches!(word, "*" | "#"));
    let hint = if has_wildcards { " (a direct exchange has no wildcards)" } else { near_miss(wanted, key) };
    format!("the key must be exactly '{wanted}'{hint}")
}

fn of_topic(pattern: &str, key: &str) -> String {
    let pattern: Vec<_> = words(pattern).collect();
    let key: Vec<_> = words(key).collect();
    let is_fixed = |wanted: &&&str| **wanted != "#";
    let fixed_count = pattern.iter().filter(is_fixed).count();
    let has_hash = fixed_count < pattern.len();
    // Before the first `#` and after the last, each word of the pattern stands for one word of the key.
    let head = pattern.iter().take_while(is_fixed).zip(key.iter().enumerate());
    let tail = pattern.iter().rev().take_while(is_fixed).zip(key.iter().enumerate().rev());
    let mut pairs = head.chain(tail.filter(|_| has_hash && key.len() >= fixed_count));
    if let Some((wanted, (at, word))) = pairs.find(|(wanted, (_, word))| **wanted != "*" && wanted != word) {
        let hint = match wanted.contains(['*', '#']) {
            true => " (a wildcard must be a whole word)",
            false => near_miss(wanted, word),
        };
        return format!("word {} is '{word}', not '{wanted}'{hint}", at + 1);
    }
    if has_hash && key.len() >= fixed_count {
        let parts: Vec<_> = pattern.split(|word| *word == "#").collect();
        let inner = parts[1..parts.len() - 1].iter().filter(|part| !part.is_empty());
        let inner: Vec<_> = inner.map(|part| format!("'{}'", part.join("."))).collect();
        return format!("the key lacks {} where the pattern has it", inner.join(" followed by "));
    }
    let count = if key.len() == 1 { "1 word".to_owned() } else { format!("{} words", key.len()) };
    let bound = if has_hash { "at least" } else { "exactly" };
    let hint = if pattern.contains(&"*") { " (* is one word, # any number)" } else { "" };
    format!("the key has {count}, and the pattern needs {bound} {fixed_count}{hint}")
}

fn of_headers(binding: &Arguments, table: &FieldTable) -> String {
    let failed = headers::conditions(binding).1.filter(|(name, wanted)| !headers::has(table, name, wanted));
    let reasons: Vec<_> = failed
        .map(|(name, wanted)| match table.get(name).map(arguments::to_json) {
            None => format!("header '{name}' is missing"),
            Some(value) if value.is_string() != wanted.is_string() => {
                format!("header '{name}' is {value}, not {wanted} (only one of them is text)")
            }
            Some(value) => format!("header '{name}' is {value}, not {wanted}"),
        })
        .collect();
    if reasons.is_empty() {
        return "x-match asks for any header, but the binding names none that counts".to_owned();
    }
    reasons.join("; ")
}

fn near_miss(wanted: &str, given: &str) -> &'static str {
    match wanted.trim().eq_ignore_ascii_case(given.trim()) {
        true => " (case and spaces count)",
        false => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_what_keeps_a_key_from_a_pattern() {
        for (pattern, key, expected) in [
            ("order.*", "orders.new", "word 1 is 'orders', not 'order'"),
            ("*.eu", "a.EU", "word 2 is 'EU', not 'eu' (case and spaces count)"),
            ("order*", "orders", "word 1 is 'orders', not 'order*' (a wildcard must be a whole word)"),
            ("#.eu", "a.b.us", "word 3 is 'us', not 'eu'"),
            ("a.b", "a.b.c", "the key has 3 words, and the pattern needs exactly 2"),
            ("a.#.b", "a", "the key has 1 word, and the pattern needs at least 2"),
            ("*", "", "the key has 0 words, and the pattern needs exactly 1 (* is one word, # any number)"),
            ("#.a.#.b.#", "b.a", "the key lacks 'a' followed by 'b' where the pattern has it"),
        ] {
            assert_eq!(of_topic(pattern, key), expected);
        }
    }
}
