//! Errors as clients know them: SDKs choose an exception by its shape, older programs compare the code.

/// An error that the service defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorType {
    /// `__type` in JSON.
    pub shape: &'static str,
    /// The code in XML, and in the header `x-amzn-query-error`.
    pub code: &'static str,
    /// HTTP status. From 500 on the service is to blame, and SDKs retry the call.
    pub status: u16,
}

/// An error, with a text for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", .error.code)]
pub struct ApiError {
    /// Which error.
    pub error: ErrorType,
    /// What was wrong, with its value.
    pub message: String,
}

impl ErrorType {
    const fn new(shape: &'static str, code: &'static str, status: u16) -> Self {
        Self { shape, code, status }
    }

    /// Whether the caller is to blame.
    #[must_use]
    pub fn is_sender_fault(self) -> bool {
        self.status < 500
    }

    /// Whether SDKs retry a call that failed with this error.
    #[must_use]
    pub fn is_retried(self) -> bool {
        !self.is_sender_fault() || self == REQUEST_THROTTLED
    }

    /// This error, with a text.
    #[must_use]
    pub fn with(self, message: impl Into<String>) -> ApiError {
        ApiError { error: self, message: message.into() }
    }
}

macro_rules! errors {
    ($($name:ident: $shape:literal, $code:literal, $status:literal;)*) => {$(
        #[doc = concat!("`", $code, "`.")]
        pub const $name: ErrorType = ErrorType::new($shape, $code, $status);
    )*};
}

// Of queues and messages.
errors! {
    QUEUE_DOES_NOT_EXIST: "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue", 400;
    QUEUE_NAME_EXISTS: "QueueNameExists", "QueueAlreadyExists", 400;
    RECEIPT_HANDLE_IS_INVALID: "ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid", 400;
    INVALID_PARAMETER_VALUE: "InvalidParameterValueException", "InvalidParameterValue", 400;
    MISSING_PARAMETER: "MissingRequiredParameterException", "MissingParameter", 400;
    INVALID_ATTRIBUTE_NAME: "InvalidAttributeName", "InvalidAttributeName", 400;
    INVALID_ATTRIBUTE_VALUE: "InvalidAttributeValue", "InvalidAttributeValue", 400;
    INVALID_MESSAGE_CONTENTS: "InvalidMessageContents", "InvalidMessageContents", 400;
    EMPTY_BATCH_REQUEST: "EmptyBatchRequest", "AWS.SimpleQueueService.EmptyBatchRequest", 400;
    TOO_MANY_ENTRIES_IN_BATCH_REQUEST:
        "TooManyEntriesInBatchRequest", "AWS.SimpleQueueService.TooManyEntriesInBatchRequest", 400;
    BATCH_ENTRY_IDS_NOT_DISTINCT:
        "BatchEntryIdsNotDistinct", "AWS.SimpleQueueService.BatchEntryIdsNotDistinct", 400;
    INVALID_BATCH_ENTRY_ID: "InvalidBatchEntryId", "AWS.SimpleQueueService.InvalidBatchEntryId", 400;
    BATCH_REQUEST_TOO_LONG: "BatchRequestTooLong", "AWS.SimpleQueueService.BatchRequestTooLong", 400;
    OVER_LIMIT: "OverLimit", "OverLimit", 403;
    RESOURCE_NOT_FOUND: "ResourceNotFoundException", "ResourceNotFoundException", 404;
}

// Of any service.
errors! {
    INVALID_ACTION: "InvalidAction", "InvalidAction", 400;
    UNKNOWN_OPERATION: "UnknownOperationException", "UnknownOperationException", 404;
    SERIALIZATION: "SerializationException", "MalformedInput", 400;
    REQUEST_THROTTLED: "RequestThrottled", "RequestThrottled", 403;
    ACCESS_DENIED: "AccessDeniedException", "AccessDenied", 403;
    INTERNAL_FAILURE: "InternalFailure", "InternalFailure", 500;
    SERVICE_UNAVAILABLE: "ServiceUnavailable", "ServiceUnavailable", 503;
}

// Of signatures.
errors! {
    INVALID_CLIENT_TOKEN_ID: "InvalidClientTokenId", "InvalidClientTokenId", 403;
    SIGNATURE_DOES_NOT_MATCH: "SignatureDoesNotMatch", "SignatureDoesNotMatch", 403;
    MISSING_AUTHENTICATION_TOKEN: "MissingAuthenticationToken", "MissingAuthenticationToken", 403;
    INCOMPLETE_SIGNATURE: "IncompleteSignature", "IncompleteSignature", 400;
    REQUEST_EXPIRED: "RequestExpired", "RequestExpired", 403;
}

// Of topics.
errors! {
    TOPIC_INVALID_PARAMETER: "InvalidParameterException", "InvalidParameter", 400;
    TOPIC_NOT_FOUND: "NotFoundException", "NotFound", 404;
    INVALID_STATE: "InvalidStateException", "InvalidState", 400;
    TAGGED_RESOURCE_NOT_FOUND: "ResourceNotFoundException", "ResourceNotFound", 404;
    TAG_LIMIT_EXCEEDED: "TagLimitExceededException", "TagLimitExceeded", 400;
    PARAMETER_VALUE_INVALID: "InvalidParameterValueException", "ParameterValueInvalid", 400;
    AUTHORIZATION_ERROR: "AuthorizationErrorException", "AuthorizationError", 403;
    SUBSCRIPTION_LIMIT_EXCEEDED: "SubscriptionLimitExceededException", "SubscriptionLimitExceeded", 403;
    INTERNAL_ERROR: "InternalErrorException", "InternalError", 500;
}
