//! The error type of the client. Each variant says what happened and what the caller can do about it.
//!
//! Invariant: an operation that may have taken effect is never reported as failed. It is reported as
//! [`Error::OutcomeUnknown`].

use std::time::Duration;

/// An error returned by the client.
///
/// By the time you get an error, the client has already retried whatever is safe to retry, up to the call's
/// deadline. [`Error::is_retryable`] tells you whether the same call can succeed later, and the error's
/// message suggests what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No node could serve the call before its deadline. The call had no effect. Retry later, and check that
    /// the addresses are correct and that a majority of the nodes is up.
    #[error(
        "no node could serve the call in time: {message} (nothing was done; check the addresses and that the nodes are up)"
    )]
    Unavailable {
        /// A description of how the last attempt failed.
        message: String,
    },
    /// The node that was called is not the queue's leader, or an election is in progress. The call had no
    /// effect and can be retried. If the error persists, a majority of the queue's replicas is down.
    #[error("no leader served the call in time: {message} (nothing was done; try again)")]
    NotLeader {
        /// The server's error message.
        message: String,
    },
    /// The operation may have taken effect, or may still do so.
    ///
    /// Check the state before you retry, or retry idempotently: with
    /// [`Client::send_with_id`](crate::Client::send_with_id) and the same request id, or with a deduplication
    /// id on each message.
    #[error("outcome is unknown: {message} (it may have happened; check before you retry)")]
    OutcomeUnknown {
        /// The reason why no response arrived.
        message: String,
    },
    /// The server is overloaded. The call had no effect. Retry after `retry_after`, and reduce the load.
    #[error("server is overloaded: {message} (nothing was done; try again in {} ms, and reduce the load)", .retry_after.as_millis())]
    Overloaded {
        /// The server's error message.
        message: String,
        /// How long to wait before retrying.
        retry_after: Duration,
    },
    /// The queue has reached its limit of messages or bytes. Nothing was appended. Retry when consumers have
    /// freed space, or raise the limit.
    #[error("{message} (nothing was sent; consume messages, or raise the limit)")]
    QueueFull {
        /// The server's error message.
        message: String,
        /// How long to wait before retrying.
        retry_after: Duration,
    },
    /// The queue cannot store any more deduplication ids or request ids. Nothing was appended. Retry after
    /// `retry_after`, or send without the id.
    #[error("{message} (nothing was sent; try again when older ids have expired)")]
    DedupFull {
        /// The server's error message.
        message: String,
        /// How long to wait before retrying.
        retry_after: Duration,
    },
    /// The message was in a batch with another message that the server rejected. No message of the batch was
    /// appended, so send this message again.
    #[error("rejected along with its batch: {message} (nothing was sent; send this message again)")]
    BatchRefused {
        /// The reason why the batch was rejected.
        message: String,
    },
    /// A field, message or batch is malformed or exceeds a limit. The call had no effect, and a retry would
    /// fail in the same way. Correct the problem that `message` describes.
    #[error("not valid: {message}")]
    Invalid {
        /// The rule that was violated.
        message: String,
    },
    /// The queue does not exist. The call had no effect. Create the queue, or correct its name or namespace.
    #[error("queue not found: {message} (check its name and namespace)")]
    QueueNotFound {
        /// The server's error message.
        message: String,
    },
    /// The queue was deleted. A queue that is recreated under the same name is a different queue: to use it,
    /// open a new producer or consumer.
    #[error("queue was deleted meanwhile: {message} (to use a recreated queue, open it again)")]
    QueueGone {
        /// The server's error message.
        message: String,
    },
    /// A queue of this name exists with different settings, or is still being deleted. The call had no
    /// effect. Use the existing queue, update it, or wait until it is deleted.
    #[error("name is taken: {message} (use the existing queue, update it, or wait until it is deleted)")]
    AlreadyExists {
        /// The server's error message.
        message: String,
    },
    /// The settings, record or key were modified concurrently. The call had no effect. Read the current value
    /// before you decide whether to retry.
    #[error(
        "changed meanwhile by someone else: {message} (nothing was done; read it again before you retry)"
    )]
    VersionMismatch {
        /// The server's error message.
        message: String,
    },
    /// A mandatory message matches no subscription of its topic. No message of its batch was sent. Create the
    /// subscription, or correct the routing key or headers.
    #[error(
        "a mandatory message matches no subscription: {message} (nothing was sent; check the topic's subscriptions)"
    )]
    Unroutable {
        /// The server's error message.
        message: String,
    },
    /// The server has already processed this batch, but has since discarded the result. The batch was not
    /// appended a second time. Do not send it again.
    #[error("already sent, but the server has discarded the result: {message} (do not send it again)")]
    Duplicate {
        /// The server's error message.
        message: String,
    },
    /// The server is missing an earlier batch of this producer. Nothing was appended. The client resends
    /// missing batches automatically, so please report this error as a bug if you see it.
    #[error(
        "the server is missing an earlier batch of this producer: {message} (nothing was sent; open a new producer)"
    )]
    SequenceGap {
        /// The server's error message.
        message: String,
    },
    /// The server has discarded this producer's state, so it cannot tell whether earlier, unconfirmed sends
    /// were appended. The client continues with a new producer id. For each unconfirmed send, decide whether
    /// you would rather risk a duplicate or a loss.
    #[error(
        "the server has forgotten this producer: {message} (unconfirmed sends may or may not have been appended)"
    )]
    ProducerForgotten {
        /// The server's error message.
        message: String,
    },
    /// The lease had already ended, so the settle had no effect and the message will be redelivered.
    ///
    /// Undo any work that must not be done twice, or protect it with the fencing token. If this happens
    /// often, use a longer lease or a smaller window.
    #[error(
        "the lease of delivery {token} had already ended (nothing was changed; the message will be redelivered)"
    )]
    LeaseOver {
        /// The delivery's fencing token.
        token: u64,
    },
    /// A newer consumer with the same id took over, together with the messages in flight. If that was not
    /// intended, two programs are using the same consumer id.
    #[error(
        "another consumer with the same id took over: {message} (check whether another program uses this id)"
    )]
    ConsumerReplaced {
        /// The server's error message.
        message: String,
    },
    /// The queue has reached its limit of consumers. Close some of them and retry.
    #[error("too many consumers: {message} (close some, and try again)")]
    TooManyConsumers {
        /// The server's error message.
        message: String,
    },
    /// Another consumer has exclusive use of the queue. Wait until that consumer is gone, or use a different
    /// queue.
    #[error(
        "the queue is exclusive and in use: {message} (wait until its consumer is gone, or use another queue)"
    )]
    Exclusive {
        /// The server's error message.
        message: String,
    },
    /// The caller is not authenticated, or lacks permission for the call. The call had no effect. Ask the
    /// cluster's administrator for access.
    #[error("not allowed: {message} (ask the administrator of the cluster)")]
    Denied {
        /// The server's error message.
        message: String,
    },
    /// The application has closed the producer or consumer. The call had no effect. Open a new one.
    #[error("the producer or consumer was closed: nothing was done (open a new one)")]
    Closed,
    /// An error that has no variant of its own, or that this version of the client does not know. Look up
    /// `reason` in the server's list of errors to find out whether the call had an effect.
    #[error("{reason}: {message}")]
    Other {
        /// The server's machine-readable reason, or the name of the gRPC code.
        reason: String,
        /// The server's error message.
        message: String,
        /// How long to wait before retrying, or `None` if a retry would not help.
        retry_after: Option<Duration>,
    },
}

impl Error {
    /// Returns `true` if a later retry of the same call can succeed.
    ///
    /// Returns `false` for [`Error::OutcomeUnknown`]: a retry may apply the operation twice, and only the
    /// caller can judge whether that is acceptable.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unavailable { .. }
            | Self::NotLeader { .. }
            | Self::Overloaded { .. }
            | Self::QueueFull { .. }
            | Self::DedupFull { .. }
            | Self::BatchRefused { .. }
            | Self::TooManyConsumers { .. }
            | Self::Exclusive { .. } => true,
            Self::Other { retry_after, .. } => retry_after.is_some(),
            Self::OutcomeUnknown { .. }
            | Self::Invalid { .. }
            | Self::QueueNotFound { .. }
            | Self::QueueGone { .. }
            | Self::AlreadyExists { .. }
            | Self::VersionMismatch { .. }
            | Self::Unroutable { .. }
            | Self::Duplicate { .. }
            | Self::SequenceGap { .. }
            | Self::ProducerForgotten { .. }
            | Self::LeaseOver { .. }
            | Self::ConsumerReplaced { .. }
            | Self::Denied { .. }
            | Self::Closed => false,
        }
    }

    /// Returns the variant's name in snake case, such as `queue_full`, for logs and metrics. For
    /// [`Error::Other`] it returns the server's reason.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Unavailable { .. } => "unavailable",
            Self::NotLeader { .. } => "not_leader",
            Self::OutcomeUnknown { .. } => "outcome_unknown",
            Self::Overloaded { .. } => "overloaded",
            Self::QueueFull { .. } => "queue_full",
            Self::DedupFull { .. } => "dedup_full",
            Self::BatchRefused { .. } => "batch_refused",
            Self::Invalid { .. } => "invalid",
            Self::QueueNotFound { .. } => "queue_not_found",
            Self::QueueGone { .. } => "queue_gone",
            Self::AlreadyExists { .. } => "already_exists",
            Self::VersionMismatch { .. } => "version_mismatch",
            Self::Unroutable { .. } => "unroutable",
            Self::Duplicate { .. } => "duplicate",
            Self::SequenceGap { .. } => "sequence_gap",
            Self::ProducerForgotten { .. } => "producer_forgotten",
            Self::LeaseOver { .. } => "lease_over",
            Self::ConsumerReplaced { .. } => "consumer_replaced",
            Self::TooManyConsumers { .. } => "too_many_consumers",
            Self::Exclusive { .. } => "exclusive",
            Self::Denied { .. } => "denied",
            Self::Closed => "closed",
            Self::Other { reason, .. } => reason,
        }
    }

    /// Returns `true` if the operation may have taken effect despite the error.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown { .. })
    }

    /// Returns `true` if the cluster is too old for the call: a node does not implement it, or the cluster's
    /// feature level is too low. The call had no effect.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "UNSUPPORTED" || reason == "UNIMPLEMENTED")
    }

    /// Returns `true` if the call needs newer nodes or a cluster [upgrade](crate::Admin::upgrade). The call
    /// had no effect.
    ///
    /// In addition to [`is_unsupported`](Self::is_unsupported), this covers settings and options that are
    /// rejected with [`Error::Invalid`] below their feature level.
    #[must_use]
    pub fn needs_feature_level(&self) -> bool {
        // Released nodes have no separate reason code for these errors, so only the message identifies them.
        self.is_unsupported()
            || matches!(self, Self::Invalid { message } if message.contains("feature level"))
    }

    /// Returns `true` if the call failed because it does not support
    /// [partitioned](crate::ExtraQueueSettings::parts) queues.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "QUEUE_PARTITIONED")
    }

    /// Returns `true` if the queue, topic or subscription does not exist or has been deleted.
    #[must_use]
    pub fn is_queue_missing(&self) -> bool {
        matches!(self, Self::QueueNotFound { .. } | Self::QueueGone { .. })
    }

    /// Returns `true` if [`TopicLog::append`](crate::TopicLog::append) rejected a batch because its producer
    /// is fenced, that is, has already appended with a higher epoch.
    #[must_use]
    pub fn is_producer_fenced(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "PRODUCER_FENCED")
    }

    /// Returns `true` if a batch with [`if_no_subscriptions`](crate::AppendBatch::if_no_subscriptions) was
    /// rejected because the topic has subscriptions.
    #[must_use]
    pub fn has_subscriptions(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "HAS_SUBSCRIPTIONS")
    }

    /// Returns `true` if [`hold_group`](crate::Client::hold_group) failed because another consumer has the
    /// group.
    #[must_use]
    pub fn is_group_held(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "GROUP_HELD")
    }

    /// Returns `true` if the call needs a hold on an ordering group, but the consumer's hold has expired or
    /// was released.
    #[must_use]
    pub fn is_hold_lost(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "HOLD_LOST")
    }

    /// Returns how long the server asks the client to wait before retrying, if it gave a delay.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Overloaded { retry_after, .. }
            | Self::QueueFull { retry_after, .. }
            | Self::DedupFull { retry_after, .. } => Some(*retry_after),
            Self::Other { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    /// Whether every later message of the same producer would fail with this error too.
    pub(crate) fn ends_producer(&self) -> bool {
        self.is_queue_missing() || matches!(self, Self::Closed | Self::Denied { .. })
    }

    /// Converts the error to [`Error::OutcomeUnknown`]. Keeps the cause, but drops the claim that the call
    /// had no effect and the advice that rests on that claim.
    pub(crate) fn into_unknown(self) -> Self {
        match self {
            unknown @ Self::OutcomeUnknown { .. } => unknown,
            other => Self::OutcomeUnknown { message: other.cause() },
        }
    }

    /// Describes the cause, without consequences or advice.
    fn cause(&self) -> String {
        let what = self.name().replace('_', " ");
        match self {
            Self::Unavailable { message }
            | Self::NotLeader { message }
            | Self::OutcomeUnknown { message }
            | Self::Overloaded { message, .. }
            | Self::QueueFull { message, .. }
            | Self::DedupFull { message, .. }
            | Self::BatchRefused { message }
            | Self::Invalid { message }
            | Self::QueueNotFound { message }
            | Self::QueueGone { message }
            | Self::AlreadyExists { message }
            | Self::VersionMismatch { message }
            | Self::Unroutable { message }
            | Self::Duplicate { message }
            | Self::SequenceGap { message }
            | Self::ProducerForgotten { message }
            | Self::ConsumerReplaced { message }
            | Self::TooManyConsumers { message }
            | Self::Exclusive { message }
            | Self::Denied { message }
            | Self::Other { message, .. } => format!("{what}: {message}"),
            Self::LeaseOver { token } => format!("{what}: delivery {token}"),
            Self::Closed => what,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Vec<Error> {
        let message = || String::from("because of this");
        let retry_after = Duration::from_millis(70);
        vec![
            Error::Unavailable { message: message() },
            Error::NotLeader { message: message() },
            Error::OutcomeUnknown { message: message() },
            Error::Overloaded { message: message(), retry_after },
            Error::QueueFull { message: message(), retry_after },
            Error::DedupFull { message: message(), retry_after },
            Error::BatchRefused { message: message() },
            Error::Invalid { message: message() },
            Error::QueueNotFound { message: message() },
            Error::QueueGone { message: message() },
            Error::AlreadyExists { message: message() },
            Error::VersionMismatch { message: message() },
            Error::Unroutable { message: message() },
            Error::Duplicate { message: message() },
            Error::SequenceGap { message: message() },
            Error::ProducerForgotten { message: message() },
            Error::LeaseOver { token: 7 },
            Error::ConsumerReplaced { message: message() },
            Error::TooManyConsumers { message: message() },
            Error::Exclusive { message: message() },
            Error::Denied { message: message() },
            Error::Closed,
            Error::Other { reason: message(), message: message(), retry_after: None },
        ]
    }

    #[test]
    fn an_unknown_outcome_claims_nothing_about_what_was_done_and_keeps_the_cause() {
        for error in all() {
            let text = error.clone().into_unknown().to_string();
            assert!(!text.contains("nothing was"), "{text}");
            let cause = match &error {
                Error::LeaseOver { .. } => "delivery 7",
                Error::Closed => "closed",
                _ => "because of this",
            };
            assert!(text.starts_with("outcome is unknown: ") && text.contains(cause), "{text} lacks {cause}");
        }
    }

    #[test]
    fn names_are_those_of_the_variants_and_differ() {
        let mut names: Vec<String> = all().iter().map(|error| error.name().to_owned()).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
