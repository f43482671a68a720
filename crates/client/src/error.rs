//! Errors: what happened, and what the caller may do about it.
//!
//! The most important rule: what may have happened is never reported as failed. [`Error::OutcomeUnknown`] is
//! a variant of its own.

use std::time::Duration;

/// What went wrong.
///
/// [`Error::is_retryable`] says whether the same call can succeed later; the text of an error says what to
/// do. The client has already retried, up to the deadline of the call, whatever can be retried without risk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No node could serve the call in time. Nothing was done: try again later, and check that the addresses
    /// are right and a majority of the nodes is up.
    #[error(
        "no node could serve the call in time: {message} (nothing was done; are the addresses right, and the nodes up?)"
    )]
    Unavailable {
        /// The last attempt and how it ended.
        message: String,
    },
    /// The node that was called does not lead the queue, or a leader is being elected. Nothing was done: try
    /// again. If the error persists, a majority of the queue's replicas is down.
    #[error("no leader served the call in time: {message} (nothing was done; try again)")]
    NotLeader {
        /// The server's message.
        message: String,
    },
    /// The operation may have taken effect, or may still do so. Check before you repeat it, or repeat it in a
    /// way that the server recognises: with [`Client::send_with_id`](crate::Client::send_with_id) and the
    /// same id, or with a deduplication id on each message.
    #[error("outcome is unknown: {message} (it may have happened; look before you do it again)")]
    OutcomeUnknown {
        /// Why there was no reply.
        message: String,
    },
    /// The server is overloaded. Nothing was done: try again after `retry_after`, with less at a time.
    #[error("server is overloaded: {message} (nothing was done; try again in {} ms, with less at a time)", .retry_after.as_millis())]
    Overloaded {
        /// The server's message.
        message: String,
        /// When to try again.
        retry_after: Duration,
    },
    /// The queue has reached its limit of messages or bytes. Nothing was appended: send again when consumers
    /// have made room, or raise the limit.
    #[error("{message} (nothing was sent; make room, or raise the limit)")]
    QueueFull {
        /// The server's message.
        message: String,
        /// When to try again.
        retry_after: Duration,
    },
    /// The queue cannot remember more deduplication or request ids. Nothing was appended: try again after
    /// `retry_after`, or send without the id.
    #[error("{message} (nothing was sent; there is room again when ids expire)")]
    DedupFull {
        /// The server's message.
        message: String,
        /// When to try again.
        retry_after: Duration,
    },
    /// The message shared a batch with one that was refused. Nothing of the batch was appended: send this
    /// message again.
    #[error("refused along with its batch: {message} (nothing was sent; send this one again)")]
    BatchRefused {
        /// Why the batch was refused.
        message: String,
    },
    /// A field, a message or a batch is malformed or over a limit. Nothing was done, and the same call will
    /// fail again: correct what `message` names.
    #[error("not valid: {message}")]
    Invalid {
        /// The rule that was broken.
        message: String,
    },
    /// The queue does not exist. Nothing was done: create it, or correct the name or the namespace.
    #[error("queue not found: {message} (are its name and namespace right?)")]
    QueueNotFound {
        /// The server's message.
        message: String,
    },
    /// The queue was deleted. A queue that was created later under the same name is another queue: if you
    /// mean that one, open a new producer or consumer.
    #[error("queue was deleted meanwhile: {message} (one of the same name is another: open it anew)")]
    QueueGone {
        /// The server's message.
        message: String,
    },
    /// The name is taken by a queue with other settings, or by one that is being deleted. Nothing was done:
    /// use the queue as it is, update it, or wait until it is deleted.
    #[error("name is taken: {message} (use the queue as it is, update it, or wait until it is deleted)")]
    AlreadyExists {
        /// The server's message.
        message: String,
    },
    /// Someone else changed the settings, the record or the key in the meantime. Nothing was done: read them
    /// again, then decide.
    #[error("changed meanwhile by someone else: {message} (nothing was done; read it again, then decide)")]
    VersionMismatch {
        /// The server's message.
        message: String,
    },
    /// A message that was sent as mandatory matches no subscription of its topic. Nothing of its batch was
    /// sent: create the subscription, or correct the routing key or the headers.
    #[error(
        "a mandatory message matches no subscription: {message} (nothing was sent; check the topic's subscriptions)"
    )]
    Unroutable {
        /// The server's message.
        message: String,
    },
    /// The server has handled this batch before, but no longer remembers the result. It was not appended
    /// again: do not send it again.
    #[error("sent before, with a result that is no longer remembered: {message} (do not send it again)")]
    Duplicate {
        /// The server's message.
        message: String,
    },
    /// The server lacks an earlier batch of this producer. Nothing was appended. The client resends the
    /// missing batches itself, so if you see this error, please report it.
    #[error(
        "the server lacks an earlier batch of this producer: {message} (nothing was sent; open a new producer)"
    )]
    SequenceGap {
        /// The server's message.
        message: String,
    },
    /// The server no longer knows this producer, so it cannot tell whether earlier, unconfirmed sends were
    /// appended. The client continues under a new producer id. For each unconfirmed send, decide whether a
    /// duplicate or a loss is worse.
    #[error(
        "the server has forgotten this producer: {message} (whether unconfirmed sends were appended cannot be known)"
    )]
    ProducerForgotten {
        /// The server's message.
        message: String,
    },
    /// The lease had already ended: the settle changed nothing, and the message is delivered again. Undo any
    /// work that must not be done twice, or protect it with the fencing token. If this happens often, use a
    /// longer lease or a smaller window.
    #[error("the lease of delivery {token} was over (nothing was changed; the message is delivered again)")]
    LeaseOver {
        /// The delivery's fencing token.
        token: u64,
    },
    /// A newer consumer with the same id took over, together with the messages in flight. If you did not
    /// intend that, two programs use the same id.
    #[error("another consumer with the same id took over: {message} (does another program use this id?)")]
    ConsumerReplaced {
        /// The server's message.
        message: String,
    },
    /// The queue has reached its limit of consumers. Close some, and try again.
    #[error("too many consumers: {message} (close some, and try again)")]
    TooManyConsumers {
        /// The server's message.
        message: String,
    },
    /// The queue is exclusive, and another consumer uses it. Wait until that consumer is gone, or use a queue
    /// of your own.
    #[error(
        "the queue is exclusive and in use: {message} (wait until its consumer is gone, or use another queue)"
    )]
    Exclusive {
        /// The server's message.
        message: String,
    },
    /// The access rules do not allow this. Nothing was done: ask the administrator of the cluster.
    #[error("not allowed: {message} (ask the administrator of the cluster)")]
    Denied {
        /// The server's message.
        message: String,
    },
    /// The application closed the producer or consumer. Nothing was done: open another one.
    #[error("the producer or consumer was closed: nothing was done (open another one)")]
    Closed,
    /// An error that this version of the client does not know. Look up `reason` in the server's list of
    /// errors to find out whether anything was done.
    #[error("{reason}: {message}")]
    Other {
        /// The server's machine-readable reason, or the name of the gRPC code.
        reason: String,
        /// The server's message.
        message: String,
        /// When to try again; `None` if that does not help.
        retry_after: Option<Duration>,
    },
}

impl Error {
    /// Whether the same call can succeed later.
    ///
    /// `false` for [`Error::OutcomeUnknown`]: repeating the call may do it twice, which only the caller can
    /// judge.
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

    /// A name for logs and metrics, such as `queue_full`: that of the variant. [`Error::Other`] gives the
    /// server's reason instead.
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

    /// Whether the outcome is unknown: the operation may have taken effect.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown { .. })
    }

    /// Whether the cluster is too old for the call: a node does not know it, or its feature level is too low.
    /// Nothing was done.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "UNSUPPORTED" || reason == "UNIMPLEMENTED")
    }

    /// Whether the call works only after the cluster's [upgrade](crate::Admin::upgrade), or on newer nodes.
    /// Nothing was done. Beside what [is unsupported](Self::is_unsupported), this covers settings and options
    /// that are refused as [`Error::Invalid`] below their feature level.
    #[must_use]
    pub fn needs_feature_level(&self) -> bool {
        // Released nodes give these refusals no reason of their own, so only their words tell them apart.
        self.is_unsupported()
            || matches!(self, Self::Invalid { message } if message.contains("feature level"))
    }

    /// Whether the call cannot serve a [partitioned](crate::ExtraQueueSettings::parts) queue.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "QUEUE_PARTITIONED")
    }

    /// Whether the queue, topic or subscription does not exist, or was deleted meanwhile.
    #[must_use]
    pub fn is_queue_missing(&self) -> bool {
        matches!(self, Self::QueueNotFound { .. } | Self::QueueGone { .. })
    }

    /// Whether a batch of [`TopicLog::append`](crate::TopicLog::append) was refused because its producer has
    /// appended with a higher epoch.
    #[must_use]
    pub fn is_producer_fenced(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "PRODUCER_FENCED")
    }

    /// Whether a batch was refused because of its
    /// [`if_no_subscriptions`](crate::AppendBatch::if_no_subscriptions).
    #[must_use]
    pub fn has_subscriptions(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "HAS_SUBSCRIPTIONS")
    }

    /// Whether [`hold_group`](crate::Client::hold_group) was refused because another consumer has the group.
    #[must_use]
    pub fn is_group_held(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "GROUP_HELD")
    }

    /// Whether the call needs a hold, and the consumer has none: it has expired, or was released.
    #[must_use]
    pub fn is_hold_lost(&self) -> bool {
        matches!(self, Self::Other { reason, .. } if reason == "HOLD_LOST")
    }

    /// How long the server asks to wait before the next attempt.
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

    /// The same error without a claim about whether it happened, and without the advice that rests on that
    /// claim.
    pub(crate) fn into_unknown(self) -> Self {
        match self {
            unknown @ Self::OutcomeUnknown { .. } => unknown,
            other => Self::OutcomeUnknown { message: other.cause() },
        }
    }

    /// What happened, without consequences and advice.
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
