//! Reads YAML with resource limits, because a few lines of aliases can expand to billions of values.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde_saphyr::{Budget, Error, MessageFormatter, Options, UserMessageFormatter};

/// Maximum number of keys and values, with aliases expanded: enough for 100,000 queues with a dozen settings
/// each.
const NODES_MAX: usize = 3_000_000;
/// Maximum total size of those keys and values, in bytes.
const TEXT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum nesting depth. The annotations of a subscription are at depth 6.
const DEPTH_MAX: usize = 16;

/// Formats common mistakes with advice on what to write instead.
struct WithAdvice;

impl MessageFormatter for WithAdvice {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        Cow::Borrowed(match error {
            Error::UnknownAnchor { .. } => "unknown anchor (a string that begins with * needs quotes)",
            Error::NullIntoString { .. } => {
                "missing value (an empty string, or one that begins with #, needs quotes)"
            }
            Error::Unexpected { expected: "sequence start", .. } => "expected a list (`- item`, or `[]`)",
            Error::Unexpected { expected: "mapping start", .. } => "expected `key: value`",
            Error::InvalidScalar { ty: "u32" | "u64", .. } => {
                "expected a whole number without quotes or commas"
            }
            _ => return UserMessageFormatter.format_message(error),
        })
    }
}

pub(super) fn read<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_saphyr::from_str_with_options(text, options(NODES_MAX, TEXT_BYTES_MAX))
        .map_err(|error| error.render_with_formatter(&WithAdvice))
}

fn options(nodes_max: usize, text_bytes_max: usize) -> Options {
    let mut budget = Budget::default();
    budget.max_nodes = nodes_max;
    // A list or a mapping has an event at each end.
    budget.max_events = 2 * nodes_max;
    budget.max_total_scalar_bytes = text_bytes_max;
    budget.max_depth = DEPTH_MAX;
    // All queues of a file may share one anchor.
    budget.max_aliases = nodes_max;
    budget.max_merge_keys = nodes_max;
    budget.enforce_alias_anchor_ratio = false;
    let mut options = Options::default();
    options.budget = Some(budget);
    options.alias_limits.max_total_replayed_events = nodes_max;
    // The value of `!env` or `!include` must not be taken literally.
    options.reject_unsupported_tags = true;
    options.with_snippet = false;
    options
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn what_aliases_stand_for_counts_against_the_limits() {
        let text = "a: &a [text, text, text]\nb: &b [*a, *a, *a]\nc: &c [*b, *b, *b]\nd: [*c, *c, *c]";
        let fits = |options| serde_saphyr::from_str_with_options::<Value>(text, options).is_ok();
        assert!(fits(options(1_000, 1_000)));
        assert!(!fits(options(100, 1_000)));
        assert!(!fits(options(1_000, 100)));
    }

    #[test]
    fn nesting_is_bounded() {
        let why = read::<Value>(&format!("{}x", "- ".repeat(10_000))).unwrap_err();
        assert!(why.contains("too complex"), "{why}");
    }
}
