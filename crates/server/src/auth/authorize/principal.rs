//! The name of a caller, and its form between nodes.

/// Stands before the name of a [`Principal::Vouched`]. No login gives a name this prefix.
pub(crate) const VOUCHED_PREFIX: &str = "vouched:";

/// Who calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The caller gave no name, or access control is off.
    #[default]
    Anonymous,
    /// A name that was proven.
    Named(String),
    /// The same, and a gateway has checked the call against permissions of its own protocol. It needs no rule
    /// that allows it. Rules that deny, and the caller's quota, hold.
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

    /// How it is carried over the node port, in `phalanx-principal`.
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
