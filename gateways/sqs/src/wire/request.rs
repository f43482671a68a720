//! Which protocol a request speaks, and what it asks for.

use http::HeaderValue;
use http::request::Parts;

use super::errors::{ApiError, INVALID_ACTION, SERIALIZATION, UNKNOWN_OPERATION};
use super::input::shortened;
use super::xml::Dialect;
use super::{Input, json, query};

/// Names the action of a JSON request.
const TARGET: &str = "x-amz-target";
/// Begins the value of `Version` in requests to SNS.
const SNS_VERSION: &str = "2010-";

/// The form of a request, and so of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Json,
    Query(Dialect),
}

/// Protocol, action and parameters of a request.
pub(crate) fn read_request(head: &Parts, body: &[u8]) -> (Protocol, Result<(String, Input), ApiError>) {
    read_with_default(head, body, "")
}

/// Like [`read_request`], with the action of a Query request that names none. Empty: that is an error.
pub(crate) fn read_with_default(
    head: &Parts,
    body: &[u8],
    default_action: &str,
) -> (Protocol, Result<(String, Input), ApiError>) {
    // Amazon::SQS::Simple for Perl sends a form, with a target of its own.
    let is_of_form = |target: &&HeaderValue| target.as_bytes().starts_with(b"AmazonSQSv");
    if let Some(target) = head.headers.get(TARGET).filter(|target| !is_of_form(target)) {
        let target = target.to_str().unwrap_or_default();
        let read = || {
            let action = target.strip_prefix(json::TARGET_PREFIX);
            let action =
                action.ok_or_else(|| UNKNOWN_OPERATION.with(format!("Unknown target {target:?}.")))?;
            Ok((action.to_owned(), Input::new(json::decode(body)?)?))
        };
        return (Protocol::Json, read());
    }
    let in_url = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned();
    let parameters = in_url.chain(form_urlencoded::parse(body).into_owned());
    let mut input = match query::decode(parameters).and_then(Input::new) {
        Ok(input) => input,
        Err(error) => return (Protocol::Query(Dialect::Sqs), Err(error)),
    };
    let version = input.text("Version").ok().flatten().unwrap_or_default();
    // The URLs in notifications have no version.
    let is_sns = version.starts_with(SNS_VERSION) || input.has("TopicArn") || input.has("SubscriptionArn");
    let dialect = if is_sns { Dialect::Sns } else { Dialect::Sqs };
    let action = match input.text("Action") {
        Ok(Some(action)) if action.chars().all(|c| c.is_ascii_alphanumeric()) && !action.is_empty() => {
            Ok((action, input))
        }
        Ok(Some(action)) => Err(unknown_action(&action)),
        Ok(None) if !default_action.is_empty() => Ok((default_action.to_owned(), input)),
        Ok(None) => Err(UNKNOWN_OPERATION.with("The request names no action.")),
        Err(error) => Err(SERIALIZATION.with(error.message)),
    };
    (Protocol::Query(dialect), action)
}

pub(crate) fn unknown_action(action: &str) -> ApiError {
    INVALID_ACTION.with(format!("The action {} is not valid for this endpoint.", shortened(action)))
}
