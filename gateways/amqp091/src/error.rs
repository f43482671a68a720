//! Errors as clients see them: a reply code, and a reply text that some clients search for keywords.

use thiserror::Error;

/// Why a channel or a connection is closed. 4xx and 320 are named as in RabbitMQ's texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum ReplyCode {
    /// The node stops, or an operator closed the connection.
    ConnectionForced = 320,
    /// The caller may not do this.
    AccessRefused = 403,
    /// No such queue or exchange.
    NotFound = 404,
    /// The queue belongs to another connection.
    ResourceLocked = 405,
    /// A declaration differs from what exists, or a delivery tag is unknown.
    PreconditionFailed = 406,
    /// A frame cannot be read.
    FrameError = 501,
    /// A method cannot be read.
    SyntaxError = 502,
    /// The method does not fit the state of the connection.
    CommandInvalid = 503,
    /// The channel is not open.
    ChannelError = 504,
    /// The frame was not expected here.
    UnexpectedFrame = 505,
    /// A limit of this connection or node is reached.
    ResourceError = 506,
    /// Unknown virtual host, or a name that is in use.
    NotAllowed = 530,
    /// The protocol has it, RabbitMQ and this gateway do not.
    NotImplemented = 540,
    /// An unexpected error; the log of the node has the reason.
    InternalError = 541,
}

impl ReplyCode {
    /// The name that begins the text of the error.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ConnectionForced => "CONNECTION_FORCED",
            Self::AccessRefused => "ACCESS_REFUSED",
            Self::NotFound => "NOT_FOUND",
            Self::ResourceLocked => "RESOURCE_LOCKED",
            Self::PreconditionFailed => "PRECONDITION_FAILED",
            Self::FrameError => "FRAME_ERROR",
            Self::SyntaxError => "SYNTAX_ERROR",
            Self::CommandInvalid => "COMMAND_INVALID",
            Self::ChannelError => "CHANNEL_ERROR",
            Self::UnexpectedFrame => "UNEXPECTED_FRAME",
            Self::ResourceError => "RESOURCE_ERROR",
            Self::NotAllowed => "NOT_ALLOWED",
            Self::NotImplemented => "NOT_IMPLEMENTED",
            Self::InternalError => "INTERNAL_ERROR",
        }
    }

    /// Whether the error ends the whole connection, not just the channel.
    #[must_use]
    pub fn closes_connection(self) -> bool {
        !matches!(
            self,
            Self::AccessRefused | Self::NotFound | Self::ResourceLocked | Self::PreconditionFailed
        )
    }
}

/// A method failed: the channel or the connection is closed with this.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{} - {text}", code.name())]
pub struct ReplyError {
    /// What went wrong, for programs.
    pub code: ReplyCode,
    /// What went wrong, for people, without the name of the code.
    pub text: String,
}

impl ReplyError {
    /// An error with this text, which says what was wrong with what.
    #[must_use]
    pub fn new(code: ReplyCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    /// Whether the error of a lookup means that the cluster is unavailable or overloaded.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.code, ReplyCode::InternalError | ReplyCode::ResourceError)
    }
}

pub(crate) fn precondition_failed(text: impl Into<String>) -> ReplyError {
    ReplyError::new(ReplyCode::PreconditionFailed, text)
}
