//! The viewer's permissions, used to grey out buttons whose request would be denied. The nodes still enforce
//! the rules.

use phalanx_client::{AccessAction, AccessQuestion};

use super::params::Choice;
use super::request::{PageRequest, part};

/// All actions of access rules, by the names that the command line has for them.
pub const ACTIONS: [Choice<AccessAction>; 7] = [
    ("observe", "observe: see settings and counts", AccessAction::Observe),
    ("browse", "browse: read messages without taking them", AccessAction::Browse),
    ("send", "send and publish", AccessAction::Send),
    ("receive", "receive and settle", AccessAction::Receive),
    ("subscribe", "subscribe: attach subscriptions to a topic", AccessAction::Subscribe),
    ("manage", "manage: create, change, purge, delete", AccessAction::Manage),
    ("cluster", "cluster: nodes, backups, access", AccessAction::Cluster),
];

pub fn action_name(action: AccessAction) -> &'static str {
    ACTIONS.iter().find(|choice| choice.2 == action).map_or("something newer", |choice| choice.0)
}

/// The permission that the viewer lacks for something; `None`: it is allowed.
pub type MissingRight = Option<&'static str>;

/// What the viewer lacks to change, seek or delete each of these subscriptions of `topic`.
pub async fn lacks_for_subscriptions(
    request: &PageRequest,
    topic: &str,
    names: &[&str],
) -> Vec<MissingRight> {
    if names.is_empty() {
        return Vec::new();
    }
    let questions: Vec<_> = names
        .iter()
        .map(|name| AccessQuestion::new(AccessAction::Subscribe, request.namespace(), *name))
        .collect();
    let Ok(check) = part(request.admin.check_access(None, &questions)).await else {
        // Older nodes refuse the question, and decide by the topic alone.
        return vec![Permissions::read(request, topic).await.lacks(AccessAction::Manage); names.len()];
    };
    let right = action_name(AccessAction::Manage);
    check.decisions.iter().map(|decision| (!decision.is_allowed).then_some(right)).collect()
}

/// What the viewer lacks to change `queue`. `topic` is empty unless the rules of its topic count, too.
pub async fn lacks_to_change(request: &PageRequest, topic: &str, queue: &str) -> MissingRight {
    if topic.is_empty() {
        return Permissions::read(request, queue).await.lacks(AccessAction::Manage);
    }
    lacks_for_subscriptions(request, topic, &[queue]).await.pop().flatten()
}

/// What the viewer may do with one queue or topic.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    denied: Vec<AccessAction>,
}

impl Permissions {
    /// An empty `name` asks about the whole namespace. If the cluster cannot tell, everything is offered.
    pub async fn read(request: &PageRequest, name: &str) -> Self {
        // Older nodes would refuse a question about `subscribe`.
        let questions =
            AccessAction::ALL.map(|action| AccessQuestion::new(action, request.namespace(), name));
        let Ok(check) = part(request.admin.check_access(None, &questions)).await else {
            return Self::default();
        };
        let denied =
            AccessAction::ALL.into_iter().zip(check.decisions).filter(|(_, decision)| !decision.is_allowed);
        Self { denied: denied.map(|(action, _)| action).collect() }
    }

    pub fn lacks(&self, action: AccessAction) -> MissingRight {
        self.denied.contains(&action).then(|| action_name(action))
    }
}
