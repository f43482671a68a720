//! A regular expression as the names and prefixes of access rules, and back. Pure.
//!
//! Invariant: the rules allow no name that the expression does not match.

use phalanx_client::AccessNames;

use super::expansion::{Alternatives, Expander, Token};
use crate::topology::NamePattern;

/// Text of an expression, bytes. Its record has it twice, beside two others.
const TEXT_BYTES_MAX: usize = 8 * 1024;
/// Names that get a rule each because a narrowed expression matches them.
const SINGLE_NAMES_MAX: usize = 64;
const ALL_NAMES: AccessNames = AccessNames::Beginning(String::new());

#[derive(Default)]
pub(super) struct Translation {
    pub(super) allowed: Vec<AccessNames>,
    pub(super) excluded: Vec<AccessNames>,
    /// The expression may match further names.
    pub(super) is_narrowed: bool,
}

impl Translation {
    /// If the expression must be narrowed, it keeps those of the `known` names that it matches.
    pub(super) fn of(text: &str, known: &[String]) -> Result<Self, String> {
        let unsupported = || "is malformed, too large, or has syntax that is not supported".to_owned();
        if text.is_empty() {
            return Ok(Self::default());
        }
        let mut rules = Self::read(text).ok_or_else(unsupported)?;
        if rules.is_narrowed || text.starts_with("^(?!") {
            // In `NamePattern` these two are the ends of a word.
            if text.contains(r"\<") || text.contains(r"\>") {
                return Err(unsupported());
            }
            let pattern = NamePattern::new(text).map_err(|_| unsupported())?;
            // The dialects also differ in which bytes beyond ASCII are letters.
            let is_clear = |name: &&String| name.is_ascii() || !text.contains(r"\w");
            let missing = known.iter().filter(|name| pattern.matches(name) && !covers(&rules.allowed, name));
            let missing: Vec<_> = missing.filter(is_clear).take(SINGLE_NAMES_MAX).cloned().collect();
            rules.allowed.extend(missing.into_iter().map(AccessNames::Exactly));
        }
        Ok(rules)
    }

    fn read(text: &str) -> Option<Self> {
        let mut expander = (text.len() <= TEXT_BYTES_MAX).then_some(Expander(text))?;
        let has_look_ahead = expander.skip("^(?!");
        let mut unwanted = Self::default();
        if has_look_ahead {
            unwanted = Self::of_alternatives(&expander.alternatives(1).filter(|_| expander.skip(")"))?, true);
        }
        let wanted = expander.alternatives(0).filter(|_| expander.0.is_empty())?;
        // To exclude less would be to allow more.
        if unwanted.is_narrowed || !unwanted.excluded.is_empty() {
            return Some(Self { is_narrowed: true, ..Self::default() });
        }
        let mut rules = Self::of_alternatives(&wanted, has_look_ahead);
        rules.excluded.extend(unwanted.allowed);
        Some(rules)
    }

    fn of_alternatives(alternatives: &Alternatives, is_anchored: bool) -> Self {
        let mut rules = Self::default();
        let mut open_prefixes = Vec::new();
        for tokens in alternatives {
            open_prefixes.extend(rules.add(tokens, is_anchored));
        }
        if rules.allowed.contains(&ALL_NAMES) {
            return Self { allowed: vec![ALL_NAMES], ..Self::default() };
        }
        // Shorter ones first, because they may cover the others.
        open_prefixes.sort();
        for prefix in open_prefixes {
            if !covers(&rules.allowed, &prefix) {
                rules.excluded.push(AccessNames::Exactly(prefix.clone()));
            }
            rules.allowed.push(AccessNames::Beginning(prefix));
        }
        rules
    }

    /// Adds an alternative. If it is a prefix behind which something must follow, that is returned instead.
    fn add(&mut self, tokens: &[Token], is_anchored: bool) -> Option<String> {
        use Token::{AnyOne, Anything, End, Literal, Start};
        let (tokens, is_anchored) = match tokens {
            [Start, Anything, rest @ ..] | [Anything, rest @ ..] => (rest, false),
            [Start, rest @ ..] => (rest, true),
            _ => (tokens, is_anchored),
        };
        let (tokens, is_prefix) = match tokens {
            [rest @ .., Anything, End] | [rest @ .., Anything] => (rest, true),
            [rest @ .., End] => (rest, false),
            _ => (tokens, true),
        };
        // No name is empty.
        if matches!(tokens, [] | [AnyOne]) && (is_prefix || !is_anchored) {
            self.allowed.push(ALL_NAMES);
            return None;
        }
        let before_any = tokens.strip_suffix(&[AnyOne]).filter(|_| is_prefix);
        let tokens = before_any.unwrap_or(tokens);
        self.is_narrowed |= !is_anchored || !tokens.iter().all(|token| matches!(token, Literal(_)));
        // Whoever writes a dot inside a name nearly always means a dot.
        let letters = tokens.iter().map(|token| match token {
            Literal(letter) => Some(*letter),
            AnyOne => Some('.'),
            _ => None,
        });
        let name = letters.collect::<Option<String>>().filter(|name| !name.is_empty())?;
        if before_any.is_some() {
            return Some(name);
        }
        self.allowed.push(if is_prefix { AccessNames::Beginning(name) } else { AccessNames::Exactly(name) });
        None
    }
}

pub(super) fn to_pattern<'a>(all_names: impl IntoIterator<Item = &'a AccessNames>) -> String {
    let escape = |name: &str| regex::escape(name).replace("\\-", "-");
    let alternatives = all_names.into_iter().map(|names| match names {
        AccessNames::Exactly(name) => format!("^{}$", escape(name)),
        AccessNames::Beginning(prefix) if prefix.is_empty() => ".*".to_owned(),
        AccessNames::Beginning(prefix) => format!("^{}.*", escape(prefix)),
    });
    alternatives.collect::<Vec<_>>().join("|")
}

fn covers(all_names: &[AccessNames], name: &str) -> bool {
    all_names.iter().any(|names| match names {
        AccessNames::Exactly(other) => name == other,
        AccessNames::Beginning(prefix) => name.starts_with(prefix),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ordinary_expressions_become_rules() {
        for (text, allowed, excluded, is_narrowed) in [
            ("^$", "", "", false),
            ("^.*$", ".*", "", false),
            (".+", ".*", "", false),
            ("^ann-", "^ann-.*", "", false),
            (r"^(amq\.gen.*|b)$", r"^amq\.gen.*|^b$", "", false),
            ("^(a|b)[_-]c$", "^a_c$|^a-c$|^b_c$|^b-c$", "", false),
            (r"^shop\..+", r"^shop\..*", r"^shop\.$", false),
            (r"^(?!amq\.).*", ".*", r"^amq\..*", false),
            ("shop.*", "^shop.*|^my-shop$", "", true),
            ("^shop.orders$", r"^shop\.orders$", "", true),
            ("^(?!.*secret)", "^my-shop$", "", true),
        ] {
            let rules = Translation::of(text, &["my-shop".to_owned()]).unwrap();
            assert_eq!([to_pattern(&rules.allowed), to_pattern(&rules.excluded)], [allowed, excluded]);
            assert_eq!(rules.is_narrowed, is_narrowed, "{text}");
        }
        for text in ["(", "a)", "^a*+a", "^(?!a)b|c", "[a[b]]", r"\<a", "^é?", "(?i)a", &"(a|b)".repeat(9)] {
            assert!(Translation::of(text, &[]).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn rules_allow_no_more_than_their_expression_and_no_less_unless_narrowed(
            start in r"(\^|\^\(\?!(a|b\$|a\.|\.\*b|ab\|b)\))?",
            rest in r"(([ab.]|\.|\\\.|\(a\|b\.\)|\[ab\])[*+?]?|\|\^?){1,4}\$?",
            names in prop::collection::vec("[ab.]{1,4}", 40),
        ) {
            let text = start + &rest;
            let Ok(pattern) = NamePattern::new(&text) else { return Ok(()) };
            let rules = Translation::of(&text, &names[..2]).unwrap();
            for name in &names {
                let is_allowed = covers(&rules.allowed, name) && !covers(&rules.excluded, name);
                let is_left_out = rules.is_narrowed && !is_allowed;
                prop_assert!(is_allowed == pattern.matches(name) || is_left_out, "{name}");
            }
        }
    }
}
