//! The errors of SNS. SDKs choose an exception by the code, and SNS has other codes than SQS.

use phalanx_client::Error;

use crate::wire::errors::{self, ApiError, TOPIC_INVALID_PARAMETER, TOPIC_NOT_FOUND};

pub(super) fn invalid(what: &str) -> ApiError {
    TOPIC_INVALID_PARAMETER.with(format!("Invalid parameter: {what}"))
}

pub(super) fn no_topic() -> ApiError {
    TOPIC_NOT_FOUND.with("Topic does not exist")
}

pub(super) fn no_subscription() -> ApiError {
    TOPIC_NOT_FOUND.with("Subscription does not exist")
}

/// An error of a call about a topic.
pub(super) fn topic_error(error: Error) -> ApiError {
    match error {
        _ if error.is_queue_missing() => no_topic(),
        Error::Invalid { message } => invalid(&message),
        other => other.into(),
    }
}

/// Every error of an action passes here, so that none of the code shared with SQS shows its codes.
pub(crate) fn translate(action: &str, ApiError { error, message }: ApiError) -> ApiError {
    // These actions declare another error for a missing topic, and programs catch its type.
    let is_about_tags = matches!(action, "TagResource" | "UntagResource" | "ListTagsForResource");
    let mut error = match error {
        errors::QUEUE_DOES_NOT_EXIST | TOPIC_NOT_FOUND if is_about_tags => errors::TAGGED_RESOURCE_NOT_FOUND,
        errors::INVALID_PARAMETER_VALUE | errors::MISSING_PARAMETER | errors::INVALID_MESSAGE_CONTENTS => {
            TOPIC_INVALID_PARAMETER
        }
        errors::QUEUE_DOES_NOT_EXIST => TOPIC_NOT_FOUND,
        errors::ACCESS_DENIED => errors::AUTHORIZATION_ERROR,
        errors::INTERNAL_FAILURE => errors::INTERNAL_ERROR,
        other => other,
    };
    let message = match error {
        errors::TOO_MANY_ENTRIES_IN_BATCH_REQUEST => {
            "The batch request contains more entries than permissible."
        }
        errors::BATCH_ENTRY_IDS_NOT_DISTINCT => "Two or more batch entries in the request have the same Id.",
        _ => &message,
    };
    error.code = error.code.trim_start_matches("AWS.SimpleQueueService.");
    error.with(message)
}
