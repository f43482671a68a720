//! Errors with RabbitMQ's wording, which clients match on.

use std::fmt;

use phalanx_client::Error;
use phalanx_gateway::Features;
use phalanx_levels::Feature;

use crate::codec::SHORT_STRING_BYTES_MAX;
pub(super) use crate::error::precondition_failed;
use crate::error::{ReplyCode, ReplyError};

pub(super) type Result<T, E = ReplyError> = std::result::Result<T, E>;

/// A queue or an exchange, as errors name it.
#[derive(Clone, Copy)]
pub(super) struct ObjectName<'a> {
    pub(super) kind: &'static str,
    pub(super) name: &'a str,
    pub(super) host: &'a str,
}

impl fmt::Display for ObjectName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}' in vhost '{}'", self.kind, self.name, self.host)
    }
}

impl ObjectName<'_> {
    pub(super) fn not_found(self) -> ReplyError {
        ReplyError::new(ReplyCode::NotFound, format!("no {self}"))
    }

    pub(super) fn locked(self) -> ReplyError {
        let text = format!(
            "cannot obtain exclusive access to locked {self}. It could be originally declared on another \
             connection or the exclusive property value does not match that of the original declaration."
        );
        ReplyError::new(ReplyCode::ResourceLocked, text)
    }

    pub(super) fn inequivalent(self, property: &str, received: &str, current: &str) -> ReplyError {
        precondition_failed(format!(
            "inequivalent arg '{property}' for {self}: received {received} but current is {current}"
        ))
    }

    /// Checks that a property is declared as it was before.
    pub(super) fn check_same<T: PartialEq + fmt::Display>(
        self,
        property: &str,
        received: T,
        current: T,
    ) -> Result<()> {
        if received == current {
            return Ok(());
        }
        Err(self.inequivalent(property, &format!("'{received}'"), &format!("'{current}'")))
    }

    /// Checks a name that a client chose for a new object.
    pub(super) fn check_new(self) -> Result<()> {
        let Self { kind, name, .. } = self;
        if name.starts_with("amq.") {
            return Err(access_refused(format!("{kind} name '{name}' contains reserved prefix 'amq.*'")));
        }
        check_name(kind, name)
    }

    pub(super) fn require(self, features: &Features, feature: Feature) -> Result<()> {
        if features.has(feature) {
            return Ok(());
        }
        let level = feature.level();
        Err(precondition_failed(format!("{self} needs feature level {level}: run `phalanx cluster upgrade`")))
    }
}

impl From<Error> for ReplyError {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::Denied { .. } | Error::Exclusive { .. } => ReplyCode::AccessRefused,
            Error::QueueNotFound { .. } | Error::QueueGone { .. } => ReplyCode::NotFound,
            Error::Invalid { .. } | Error::AlreadyExists { .. } | Error::QueueFull { .. } => {
                ReplyCode::PreconditionFailed
            }
            Error::Other { reason, .. } if reason == "QUOTA_EXCEEDED" => ReplyCode::PreconditionFailed,
            _ if error.is_partitioned() => ReplyCode::PreconditionFailed,
            Error::Overloaded { .. } | Error::DedupFull { .. } | Error::TooManyConsumers { .. } => {
                ReplyCode::ResourceError
            }
            _ => ReplyCode::InternalError,
        };
        Self::new(code, error.to_string())
    }
}

pub(super) fn access_refused(text: impl Into<String>) -> ReplyError {
    ReplyError::new(ReplyCode::AccessRefused, text)
}

/// RabbitMQ declares, binds and deletes by this name. A name that was read from a file often has a line end.
pub(crate) fn without_line_ends(name: &str) -> String {
    name.replace(['\r', '\n'], "")
}

pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=SHORT_STRING_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

pub(super) fn check_name(kind: &str, name: &str) -> Result<()> {
    if is_valid_name(name) {
        return Ok(());
    }
    Err(precondition_failed(format!(
        "the {kind} name must have 1 to {SHORT_STRING_BYTES_MAX} bytes and no control characters: {name:?}"
    )))
}
