//! Names and URLs of queues.

use crate::config::is_account;
use crate::wire::errors::ApiError;
use crate::wire::input::invalid_value;

/// Longest name, characters.
pub const NAME_CHARS_MAX: usize = 80;
/// End of the names of FIFO queues and topics.
pub const FIFO_SUFFIX: &str = ".fifo";

/// Whether a name is that of a FIFO queue or topic.
#[must_use]
pub fn is_fifo(name: &str) -> bool {
    name.ends_with(FIFO_SUFFIX)
}

/// Whether SQS allows the name. Queues of other clients may have names that it does not allow.
#[must_use]
pub fn is_valid(name: &str) -> bool {
    name.len() <= NAME_CHARS_MAX && has_valid_characters(name)
}

/// Whether the name of a queue or topic has only characters that are allowed.
#[must_use]
pub fn has_valid_characters(name: &str) -> bool {
    let stem = name.strip_suffix(FIFO_SUFFIX).unwrap_or(name);
    !stem.is_empty() && stem.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
}

/// Checks the name of a new queue.
///
/// # Errors
/// If it is not allowed.
pub fn check(name: &str) -> Result<(), ApiError> {
    if is_valid(name) {
        return Ok(());
    }
    let reason = "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length.";
    Err(invalid_value("QueueName", name, reason))
}

/// The account and the name in a queue's URL. Its host does not matter: programs keep URLs from before a
/// move. A name alone is accepted, too.
#[must_use]
pub fn read_url(url: &str) -> (Option<&str>, &str) {
    let path = url.split(['?', '#']).next().unwrap_or_default();
    let mut segments = path.rsplit('/').filter(|segment| !segment.is_empty());
    let name = segments.next().unwrap_or_default();
    (segments.next().filter(|segment| is_account(segment)), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_rules_of_sqs() {
        for good in ["orders", "a-b_C9", "orders.fifo", &"n".repeat(80)] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", ".fifo", "a.b", "a/b", "a b", "ä", &"n".repeat(81), "a.fifo.fifo"] {
            assert!(!is_valid(bad), "{bad}");
        }
    }

    #[test]
    fn a_url_names_its_queue_whatever_its_host() {
        let expected = (Some("123456789012"), "orders.fifo");
        assert_eq!(read_url("https://sqs.us-east-1.amazonaws.com/123456789012/orders.fifo"), expected);
        assert_eq!(read_url("/123456789012/orders.fifo/?Action=x"), expected);
        assert_eq!(read_url("http://localhost:9324/queue/orders"), (None, "orders"));
        assert_eq!(read_url("orders"), (None, "orders"));
        assert_eq!(read_url(""), (None, ""));
    }
}
