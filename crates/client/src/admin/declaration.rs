//! What a gateway says that its objects are (ADR 0096).

use phalanx_levels::{Trait, Traits};
use phalanx_proto::v1;

use super::Admin;

/// What a queue, topic or subscription is: whose rules hold for it, and which traits it has. It is fixed at
/// creation. This is for gateways, and for tools that copy objects. The default is a native object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Declaration {
    /// The gateway whose rules hold, such as `sqs`. It is empty for a native or a recognised object.
    pub gateway: String,
    /// What that gateway calls such an object, such as `queue`.
    pub kind: String,
    /// The declared traits, or those that nodes conclude for a recognised object.
    pub traits: Traits,
    /// Nothing is stored, and nodes recognise the object by its name, settings and annotations. That holds for
    /// all objects from below feature level 11.
    pub is_recognised: bool,
}

impl Declaration {
    /// Returns the declaration of a gateway's object.
    pub fn new(gateway: &str, kind: &str, traits: impl IntoIterator<Item = Trait>) -> Self {
        Self {
            gateway: gateway.to_owned(),
            kind: kind.to_owned(),
            traits: traits.into_iter().collect(),
            is_recognised: false,
        }
    }

    /// Returns the declaration for a copy of an object from below feature level 11.
    #[must_use]
    pub fn recognised() -> Self {
        Self { is_recognised: true, ..Self::default() }
    }

    /// Whether the object has been declared as a native one.
    #[must_use]
    pub fn is_native(&self) -> bool {
        self.gateway.is_empty() && !self.is_recognised
    }

    pub(super) fn to_wire(&self) -> v1::Declaration {
        v1::Declaration {
            gateway: self.gateway.clone(),
            kind: self.kind.clone(),
            traits: self.traits.names(),
            is_recognised: self.is_recognised,
        }
    }

    /// Older nodes send none, and recognise all objects.
    pub(super) fn from_wire(declaration: Option<v1::Declaration>) -> Self {
        let Some(v1::Declaration { gateway, kind, traits, is_recognised }) = declaration else {
            return Self::recognised();
        };
        let traits = traits.iter().fold(Traits::default(), |all, name| all.with_named(name).unwrap_or(all));
        Self { gateway, kind, traits, is_recognised }
    }
}

impl Admin {
    /// Returns a handle that creates queues, topics and subscriptions with this declaration. Below feature
    /// level 11, nodes store none and recognise the object instead. An object that already exists keeps its
    /// own declaration, so look at the result if that matters.
    #[must_use]
    pub fn declaring(&self, declaration: Declaration) -> Self {
        Self { declaration: Some(Box::new(declaration)), ..self.clone() }
    }

    pub(super) fn declaration_to_wire(&self) -> Option<v1::Declaration> {
        self.declaration.as_deref().map(Declaration::to_wire)
    }
}
