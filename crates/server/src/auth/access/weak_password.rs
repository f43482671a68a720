//! Detects passwords that are easy to guess. They only get a warning, since released versions accepted them.

use std::collections::BTreeSet;

use phalanx_state_machine::recogniser::advice::SYSTEM_NAMES;

/// Minimum number of characters in addition to common words and runs.
const OWN_CHARACTERS_MIN: usize = 10;
/// Minimum number of distinct characters among the remaining ones.
const DISTINCT_CHARACTERS_MIN: usize = 5;
/// Common words in passwords. A word is listed before any word that it contains.
const COMMON_WORDS: [&str; 3] = [
    "password passw0rd p@ssw0rd administrator admin phalanx",
    SYSTEM_NAMES,
    "guest changeme secret welcome letmein iloveyou qwertyuiop qwerty asdfghjkl 1q2w3e4r 1qaz2wsx",
];

/// A warning if the password of `name`, such as `user:ann`, is easy to guess. It does not say why, because
/// it goes into logs.
#[must_use]
pub fn weak_password_warning(name: &str, password: &str) -> Option<String> {
    let user = name.strip_prefix("user:").unwrap_or(name).to_lowercase();
    let words = COMMON_WORDS.iter().flat_map(|words| words.split(' ')).chain([user.as_str()]);
    let rest = words.fold(password.to_lowercase(), |rest, word| rest.replace(word, ""));
    let codes: Vec<u32> = rest.chars().map(u32::from).collect();
    // A run such as `1234` or `aaaa` counts as two characters.
    let in_runs = codes.windows(3).filter(|run| run[0].abs_diff(run[1]) <= 1 && run[1].abs_diff(run[2]) <= 1);
    let is_weak = codes.len() - in_runs.count() < OWN_CHARACTERS_MIN
        || codes.iter().collect::<BTreeSet<_>>().len() < DISTINCT_CHARACTERS_MIN;
    is_weak.then(|| format!("the password of {name} is easy to guess: use 16 random characters or more"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_common_and_repetitive_passwords_are_weak() {
        for weak in ["", "password", "Password2027!", "123456789012", "Billing-2027", "xoxoxoxoxoxoxo"] {
            assert!(weak_password_warning("user:billing", weak).is_some(), "{weak}");
        }
        for good in ["plum ladder comet", "k8Zq1vR0mXw4TfLe"] {
            assert_eq!(weak_password_warning("user:billing", good), None);
        }
    }
}
