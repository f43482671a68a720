//! What can be done with a delivery, and its form in a request.

use std::time::Duration;

use phalanx_proto::v1;

#[cfg(doc)]
use super::SettleOutcome;
#[cfg(doc)]
use crate::client::Client;
use crate::end_reason::EndReason;
use crate::error::Error;
use crate::message::{millis_or_default, to_millis};
use crate::metrics::SettleKind;

/// The way in which a delivery is settled or extended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Ack,
    Discard(EndReason),
    OrderedAck(v1::AckOrder),
    LateAck { sequence: u64, attempt: u32 },
    Nack { delay_ms: u64 },
    LateNack { sequence: u64, attempt: u32, delay_ms: u32 },
    Reject,
    Expire,
    Extend { lease_ms: u64 },
    Release,
    ReleaseAfter { delay_ms: u64 },
    ReleaseSeen { delay_ms: u64 },
    Defer,
    Park,
}

impl Action {
    pub(crate) fn kind(self) -> SettleKind {
        match self {
            Self::Ack | Self::Discard(_) | Self::OrderedAck(_) | Self::LateAck { .. } => SettleKind::Ack,
            Self::Nack { .. }
            | Self::LateNack { .. }
            | Self::Release
            | Self::ReleaseAfter { .. }
            | Self::ReleaseSeen { .. }
            | Self::Defer
            | Self::Park => SettleKind::Nack,
            Self::Reject | Self::Expire => SettleKind::Reject,
            Self::Extend { .. } => SettleKind::Extend,
        }
    }

    pub(crate) fn is_late(self) -> bool {
        matches!(self, Self::LateAck { .. } | Self::LateNack { .. })
    }

    /// A nack. With a delay of zero, the queue's back-off applies.
    pub(crate) fn nack(delay: Duration) -> Self {
        Self::Nack { delay_ms: to_millis(delay) }
    }

    /// The server's result if this action was applied. Any other result means that an earlier settle has won.
    pub(crate) fn expected_result(self) -> v1::SettleResult {
        match self {
            Self::Ack | Self::Discard(_) | Self::OrderedAck(_) | Self::LateAck { .. } => {
                v1::SettleResult::Acked
            }
            Self::Nack { .. }
            | Self::LateNack { .. }
            | Self::Release
            | Self::ReleaseAfter { .. }
            | Self::ReleaseSeen { .. }
            | Self::Defer
            | Self::Park => v1::SettleResult::Nacked,
            Self::Reject | Self::Expire => v1::SettleResult::Rejected,
            Self::Extend { .. } => v1::SettleResult::Extended,
        }
    }

    /// The error for an action that was not applied, because the lease had ended or was already settled.
    ///
    /// For a retried settle the outcome is then unknown: the first attempt may have ended the lease, and the
    /// server forgets settles when it forgets the consumer. An extension has no lasting effect, so its
    /// outcome is always known.
    pub(crate) fn lease_over(self, token: u64, was_retried: bool) -> Error {
        if !was_retried || matches!(self, Self::Extend { .. }) {
            return Error::LeaseOver { token };
        }
        let message =
            format!("the lease of delivery {token} has ended; an earlier attempt may have settled it");
        Error::OutcomeUnknown { message }
    }

    pub(crate) fn into_wire(self, tokens: Vec<v1::TokenRange>) -> v1::SettleItem {
        let (action, delay_ms, lease_ms) = match self {
            Self::Ack | Self::Discard(_) | Self::OrderedAck(_) | Self::LateAck { .. } => {
                (v1::SettleAction::Ack, 0, 0)
            }
            Self::Nack { delay_ms } => (v1::SettleAction::Nack, delay_ms, 0),
            Self::LateNack { delay_ms, .. } => (v1::SettleAction::Nack, delay_ms.into(), 0),
            Self::Reject | Self::Expire => (v1::SettleAction::Reject, 0, 0),
            Self::Extend { lease_ms } => (v1::SettleAction::Extend, 0, lease_ms),
            Self::Release => (v1::SettleAction::Release, 0, 0),
            Self::ReleaseAfter { delay_ms } | Self::ReleaseSeen { delay_ms } => {
                (v1::SettleAction::Release, delay_ms, 0)
            }
            Self::Defer | Self::Park => (v1::SettleAction::Defer, 0, 0),
        };
        let late = match self {
            Self::LateAck { sequence, attempt } | Self::LateNack { sequence, attempt, .. } => {
                Some(v1::LateAck { sequence, attempt })
            }
            _ => None,
        };
        v1::SettleItem {
            action: action.into(),
            tokens,
            delay_ms,
            lease_ms,
            ack_order: if let Self::OrderedAck(order) = self { order.into() } else { 0 },
            end_reason: if let Self::Discard(reason) = self { reason.to_wire() } else { 0 },
            failed: self == Self::Park,
            seen: matches!(self, Self::ReleaseSeen { .. }),
            expired: self == Self::Expire,
            late,
            ..v1::SettleItem::default()
        }
    }
}

/// A delivery's token and the action to apply to it, for [`Client::settle_as`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettleItem {
    pub(super) token: u64,
    pub(crate) action: Action,
}

impl SettleItem {
    /// Acknowledges the message, which removes it from the queue.
    #[must_use]
    pub const fn ack(token: u64) -> Self {
        Self { token, action: Action::Ack }
    }

    /// Acknowledges a message that was not processed. The [`Books`](crate::Books) count it under `reason`.
    /// Below feature level 10 it is a plain ack.
    #[must_use]
    pub const fn discard(token: u64, reason: EndReason) -> Self {
        Self { token, action: Action::Discard(reason) }
    }

    /// Acknowledges the message once all earlier messages of its ordering group have left the queue.
    ///
    /// If one of those is returned, this message is redelivered too, although the outcome was
    /// [`SettleOutcome::Acked`]. Below feature level 10 it is a plain ack.
    #[must_use]
    pub const fn ack_after_earlier(token: u64) -> Self {
        Self { token, action: Action::OrderedAck(v1::AckOrder::Wait) }
    }

    /// Acknowledges the message only if no earlier message of its ordering group is unsettled.
    ///
    /// Otherwise the lease continues, and the outcome is [`SettleOutcome::Extended`]. Below feature level 10
    /// it is a plain ack.
    #[must_use]
    pub const fn ack_if_first(token: u64) -> Self {
        Self { token, action: Action::OrderedAck(v1::AckOrder::Refuse) }
    }

    /// Acknowledges the message like [`Self::ack`], even if its lease has ended or was given up.
    ///
    /// It has no effect if the message is in flight again or has had a later attempt. `sequence` and
    /// `attempt` are those of the delivery.
    ///
    /// The outcome is [`SettleOutcome::Acked`] if the message has left the queue, whatever removed it.
    #[must_use]
    pub const fn late_ack(token: u64, sequence: u64, attempt: u32) -> Self {
        Self { token, action: Action::LateAck { sequence, attempt } }
    }

    /// Returns the message to its position in the queue, to be redelivered after `delay` (at most 12 h). With
    /// `None`, the queue's back-off applies, if it has one.
    #[must_use]
    pub fn nack(token: u64, delay: Option<Duration>) -> Self {
        Self { token, action: Action::Nack { delay_ms: millis_or_default(delay) } }
    }

    /// Returns the message like [`nack`](Self::nack), and delays it by `delay` from now even if its lease has
    /// ended or was given up.
    ///
    /// It has no effect if the message is in flight again, is parked, or has had a later attempt. Requires
    /// feature level 9.
    #[must_use]
    pub fn late_nack(token: u64, sequence: u64, attempt: u32, delay: Duration) -> Self {
        let delay_ms = to_millis(delay).try_into().unwrap_or(u32::MAX);
        Self { token, action: Action::LateNack { sequence, attempt, delay_ms } }
    }

    /// Rejects the message permanently: it goes to the dead-letter target, or is dropped if the queue has
    /// none.
    #[must_use]
    pub const fn reject(token: u64) -> Self {
        Self { token, action: Action::Reject }
    }

    /// Ends a message that had expired before the application asked for one. A queue delivers such messages
    /// after a move or a change of leader. It is dead-lettered or dropped as expired.
    ///
    /// If the message may have been kept for another consumer, the lease continues, and the outcome is
    /// [`SettleOutcome::Extended`]. Below feature level 11 it is a plain [`reject`](Self::reject).
    #[must_use]
    pub const fn expire(token: u64) -> Self {
        Self { token, action: Action::Expire }
    }

    /// Extends the lease to `lease` from now (at most 12 h), or to its original length if `lease` is `None`.
    #[must_use]
    pub fn extend(token: u64, lease: Option<Duration>) -> Self {
        Self { token, action: Action::Extend { lease_ms: millis_or_default(lease) } }
    }

    /// Returns the message to the queue immediately, without counting the delivery as an attempt.
    #[must_use]
    pub const fn release(token: u64) -> Self {
        Self { token, action: Action::Release }
    }

    /// Returns the message like [`release`](Self::release), but delays its redelivery by `delay`.
    ///
    /// Later messages of its group overtake it, unless the queue's settings require order. With
    /// [`GroupMode::Ordered`](crate::GroupMode::Ordered) it is a plain release.
    #[must_use]
    pub fn release_after(token: u64, delay: Duration) -> Self {
        Self { token, action: Action::ReleaseAfter { delay_ms: to_millis(delay) } }
    }

    /// Returns a message that the application has seen, like [`release_after`](Self::release_after).
    ///
    /// From feature level 11, it keeps its turn under `priority_burst` as after a nack, and its next delivery
    /// counts as a redelivery in the queue's totals.
    #[must_use]
    pub fn release_seen(token: u64, delay: Duration) -> Self {
        Self { token, action: Action::ReleaseSeen { delay_ms: to_millis(delay) } }
    }

    /// Parks the message until a consumer requests it by its sequence
    /// ([`ReceiveOptions::sequences`](crate::ReceiveOptions::sequences)).
    #[must_use]
    pub const fn defer(token: u64) -> Self {
        Self { token, action: Action::Defer }
    }

    /// Parks a failed message until an operator redrives it. Below feature level 10 the message is deferred
    /// instead.
    #[must_use]
    pub const fn park(token: u64) -> Self {
        Self { token, action: Action::Park }
    }

    /// Returns the token of the delivery.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    pub(crate) fn into_wire(self) -> v1::SettleItem {
        self.action.into_wire(vec![v1::TokenRange { first: self.token, last: self.token }])
    }
}
