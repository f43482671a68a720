//! Topic strings, such as `sports/tennis`. They need no creation: all those of a namespace are routing keys
//! of one topic, so that a wildcard can stand at any level. The keys are a stored format.

use phalanx_client::SubscriptionSettings;
use phalanx_gateway::quote::filter_string;

use crate::Error;

/// The topic that carries the topic strings of a namespace.
pub const TREE: &str = "amqp.topics";
/// What a filter calls the routing key.
pub const ROUTING_KEY: &str = "@routing_key";

/// The longest routing key or pattern, bytes.
const KEY_BYTES_MAX: usize = 255;
const DOT: &str = "%2E";
/// What has a meaning in a pattern. The escape character comes first.
const ESCAPES: [(&str, &str); 4] = [("%", "%25"), (".", DOT), ("*", "%2A"), ("#", "%23")];

/// What access rules call a topic string.
pub fn rule_name(topic: &str) -> String {
    format!("topic:{topic}")
}

/// Returns the routing key of a topic string. For a publisher, wildcards are ordinary characters.
pub fn routing_key(topic: &str) -> Result<String, Error> {
    join_levels(topic, escape)
}

/// The reverse of [`routing_key`].
pub fn topic_string(routing_key: &str) -> String {
    let levels = routing_key.replace('.', "/");
    ESCAPES.iter().rev().fold(levels, |text, (plain, escaped)| text.replace(escaped, plain))
}

pub fn has_wildcards(topic: &str) -> bool {
    topic.split('/').any(|level| matches!(level, "+" | "#")) || has_dotted_wildcards(topic)
}

/// The pattern and the filter that take the messages of a topic string from [`TREE`].
pub fn subscription(topic: &str) -> Result<SubscriptionSettings, Error> {
    let pattern = join_levels(topic, |level| match level {
        "+" => "*".to_owned(),
        "#" => "#".to_owned(),
        _ => escape(level),
    })?;
    if has_dotted_wildcards(topic) {
        let filter = dotted_filter(topic, ROUTING_KEY)?;
        return Ok(SubscriptionSettings { filter, ..SubscriptionSettings::default() });
    }
    Ok(SubscriptionSettings { pattern, ..SubscriptionSettings::default() })
}

/// Like [`subscription`], but the pattern leaves the last level to a test of `variable`, which is
/// [`ROUTING_KEY`] or a header with such a key. `None`: that level is a wildcard.
pub fn split_conditions(topic: &str, variable: &str) -> Result<Option<(String, String)>, Error> {
    if has_dotted_wildcards(topic) {
        return Ok(Some((String::new(), dotted_filter(topic, variable)?)));
    }
    let pattern = subscription(topic)?.pattern;
    if !has_wildcards(topic) {
        return Ok(Some((String::new(), format!("{variable} = {}", filter_string(&pattern)))));
    }
    let parts = pattern.rsplit_once('.').filter(|(_, last)| !matches!(*last, "*" | "#"));
    Ok(parts.map(|(stem, last)| {
        let is_alone = format!("{variable} = {}", filter_string(last));
        let ends = filter_string(&format!("%.{}", escape_for_like(last)));
        (format!("{stem}.*"), format!("{is_alone} or {variable} like {ends} escape '!'"))
    }))
}

fn escape_for_like(key: &str) -> String {
    key.replace('!', "!!").replace('%', "!%").replace('_', "!_")
}

fn escape(level: &str) -> String {
    ESCAPES.iter().fold(level.to_owned(), |text, (plain, escaped)| text.replace(plain, escaped))
}

fn join_levels(topic: &str, word_of: fn(&str) -> String) -> Result<String, Error> {
    let fits = |text: &str| (1..=KEY_BYTES_MAX).contains(&text.len());
    let key = fits(topic).then(|| topic.split('/').map(word_of).collect::<Vec<_>>().join("."));
    key.filter(|key| fits(key)).ok_or_else(|| {
        Error::argument(format!(
            "A topic string has 1 to {KEY_BYTES_MAX} bytes, where each of . * # % counts as three."
        ))
    })
}

/// Whether a topic has Artemis-style wildcards, such as `news.*.sport` or `news.#`.
fn has_dotted_wildcards(topic: &str) -> bool {
    !topic.contains('/') && topic.contains('.') && topic.split('.').any(|word| matches!(word, "*" | "#"))
}

/// Such words are all in one level, which a pattern cannot look into.
fn dotted_filter(topic: &str, variable: &str) -> Result<String, Error> {
    let literal = |text: &str| escape_for_like(&escape(text));
    let like = |words: &[String]| {
        format!("{variable} like {} escape '!'", filter_string(&words.join(&literal("."))))
    };
    let any = || "%".to_owned();
    let words: Vec<&str> = topic.split('.').collect();
    if !words.contains(&"#") {
        let wanted: Vec<_> =
            words.iter().map(|word| if *word == "*" { any() } else { literal(word) }).collect();
        return Ok(format!("{} and not {}", like(&wanted), like(&vec![any(); words.len() + 1])));
    }
    match topic.strip_suffix(".#") {
        Some(stem) if stem.split('.').all(|word| !matches!(word, "*" | "#")) => {
            Ok(format!("({} or {})", like(&[literal(stem)]), like(&[literal(stem), any()])))
        }
        _ => Err(Error::argument("Between dots, # must be the last word and the only wildcard.")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use phalanx_filter::{Attributes, Filter, Pattern};

    use super::*;

    fn matches(wanted: &str, published: &str) -> bool {
        let SubscriptionSettings { pattern, filter, .. } = subscription(wanted).unwrap();
        let key = routing_key(published).unwrap();
        assert_eq!(topic_string(&key), published);
        if filter.is_empty() {
            return Pattern::parse(&pattern).unwrap().matches(&key);
        }
        Filter::parse(&filter).unwrap().matches(&Attributes::new(&key, &BTreeMap::new()))
    }

    #[test]
    fn only_whole_levels_and_words_are_wildcards() {
        for (wanted, taken, left) in [
            ("a/b", "a/b", "a.b /a/b a/b/ A/b"),
            ("a/+", "a/b a/ a/b.c a/#", "a a/b/c"),
            ("a/#/z", "a/z a/b/c/z", "a/b"),
            ("+/a", "/a b/a", "a"),
            ("a/*", "a/*", "a/b a/%2A"),
            ("a+/b#", "a+/b#", "aa/bb"),
            ("n_.*.c", "n_.b.c", "n_.c n_.a.b.c nx.b.c"),
            ("a.b.#", "a.b a.b.c.d", "a.bc a%2Eb"),
        ] {
            assert!(taken.split(' ').all(|topic| matches(wanted, topic)), "{wanted}");
            assert!(!left.split(' ').any(|topic| matches(wanted, topic)), "{wanted}");
        }
    }

    #[test]
    fn what_no_pattern_can_say_is_refused() {
        for topic in ["", "a.#.b", "*.a.#", &".".repeat(86)] {
            subscription(topic).unwrap_err();
        }
    }
}
