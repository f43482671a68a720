//! Translates a regular expression to the names and prefixes of access rules, and back. Pure.
//!
//! An expression that cannot be translated exactly is never approximated.

use phalanx_client::AccessNames;

pub(super) fn to_pattern<'a>(all_names: impl Iterator<Item = &'a AccessNames>) -> String {
    let escape = |name: &str| regex::escape(name).replace("\\-", "-");
    let alternatives = all_names.map(|names| match names {
        AccessNames::Exactly(name) => format!("^{}$", escape(name)),
        AccessNames::Beginning(prefix) if prefix.is_empty() => ".*".to_owned(),
        AccessNames::Beginning(prefix) => format!("^{}.*", escape(prefix)),
    });
    alternatives.collect::<Vec<_>>().join("|")
}

/// Reads alternatives, which may be in one group: `^a$|^b` or `^(a|b.*)$`.
pub(super) fn parse(pattern: &str) -> Option<Vec<AccessNames>> {
    if matches!(pattern, "" | "^$") {
        return Some(Vec::new());
    }
    let group = pattern.split_once('(').and_then(|(before, rest)| Some((before, rest.split_once(')')?)));
    let (before, (alternatives, after)) = group.unwrap_or(("", (pattern, "")));
    // The pieces must mean the same when they are joined.
    if before.ends_with('\\')
        || after.starts_with('*')
        || alternatives.contains("\\|")
        || alternatives.ends_with('\\')
    {
        return None;
    }
    let alternatives = alternatives.strip_prefix("?:").unwrap_or(alternatives).split('|');
    let all_names =
        alternatives.map(|alternative| parse_alternative(&format!("{before}{alternative}{after}")));
    // No name is empty.
    all_names.filter(|names| *names != Some(AccessNames::Exactly(String::new()))).collect()
}

fn parse_alternative(pattern: &str) -> Option<AccessNames> {
    let mut rest = if matches!(pattern, ".*" | ".*$") { "" } else { pattern.strip_prefix('^')? }.chars();
    let mut name = String::new();
    loop {
        match rest.as_str() {
            "" | ".*" | ".*$" => return Some(AccessNames::Beginning(name)),
            "$" => return Some(AccessNames::Exactly(name)),
            _ => {}
        }
        name.push(match rest.next()? {
            '\\' => rest.next().filter(char::is_ascii_punctuation)?,
            special if ".^$*+?()[]{}|".contains(special) => return None,
            literal => literal,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_prefixes_become_rules_and_other_expressions_do_not() {
        for (pattern, expected) in [
            ("^$", ""),
            ("^(|a)$", "^a$"),
            ("^.*$", ".*"),
            ("^ann-", "^ann-.*"),
            (r"^(amq\.gen.*|b)$", r"^amq\.gen.*|^b$"),
            ("^a$|^b.*", "^a$|^b.*"),
        ] {
            assert_eq!(to_pattern(parse(pattern).unwrap().iter()), expected);
        }
        for pattern in
            ["orders", ".*-dead$", r"^a\d", r"^a\.*", "^(a|b)?c", "^(a.)*", "^(?!a).*", r"^(a\|b)$"]
        {
            assert_eq!(parse(pattern), None, "{pattern}");
        }
    }
}
