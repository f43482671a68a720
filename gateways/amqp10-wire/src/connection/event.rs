//! The events that a connection reports to its user, and the identifiers of links and deliveries.

use bytes::Bytes;

use crate::{Attach, DeliveryState, Error, Open, Role, SaslInit};

/// The methods named here are those of [`Connection`](crate::Connection).
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The peer chose a mechanism that was offered. Nothing more is read until `answer_sasl`.
    Sasl(SaslInit),
    /// The response is already written. Call `tick`, because the peer may want heartbeats.
    Open(Box<Open>),
    /// Call `accept` or `refuse`, at any time. The link's flows and transfers are kept until then.
    Attach { link: LinkId, attach: Box<Attach> },
    /// `send` can take `credit` messages now. With `drain`, send those that are there and call `drained`.
    Flow { link: LinkId, credit: u32, drain: bool },
    /// A whole message. Call `settle`, and `add_credit` when there is room for another.
    Transfer {
        delivery: Delivery,
        message_format: u32,
        settled: bool,
        /// The transfer's state. If present, it is `Transactional` without an outcome.
        state: Option<DeliveryState>,
        /// The encoded message. It can keep the whole read buffer alive, so copy anything that is kept for
        /// long.
        payload: Bytes,
    },
    /// The peer's outcome for one outgoing delivery. Call `settle` with what became of it.
    ///
    /// It comes once, but for an unsettled state in a transaction, which a rollback takes back.
    Disposition { delivery: Delivery, tag: Bytes, settled: bool, state: Option<DeliveryState> },
    /// The peer detached the link, ended its session or broke its limits. Call `answer_detach`.
    Detached { link: LinkId, closed: bool, error: Option<Error> },
    /// The last event. All links are gone. Write the output, and close the socket.
    Closed { error: Option<Error>, by_peer: bool },
}

/// Unlike a handle, it is never used again on its connection, so a late call cannot reach another link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId {
    pub(super) channel: u16,
    pub(super) serial: u64,
}

impl LinkId {
    /// This end's channel of the link's session.
    pub fn channel(self) -> u16 {
        self.channel
    }
}

/// A delivery in either direction, for `settle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Delivery {
    pub link: LinkId,
    pub id: u32,
    /// The role of this end.
    pub(super) role: Role,
    pub(super) settled_by_peer: bool,
}

/// Why a message was not taken. Nothing of it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("the link is not attached as a sender")]
    Detached,
    #[error("the link has no credit")]
    NoCredit,
    #[error("the message is larger than the receiver's max-message-size, or its tag is too long")]
    TooLarge,
    #[error("too many deliveries of the connection are unsettled or wait for credit")]
    Full,
}
