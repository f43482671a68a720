//! Sources and targets (section 3.5).

use bytes::BytesMut;

use crate::types::composite::{Fields, composite};
use crate::types::descriptor;
use crate::types::field::Field;
use crate::{Coordinator, DecodeError, DeliveryState, Map, Symbol, Value};

composite! {
    /// Where the messages of a link come from.
    Source = SOURCE {
        address: Option<String>,
        /// What is kept: 0 nothing, 1 the configuration, 2 also the unsettled state.
        durable: u32 = 0,
        expiry_policy: Symbol = Symbol::from_static("session-end"),
        /// Seconds.
        timeout: u32 = 0,
        dynamic: bool,
        dynamic_node_properties: Map,
        distribution_mode: Option<Symbol>,
        filter: Map,
        default_outcome: Option<DeliveryState>,
        outcomes: Vec<Symbol>,
        capabilities: Vec<Symbol>,
    }
}

composite! {
    /// Where the messages of a link go. The fields are those of a [`Source`].
    Target = TARGET {
        address: Option<String>,
        durable: u32 = 0,
        expiry_policy: Symbol = Symbol::from_static("session-end"),
        timeout: u32 = 0,
        dynamic: bool,
        dynamic_node_properties: Map,
        capabilities: Vec<Symbol>,
    }
}

/// What the target field of an attach can hold.
#[derive(Clone, Debug, PartialEq)]
pub enum AttachTarget {
    Target(Target),
    Coordinator(Coordinator),
}

impl Source {
    pub fn new(address: impl Into<String>) -> Self {
        Self { address: Some(address.into()), ..Self::default() }
    }
}

impl Target {
    pub fn new(address: impl Into<String>) -> Self {
        Self { address: Some(address.into()), ..Self::default() }
    }
}

impl From<Target> for AttachTarget {
    fn from(target: Target) -> Self {
        Self::Target(target)
    }
}

impl Field for AttachTarget {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        match Fields::of_described(value)? {
            (descriptor::TARGET, fields) => Target::from_fields(fields).map(Self::Target),
            (descriptor::COORDINATOR, fields) => Coordinator::from_fields(fields).map(Self::Coordinator),
            (code, _) => Err(descriptor::unexpected("a target or a coordinator", code)),
        }
    }

    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Target(target) => target.put(out),
            Self::Coordinator(coordinator) => coordinator.put(out),
        }
    }
}
