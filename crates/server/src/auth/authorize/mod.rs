//! Authorization: every RPC is checked here before it does anything else.
//!
//! For each RPC of `phalanx.v1`, [`RULES`] names the action and the kind of target that it is checked
//! against. An RPC without a rule fails a test over the proto descriptor.
//!
//! Invariant: an RPC handler's first step is [`crate::routing::node_state::NodeState::admit`].

mod principal;
mod rpcs;

use tokio::sync::watch;

pub use self::principal::Principal;
pub(crate) use self::principal::VOUCHED_PREFIX;
pub use self::rpcs::*;
use crate::auth::caller::Caller;

/// What a caller wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Append messages to a queue.
    Send,
    /// Lease and settle messages of a queue.
    Receive,
    /// Read the messages and ordering keys of a queue without consuming them.
    Browse,
    /// Create, change, delete, purge queues.
    Manage,
    /// Attach a subscription to a topic.
    Subscribe,
    /// Look at settings, depths, topology.
    Observe,
    /// Read the records of a namespace.
    ReadRecords,
    /// Ask for the caller's own name and permissions. Every authenticated caller may do this.
    Identify,
}

/// The object that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// The cluster itself.
    Cluster,
    /// Everything in a namespace.
    Namespace(&'a str),
    /// One queue or topic.
    Queue {
        /// The queue's namespace.
        namespace: &'a str,
        /// The queue's name.
        name: &'a str,
    },
}

/// Kind of target of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// [`Target::Cluster`].
    Cluster,
    /// [`Target::Namespace`].
    Namespace,
    /// [`Target::Queue`].
    Queue,
}

impl Target<'_> {
    /// The kind of this target.
    #[must_use]
    pub fn kind(&self) -> TargetKind {
        match self {
            Target::Cluster => TargetKind::Cluster,
            Target::Namespace(_) => TargetKind::Namespace,
            Target::Queue { .. } => TargetKind::Queue,
        }
    }
}

/// The rule of one RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// `/package.Service/Method`, as on the wire.
    pub path: &'static str,
    /// The action that the caller must be allowed to do.
    pub action: Action,
    /// The kind of target that the action is checked against.
    pub target: TargetKind,
}

impl Rule {
    const fn new(path: &'static str, action: Action, target: TargetKind) -> Self {
        Self { path, action, target }
    }

    /// The rule of the same RPC for a queue that it sends messages to, which needs the permission to send.
    #[must_use]
    pub const fn as_send(self) -> Self {
        Self { action: Action::Send, target: TargetKind::Queue, ..self }
    }

    /// The rule of the same RPC with an option that needs the permission to manage its target.
    #[must_use]
    pub const fn as_manage(self) -> Self {
        Self { action: Action::Manage, ..self }
    }
}

/// The caller lacks the permission. The message deliberately says no more than that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{action:?} is not allowed here for this caller")]
pub struct Denied {
    /// The action that was denied.
    pub action: Action,
}

/// Decides what a caller may do. Must be quick and must not block.
pub trait Authorizer: Send + Sync + 'static {
    /// Whether `principal` may do `action` to `target`.
    ///
    /// # Errors
    /// [`Denied`].
    fn authorize(&self, principal: &Principal, action: Action, target: &Target<'_>) -> Result<(), Denied>;

    /// Changes when decisions may have changed; `None` if they never do.
    fn changes(&self) -> Option<watch::Receiver<u64>> {
        None
    }
}

/// Allows everything: used without `[access]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &Principal, _: Action, _: &Target<'_>) -> Result<(), Denied> {
        Ok(())
    }
}

/// Denies everything: for tests that every RPC is checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct DenyAll;

impl Authorizer for DenyAll {
    fn authorize(&self, _: &Principal, action: Action, _: &Target<'_>) -> Result<(), Denied> {
        Err(Denied { action })
    }
}

/// Asks `authorizer` whether `caller` may use the RPC of `rule` on `target`.
///
/// # Errors
/// [`Denied`], also when the target is not of the rule's kind, so that a handler that mixes them up fails
/// closed.
pub fn check(
    authorizer: &dyn Authorizer,
    caller: &Caller,
    rule: &Rule,
    target: &Target<'_>,
) -> Result<(), Denied> {
    if target.kind() != rule.target {
        return Err(Denied { action: rule.action });
    }
    authorizer.authorize(&caller.principal, rule.action, target)
}
