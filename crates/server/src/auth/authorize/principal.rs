//! The identity of a caller, and its encoding between nodes.

/// The prefix of an encoded [`Principal::Vouched`]. No authenticated name has this prefix.
pub(crate) const VOUCHED_PREFIX: &str = "vouched:";

/// The identity of a caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The caller gave no name, or access control is off.
    #[default]
    Anonymous,
    /// An authenticated name.
    Named(String),
    /// An authenticated name whose call a gateway has checked against its own protocol's permissions. The
    /// call needs no allow rule, but deny rules and the caller's quota still apply.
    Vouched(String),
}

impl Principal {
    /// The name, for logs and error texts.
    #[must_use]
    pub fn name(&self) -> &str {
        phalanx_proto::subject::name(self.subject())
    }

    /// The name with the roles of the caller's token, for decisions.
    #[must_use]
    pub fn subject(&self) -> &str {
        match self {
            Principal::Anonymous => "anonymous",
            Principal::Named(name) | Principal::Vouched(name) => name,
        }
    }

    /// Encodes the principal for the `phalanx-principal` header between nodes.
    #[must_use]
    pub fn to_header(&self) -> String {
        match self {
            Principal::Anonymous => "anonymous".to_owned(),
            Principal::Named(name) => format!("name:{name}"),
            Principal::Vouched(name) => format!("name:{VOUCHED_PREFIX}{name}"),
        }
    }

    /// The reverse of [`Principal::to_header`]; `None` when it is malformed.
    #[must_use]
    pub fn from_header(text: &str) -> Option<Self> {
        if text == "anonymous" {
            return Some(Principal::Anonymous);
        }
        text.strip_prefix("name:").map(Self::stated)
    }

    /// The caller that a gateway or another node means by this name.
    pub(crate) fn stated(name: &str) -> Self {
        match name.strip_prefix(VOUCHED_PREFIX) {
            Some(name) => Principal::Vouched(name.to_owned()),
            None => Principal::Named(name.to_owned()),
        }
    }
}
