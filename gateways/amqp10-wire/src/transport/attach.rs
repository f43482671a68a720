//! The attach performative (section 2.7.3).

use bytes::BytesMut;

use crate::types::composite::{choices, composite};
use crate::types::field::{Field, wrong_type};
use crate::{AttachTarget, DecodeError, Map, Source, Symbol, Value};

composite! {
    /// Attaches a link to a session.
    Attach = ATTACH {
        name: String,
        handle: u32,
        /// The role of the frame's sender.
        role: Role,
        snd_settle_mode: SenderSettleMode = SenderSettleMode::Mixed,
        rcv_settle_mode: ReceiverSettleMode = ReceiverSettleMode::First,
        source: Option<Source>,
        target: Option<AttachTarget>,
        unsettled: Map,
        incomplete_unsettled: bool,
        initial_delivery_count: Option<u32>,
        /// Bytes. 0 means no limit.
        max_message_size: Option<u64>,
        offered_capabilities: Vec<Symbol>,
        desired_capabilities: Vec<Symbol>,
        properties: Map,
    }
}

/// An end of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    #[default]
    Sender,
    Receiver,
}

choices! {
    /// Whether the sender settles deliveries as it sends them.
    SenderSettleMode {
        Unsettled = 0,
        Settled = 1,
        #[default]
        Mixed = 2,
    }
}

choices! {
    /// Whether the receiver settles at once, or after the sender has.
    ReceiverSettleMode {
        #[default]
        First = 0,
        Second = 1,
    }
}

impl Attach {
    /// The response that agrees to everything. Clients compare its termini with those that they sent.
    #[must_use]
    pub fn answer(&self) -> Self {
        Self {
            name: self.name.clone(),
            role: self.role.opposite(),
            snd_settle_mode: self.snd_settle_mode,
            rcv_settle_mode: self.rcv_settle_mode,
            source: self.source.clone(),
            target: self.target.clone(),
            ..Self::default()
        }
    }

    pub fn source_address(&self) -> Option<&str> {
        self.source.as_ref()?.address.as_deref()
    }

    pub fn target_address(&self) -> Option<&str> {
        match self.target.as_ref()? {
            AttachTarget::Target(target) => target.address.as_deref(),
            AttachTarget::Coordinator(_) => None,
        }
    }

    pub fn is_coordinator(&self) -> bool {
        matches!(self.target, Some(AttachTarget::Coordinator(_)))
    }
}

impl Role {
    #[must_use]
    pub fn opposite(self) -> Self {
        match self {
            Self::Sender => Self::Receiver,
            Self::Receiver => Self::Sender,
        }
    }
}

impl Field for Role {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        match value {
            Value::Bool(false) => Ok(Self::Sender),
            Value::Bool(true) => Ok(Self::Receiver),
            other => Err(wrong_type("boolean", &other)),
        }
    }

    fn put(&self, out: &mut BytesMut) {
        (*self == Self::Receiver).put(out);
    }
}
