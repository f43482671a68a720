//! Errors of requests about objects.

use phalanx_client::Error;
use serde::{Deserialize, Serialize};

use crate::ObjectId;

/// Why a request failed. Each variant holds the complete message for the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ObjectError {
    /// There is no such object, or the caller may not know of it.
    #[error("{0}")]
    NotFound(String),
    /// Access rules deny the request.
    #[error("{0}")]
    Denied(String),
    /// The request is invalid, and a retry will fail too.
    #[error("{0}")]
    Invalid(String),
    /// The current state of the object does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// A temporary failure; retry. A change may have been made, in whole or in part.
    #[error("{0}")]
    Unavailable(String),
    /// No node runs the gateway, or the nodes are too old to relay requests to it.
    #[error("{0}")]
    NotServed(String),
}

impl ObjectError {
    /// There is no object with this id.
    #[must_use]
    pub fn not_found(id: &ObjectId) -> Self {
        Self::NotFound(format!("there is no {} {:?} in namespace {:?}", id.kind, id.name, id.namespace))
    }

    /// Objects of this kind have no such action.
    #[must_use]
    pub fn no_action(id: &ObjectId, action: &str) -> Self {
        Self::Invalid(format!("{} {:?} has no action {action:?}", id.kind, id.name))
    }
}

impl From<Error> for ObjectError {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        match error {
            Error::QueueNotFound { .. } | Error::QueueGone { .. } => Self::NotFound(text),
            Error::Denied { .. } => Self::Denied(text),
            Error::Invalid { .. } => Self::Invalid(text),
            Error::AlreadyExists { .. } | Error::VersionMismatch { .. } | Error::Exclusive { .. } => {
                Self::Conflict(text)
            }
            _ if error.has_subscriptions() || error.is_group_held() => Self::Conflict(text),
            _ => Self::Unavailable(text),
        }
    }
}
