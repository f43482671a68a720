//! The permission check for a link whose source is a topic. Such a link both subscribes and receives.

use phalanx_client::AccessAction::{self, Manage, Receive, Subscribe};
use phalanx_gateway::Scope;

use crate::topics;

/// The action that decides whether the caller may have such a link: `subscribe` or `receive` suffices, and a
/// denial of either wins. `topic` is the name in access rules.
#[must_use]
pub fn deciding_action(scope: &Scope, topic: &str) -> AccessAction {
    if scope.denies(Subscribe, topic) {
        return Subscribe;
    }
    if scope.allows(Receive, topic) {
        return Receive;
    }
    // On a topic of Phalanx, `manage` includes `subscribe`. But it must show nobody the messages.
    let is_manager = scope.allows(Manage, topic) && !topic.starts_with(&topics::rule_name(""));
    if scope.allows(Subscribe, topic) && !is_manager { Subscribe } else { Receive }
}
