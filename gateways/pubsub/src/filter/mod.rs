//! Translates a subscription's filter into the engine's language, so that the topic applies it.

mod parser;
#[cfg(test)]
mod tests;

use phalanx_client::headers::{self, dead_letter};
use phalanx_gateway::quote::filter_string;
use tonic::Status;

use self::parser::{Expression, Test};
use crate::names::queue_of;

/// A filter of the engine that no message matches.
pub(crate) const NOTHING: &str = "exists(detached) and not exists(detached)";

const FILTER_BYTES_MAX: usize = 256;
/// Begins the attributes that a dead letter gets when it is delivered. They are not stored.
const DEAD_LETTER_PREFIX: &str = "CloudPubSubDeadLetterSource";

/// `topic_project` is the project of the subscription's topic, which is where all its dead letters come from.
pub(crate) fn translate(filter: &str, topic_project: &str) -> Result<String, Status> {
    let translated = if filter.len() > FILTER_BYTES_MAX {
        Err(format!("it has {} bytes, and at most {FILTER_BYTES_MAX} are allowed", filter.len()))
    } else if filter.trim().is_empty() {
        Ok(String::new())
    } else {
        parser::parse(filter).and_then(|expression| write(&expression, topic_project))
    };
    translated.map_err(|mistake| Status::invalid_argument(format!("Invalid filter expression: {mistake}")))
}

fn write(expression: &Expression, topic_project: &str) -> Result<String, String> {
    let join = |terms: &[Expression], operator| {
        let terms: Result<Vec<_>, _> = terms.iter().map(|term| write(term, topic_project)).collect();
        Ok(format!("({})", terms?.join(operator)))
    };
    match expression {
        Expression::And(terms) => join(terms, " and "),
        Expression::Or(terms) => join(terms, " or "),
        Expression::Not(inner) => Ok(format!("not {}", write(inner, topic_project)?)),
        // The engine's language has no escape for it.
        Expression::Test { key, .. } if key.contains('"') => {
            Err("a key cannot have a double quote".to_owned())
        }
        Expression::Test { key, test } => {
            let of_attribute = header_test(&headers::stored_name(key), test);
            let Some(of_letter) = dead_letter_test(key, test, topic_project)? else {
                return Ok(of_attribute);
            };
            // A program that publishes a dead letter again makes these ordinary attributes.
            let is_letter = header_test(dead_letter::QUEUE, &Test::Exists);
            Ok(format!("({of_letter} or not {is_letter} and {of_attribute})"))
        }
    }
}

/// The test on the engine's headers, if `key` is an attribute of dead letters.
fn dead_letter_test(key: &str, test: &Test, topic_project: &str) -> Result<Option<String>, String> {
    let of_queue = |test| header_test(dead_letter::QUEUE, &test);
    let constant = |holds| if holds { of_queue(Test::Exists) } else { NOTHING.to_owned() };
    Ok(Some(match (key.strip_prefix(DEAD_LETTER_PREFIX).unwrap_or_default(), test) {
        ("DeliveryCount", _) => header_test(dead_letter::ATTEMPTS, test),
        ("Subscription" | "SubscriptionProject" | "TopicPublishTime", Test::Exists) => constant(true),
        ("Subscription", Test::Equals(id)) => of_queue(Test::Equals(queue_of(id))),
        ("Subscription", Test::HasPrefix(prefix)) => of_queue(Test::HasPrefix(queue_of(prefix))),
        ("SubscriptionProject", Test::Equals(project)) => constant(topic_project == project),
        ("SubscriptionProject", Test::HasPrefix(prefix)) => constant(topic_project.starts_with(prefix)),
        ("TopicPublishTime", _) => return Err(format!("the value of {key} cannot be tested")),
        _ => return Ok(None),
    }))
}

fn header_test(name: &str, test: &Test) -> String {
    match test {
        Test::Exists => format!("exists(\"{name}\")"),
        Test::Equals(value) => format!("\"{name}\" = {}", filter_string(value)),
        Test::HasPrefix(prefix) => format!("\"{name}\" prefix {}", filter_string(prefix)),
    }
}
