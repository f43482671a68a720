//! A regular expression of a permission, with the meaning that it has in RabbitMQ. Pure.
//!
//! RabbitMQ searches the bytes of a name with PCRE. Invariant: no name matches here that would not match
//! there. So syntax that the two engines read differently is rejected. A name counts without its scope.

use fancy_regex::{BytesMode, Regex, RegexBuilder};
use phalanx_client::scope;

/// Text of an expression, bytes.
const TEXT_BYTES_MAX: usize = 8 * 1024;
/// Memory of each compiled part, bytes.
const COMPILED_BYTES_MAX: usize = 1024 * 1024;
/// Steps back in one search. A name that needs more does not match.
const BACKTRACKS_MAX: usize = 100_000;
/// What may follow `(?`. In PCRE, a flag also reaches into later alternatives, so it is only taken in front.
const GROUP_KINDS: [&str; 7] = [":", "=", "!", "<", ">", "P<", "i:"];
/// Syntax with which RabbitMQ treats the non-ASCII bytes of a name as Latin-1 letters.
const LETTER_SYNTAX: [&str; 8] = [r"\w", r"\W", r"\s", r"\S", r"\b", r"\B", "[:", "(?i"];

pub(super) struct Expression {
    regex: Regex,
    is_only_for_ascii: bool,
}

impl Expression {
    pub(super) fn new(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("has more than {TEXT_BYTES_MAX} bytes"));
        }
        let text = if text.is_empty() { "^$" } else { text };
        let regex = RegexBuilder::new(&translate(text)?)
            .bytes_mode(BytesMode::Ascii)
            .unicode_mode(false)
            .backtrack_limit(BACKTRACKS_MAX)
            .delegate_size_limit(COMPILED_BYTES_MAX)
            .build()
            .map_err(|error| format!("is not a supported regular expression: {error}"))?;
        Ok(Self { regex, is_only_for_ascii: LETTER_SYNTAX.iter().any(|syntax| text.contains(syntax)) })
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        // Otherwise `^(?!secret$)` would open that queue in other scopes.
        let plain = scope::strip(name);
        let name = plain.as_deref().unwrap_or(name);
        // PCRE's `$` also matches before a final line break. No object has such a name.
        let is_clear = !name.contains('\n') && (name.is_ascii() || !self.is_only_for_ascii);
        is_clear && self.regex.is_match(name.as_bytes()).unwrap_or(false)
    }
}

/// Translates an expression to the dialect of `fancy_regex`.
fn translate(text: &str) -> Result<String, String> {
    let mut translated = String::new();
    let mut rest = text;
    let mut is_in_class = false;
    while let Some(first) = rest.chars().next() {
        let length = if translated.is_empty() && rest.starts_with("(?i)") {
            Some("(?i)".len())
        } else {
            token_length(rest, is_in_class)
        };
        let (token, later) =
            rest.split_at(length.ok_or_else(|| format!("has unsupported syntax at '{rest}'"))?);
        // In PCRE these are plain characters.
        translated.push_str(match token {
            r"\<" => "<",
            r"\>" => ">",
            "{" => r"\{",
            other => other,
        });
        is_in_class = first == '[' || (is_in_class && first != ']');
        rest = later;
    }
    Ok(translated)
}

/// The bytes of the first token; `None` if the dialects differ in it.
fn token_length(text: &str, is_in_class: bool) -> Option<usize> {
    let mut letters = text.chars();
    let first = letters.next()?;
    let rest = letters.as_str();
    match (first, is_in_class) {
        ('\\', _) => {
            let escaped = letters.next()?;
            let known = if is_in_class { "dDwWsS " } else { "dDwWsS bBAzZ123456789" };
            let may_be_octal =
                escaped.is_ascii_digit() && letters.next().is_some_and(|next| next.is_ascii_digit());
            (!may_be_octal && (escaped.is_ascii_punctuation() || known.contains(escaped))).then_some(2)
        }
        ('[', true) => {
            let (name, _) = rest.strip_prefix(':')?.split_once(":]")?;
            ["alnum", "alpha", "digit", "lower", "punct", "space", "upper", "word", "xdigit"]
                .contains(&name)
                .then_some(name.len() + "[::]".len())
        }
        // Operations on sets.
        ('&' | '-' | '~', true) if rest.starts_with(first) => None,
        ('[', false) if rest.starts_with(']') || rest.starts_with("^]") => None,
        ('(', false) if rest.starts_with('*') => None,
        ('(', false) => rest
            .strip_prefix('?')
            .is_none_or(|kind| GROUP_KINDS.iter().any(|known| kind.starts_with(known)))
            .then_some(1),
        ('{', false) if rest.starts_with(|next: char| next.is_ascii_digit() || ", ".contains(next)) => {
            let (counts, _) = rest.split_once('}')?;
            counts
                .split_terminator(',')
                .all(|count| count.parse::<u8>().is_ok())
                .then_some(counts.len() + "{}".len())
        }
        // PCRE would take the bytes of such a letter one by one.
        _ if !first.is_ascii() && (is_in_class || rest.starts_with(['*', '+', '?', '{'])) => None,
        _ => Some(first.len_utf8()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_holds_in_every_scope_of_a_name() {
        assert!(Expression::new("^q$").unwrap().matches("q+scope-eu"));
        assert!(!Expression::new("^(?!q$)").unwrap().matches("q+scope-eu"));
    }

    #[test]
    fn expressions_match_the_names_that_they_match_in_rabbitmq() {
        for (text, matching, other) in [
            ("shop.*", "my-shop", "sho"),
            ("shop", "a.shop.b", "Shop"),
            (".+", "é", ""),
            ("", "", "a"),
            (r"^shop\..+", "shop.a", "shop."),
            ("^shop.orders$", "shop-orders", "shopéorders"),
            ("^(amq.gen.*|shop.*)$", "amq.gen-1", "amq.default"),
            (r"^(a|b)\.(c|d)$", "b.c", "a.b"),
            (r"^(?!amq\.).*", "amqp", "amq.topic"),
            ("^((?!secret).)*$", "open", "a-secret-b"),
            (r"^(?=.*eu)\w+(?<!dead)$|^x$", "eu_1", "eu_dead"),
            (r"(?i)^q\d{1,2}[[:alpha:]\-]$", "Q12x", "q123x"),
            (r"^(.)\1\<{a}", "aa<{a}", "ab<{a}"),
            ("^(?!é)", "e", "é"),
            ("^é[^a]", "éé", "éa"),
            (r"^\W", "-", "é"),
        ] {
            let expression = Expression::new(text).unwrap();
            assert!(expression.matches(matching) && !expression.matches(other), "{text}");
        }
    }

    #[test]
    fn syntax_that_could_match_other_names_than_in_rabbitmq_is_refused() {
        for text in ["(", "*", "a\\", "[a[b]]", "[^a&&b]", r"\h", "^é?", "[^é]", "a{,2}", "a(?i)b|c"] {
            assert!(Expression::new(text).is_err(), "{text}");
        }
    }
}
