//! What the creator of an object says that it is (ADR 0096).

use phalanx_levels::Traits;

/// What an object is. It is fixed at creation. The default is a native object. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Declaration {
    /// The gateway whose rules hold for it. Only gateways compare it.
    #[prost(string, tag = "1")]
    pub gateway: String,
    /// What that gateway calls such an object.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// The bits of its [`Traits`].
    #[prost(uint32, tag = "3")]
    pub trait_bits: u32,
}

impl Declaration {
    /// The declared traits.
    #[must_use]
    pub fn traits(&self) -> Traits {
        Traits::from_bits(self.trait_bits)
    }
}
