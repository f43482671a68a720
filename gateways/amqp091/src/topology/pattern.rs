//! Regular expressions for names, which match in linear time.

use regex::bytes::{Regex, RegexBuilder};

/// Text of a pattern, bytes.
const TEXT_BYTES_MAX: usize = 2_048;
/// Memory of a compiled pattern, bytes.
const COMPILED_BYTES_MAX: usize = 256 * 1024;

/// A regular expression. Of look-around it has only `^(?!...)`, as in the common policy `^(?!amq\.).*`.
pub(crate) struct NamePattern {
    excluded: Option<Regex>,
    included: Regex,
}

impl NamePattern {
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        Self::with_flags("", text)
    }

    pub(crate) fn ignoring_case(text: &str) -> Result<Self, String> {
        Self::with_flags("(?i)", text)
    }

    fn with_flags(flags: &str, text: &str) -> Result<Self, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("a regular expression has at most {TEXT_BYTES_MAX} bytes"));
        }
        let invalid = |error| format!("'{text}' is not a supported regular expression: {error}");
        let parts = text.strip_prefix("^(?!").and_then(|rest| split_outside_groups(rest, ')'));
        // The look-ahead would not apply to a second alternative.
        Ok(match parts.filter(|(_, rest)| split_outside_groups(rest, '|').is_none()) {
            Some((excluded, rest)) => Self {
                excluded: Some(compile(&format!("{flags}^(?:{excluded})")).map_err(invalid)?),
                included: compile(&format!("{flags}^{rest}")).map_err(invalid)?,
            },
            None => Self { excluded: None, included: compile(&format!("{flags}{text}")).map_err(invalid)? },
        })
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        let name = name.as_bytes();
        self.included.is_match(name) && !self.excluded.as_ref().is_some_and(|regex| regex.is_match(name))
    }
}

fn compile(text: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).unicode(false).size_limit(COMPILED_BYTES_MAX).build()
}

/// Splits at the first separator that has a whole expression before it.
fn split_outside_groups(text: &str, separator: char) -> Option<(&str, &str)> {
    let mut splits = text.match_indices(separator).map(|(at, _)| (&text[..at], &text[at + 1..]));
    splits.find(|(before, _)| compile(before).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_look_ahead_excludes_names_and_other_look_around_is_refused() {
        let pattern = NamePattern::new(r"^(?!amq\.|.*\.(dead|dlq)$)(a|é)\w*").unwrap();
        assert_eq!(
            ["amqp", "é", "amq.gen", "a.dlq", "ba"].map(|name| pattern.matches(name)),
            [true, true, false, false, false]
        );
        for text in ["^(?!a)b|c", ".*(?<!x)$", "("] {
            assert!(NamePattern::new(text).is_err(), "{text}");
        }
    }
}
