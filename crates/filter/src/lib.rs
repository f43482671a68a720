//! Subscription filters, which decide which messages of a topic a subscription receives.
//!
//! A [`Pattern`] is compared with the routing key, as in AMQP topic exchanges: words between dots, `*` for
//! one word, `#` for any number of words. A [`Filter`] is an expression. The *basic* language tests headers:
//!
//! ```text
//! expression = conjunction { "or" conjunction }
//! conjunction = negation { "and" negation }
//! negation   = "not" negation | "(" expression ")" | test
//! test       = "exists" "(" name ")"
//!            | name ( "=" | "!=" ) ( text | number )
//!            | name ( "<" | "<=" | ">" | ">=" ) number
//!            | name [ "not" ] "in" "(" text { "," text } ")"
//!            | name "prefix" text
//! name       = letter or "_" { letter | digit | "_" | "-" | "." }   or anything in double quotes
//! text       = anything in single quotes, '' for a quote
//! number     = [ "-" ] digits [ "." digits ]
//! ```
//!
//! A test on a header that is not there is false, also `!=` and `not in`; `not (region = 'eu')` is then true.
//! Numbers are compared as decimals, exactly; a header that is not a number fails the test. Keywords are
//! lower case.
//!
//! ```
//! use std::collections::BTreeMap;
//! use phalanx_filter::{Attributes, Filter, Pattern};
//!
//! let filter = Filter::parse("region in ('eu', 'us') and amount >= 99.50").unwrap();
//! let headers = BTreeMap::from([("region".into(), "eu".into()), ("amount".into(), "100".into())]);
//! assert!(filter.matches(&Attributes::new("", &headers)));
//!
//! assert!(Pattern::parse("orders.*.eu").unwrap().matches("orders.new.eu"));
//! let error = Filter::parse("region = eu").unwrap_err();
//! assert_eq!(error.to_string(), "column 10: expected a text in single quotes, a number");
//! ```
//!
//! The *extended* language has what the SQL of other brokers needs. Every basic filter means the same in it.
//!
//! ```text
//! filter   = { option } expression { ";" "copy" "if" expression { action } }
//! option   = "use doubles;" | "use floats;" | "use dead_letters;"
//! action   = "set" variable "=" ( operand | "uuid()" ) | "remove" variable
//! test     = ... | "true" | "false" | "exists" "(" variable ")"
//!          | operand ( "=" | "!=" | "<" | "<=" | ">" | ">=" ) operand
//!          | operand [ "not" ] "in" "(" operand { "," operand } ")"
//!          | ( operand | name ) [ "not" ] "like" operand [ "escape" text ]
//!          | operand "is" [ "not" ] "null"
//! variable = name | "$" name | "$$" name | "@" field
//! operand  = "$" name | "$$" name | "@" field | text | number | "true" | "false" | "null"
//!          | "timestamp(" number ")" | "timespan(" number ")" | "$(" operand ")"
//!          | operand ( "+" | "-" | "*" | "/" | "%" ) operand | "-" operand | "(" operand ")"
//! ```
//!
//! `$name` is a *property*: the header with that name in any case, with [its type](TYPES_HEADER). `@field` is
//! the routing key or one of the [`Fields`]. A word before the operator of a test is always a header's name,
//! so the constant is written `(true)` there. `$$name` is the property whose name has exactly that case.
//!
//! Arithmetic has 28 digits. A comparison is exact, and its right side may be a longer number.
//! [`Options`] select binary arithmetic instead.
//!
//! A test whose result SQL calls unknown is false, and so is its opposite (`!=`, `not in`, `not like`). So
//! SQL is translated by moving each `NOT` into the tests.
//!
//! Everything here is deterministic: equal on every replica that evaluates it.
#![deny(missing_docs)]

mod action;
mod attributes;
mod digits;
mod display;
mod double;
mod filter;
mod ids;
mod index;
mod like;
mod operand;
mod options;
mod parser;
mod pattern;
#[cfg(test)]
mod tests;
mod trie;
mod value;

pub use action::{ActionLimits, MessageCopy};
pub use attributes::{Attributes, Fields, TYPE_HEADER_PREFIX, TYPES_HEADER};
pub use filter::{Filter, Outcome};
pub use ids::{IdKind, MESSAGE_ID_HEADER, RequiredId};
pub use index::Index;
pub use options::Options;
pub use pattern::Pattern;

/// The maximum length of a filter, in bytes.
pub const FILTER_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of tests, arithmetic operators and actions in one filter.
pub const TESTS_MAX: usize = 8_192;
/// The maximum length of a filter in the basic language, in bytes.
pub const BASIC_BYTES_MAX: usize = 4_096;
/// The maximum number of tests in a filter in the basic language.
pub const BASIC_TESTS_MAX: usize = 64;
/// Longest pattern of `like`, characters.
pub const LIKE_CHARS_MAX: usize = 1_024;
/// Most actions of one `copy` clause.
pub const ACTIONS_MAX: usize = 128;
/// The maximum length of a header name that an action changes, in bytes. The name of its type header, which
/// is longer, must also fit into a message.
pub const NAME_BYTES_MAX: usize = 255 - TYPE_HEADER_PREFIX.len();
/// Longest result of a concatenation, bytes.
pub const CONCATENATION_BYTES_MAX: usize = 64 * 1024;
/// The maximum length of a string that an action assigns to a field, in bytes.
pub const FIELD_BYTES_MAX: usize = 1_024;
/// Deepest nesting of parentheses and `not`.
pub const NESTING_MAX: usize = 32;
/// Longest pattern, bytes.
pub const PATTERN_BYTES_MAX: usize = 255;
/// Most words of a pattern.
pub const WORDS_MAX: usize = 128;

/// The input is not a valid pattern or expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {column}: {expected}")]
pub struct ParseError {
    /// Position of the error, in characters from 1.
    pub column: usize,
    /// What was expected there, or which limit was exceeded.
    pub expected: String,
}
