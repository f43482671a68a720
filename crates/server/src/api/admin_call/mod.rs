//! The common code of the administrative RPCs for queues, topics, bindings, access and the cluster:
//! authorization, audit, and routing to a leader.
//!
//! Invariant: an RPC handler's first step is [`NodeState::admit`]. A handler reaches this node and the
//! leaders only through an [`AdminCall`], and only [`AdminApi::admit`] makes one.

mod at_leader;
mod audit_detail;
mod audit_diff;
mod audit_routine;
mod change;
mod known_settings;
mod lifetime;
mod new_topic;
mod parts;
mod secrets;
mod settings_diff;

use std::any::Any;
use std::sync::Arc;

use phalanx_state_machine::command::QueueSettings;
use tokio::time::Instant;
use tonic::{Request, Status};

use crate::auth::authorize::{Action, Rule, Target};
use crate::auth::caller::{Caller, Listener};
use crate::convert;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;

pub(super) use at_leader::ExpectedQueue;
pub(super) use audit_detail::topic_of;
pub(super) use change::{submit, wait_applied, wait_founded};
pub(super) use known_settings::{known_levels, warn_of_cleared};
pub(super) use parts::all_changed;
pub(super) use secrets::{refuse_masks, unmask};

/// All administrative services, mounted on one listener. The folder of a service has its RPCs.
#[derive(Clone)]
pub struct AdminApi {
    state: Arc<NodeState>,
    listener: Listener,
}

/// What a request is about, as the client wrote it.
pub(super) enum RequestTarget<'a> {
    Cluster,
    Namespace(&'a str),
    /// A standalone subscription, by its name without the slash.
    Standalone {
        namespace: &'a str,
        name: &'a str,
    },
    /// The subscription `topic/name`.
    Subscription {
        namespace: &'a str,
        topic: &'a str,
        name: &'a str,
    },
    /// A queue or topic. `field` is the name of the field that errors about `name` blame.
    Queue {
        namespace: &'a str,
        name: &'a str,
        field: &'static str,
    },
}

/// The target of a request about a queue.
pub(super) fn queue<'a>(namespace: &'a str, name: &'a str) -> RequestTarget<'a> {
    RequestTarget::Queue { namespace, name, field: "name" }
}

/// The target of a request about a topic.
pub(super) fn topic<'a>(namespace: &'a str, name: &'a str) -> RequestTarget<'a> {
    RequestTarget::Queue { namespace, name, field: "topic" }
}

/// The target of a request about a subscription.
pub(super) fn subscription<'a>(namespace: &'a str, topic_name: &'a str, name: &'a str) -> RequestTarget<'a> {
    if topic_name.is_empty() {
        RequestTarget::Standalone { namespace, name }
    } else {
        RequestTarget::Subscription { namespace, topic: topic_name, name }
    }
}

/// An administrative call whose caller was admitted.
pub(super) struct AdminCall<'a, Q> {
    /// This node.
    pub(super) state: &'a Arc<NodeState>,
    pub(super) caller: Caller,
    pub(super) request: Q,
    /// Namespace of the request; empty if the call is about the cluster.
    pub(super) namespace: String,
    /// The deadline of the call, including all retries.
    pub(super) deadline: Instant,
    /// The rule by which the caller was admitted. It is private, so that no other module can make a call.
    rule: &'static Rule,
}

impl AdminApi {
    /// The services for calls that arrive on `listener`.
    #[must_use]
    pub fn new(state: Arc<NodeState>, listener: Listener) -> Self {
        Self { state, listener }
    }

    /// Authorizes a call. The name of a queue is validated afterwards, so that a caller without permission
    /// does not learn whether it is valid.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `PERMISSION_DENIED`, `UNAVAILABLE`; `INVALID_ARGUMENT` for a malformed name.
    pub(super) fn admit<Q: 'static>(
        &self,
        request: Request<Q>,
        rule: &'static Rule,
        target_of: fn(&Q) -> RequestTarget<'_>,
    ) -> Result<AdminCall<'_, Q>, Status> {
        let mut caller = Caller::from_request(self.listener, &request)?;
        let request = request.into_inner();
        let namespace = self.admit_any(&mut caller, &request, rule, target_of(&request))?;
        let deadline = Instant::now() + caller.unary_deadline(self.state.groups.pace());
        Ok(AdminCall { state: &self.state, caller, request, namespace, deadline, rule })
    }

    /// The part of [`Self::admit`] that is compiled once for all RPCs. Returns the namespace.
    fn admit_any(
        &self,
        caller: &mut Caller,
        request: &dyn Any,
        rule: &'static Rule,
        asked: RequestTarget<'_>,
    ) -> Result<String, Status> {
        let full_name;
        let (namespace, target) = match asked {
            RequestTarget::Standalone { namespace, name } => {
                let namespace = convert::namespace(namespace)?;
                full_name = format!("/{name}");
                (namespace, Target::Queue { namespace, name: &full_name })
            }
            RequestTarget::Subscription { namespace, topic, name } => {
                let namespace = convert::namespace(namespace)?;
                full_name = format!("{topic}/{name}");
                let own = Target::Queue { namespace, name: &full_name };
                let topic = Target::Queue { namespace, name: topic };
                let is_own = self.state.access.is_decided_by_subscription(
                    caller.principal.subject(),
                    rule.action,
                    &topic,
                    &own,
                );
                (namespace, if is_own { own } else { topic })
            }
            RequestTarget::Cluster => ("", Target::Cluster),
            RequestTarget::Namespace(namespace) => {
                let namespace = convert::namespace(namespace)?;
                (namespace, Target::Namespace(namespace))
            }
            RequestTarget::Queue { namespace, name, .. } => {
                let namespace = convert::namespace(namespace)?;
                (namespace, Target::Queue { namespace, name })
            }
        };
        caller.audit.routine = audit_routine::classify(&self.state, (caller, rule), request, &target);
        self.state.admit(caller, rule, &target)?;
        let describe = |entry| audit_detail::describe(&self.state, request, entry);
        self.state.access.audit.begin_entry((caller, rule), &target, describe);
        if let RequestTarget::Queue { name, field, .. } = asked {
            convert::queue_name(field, name)?;
        }
        if let RequestTarget::Subscription { topic, .. } = asked {
            convert::queue_name("topic", topic)?;
        }
        Ok(namespace.to_owned())
    }
}

impl<Q> AdminCall<'_, Q> {
    /// Whether the caller may see this queue of the namespace.
    pub(super) fn is_visible(&self, name: &str) -> bool {
        self.state.is_visible_to(&self.caller, &self.namespace, name)
    }

    /// Checks whether the caller may also send to a queue of the namespace.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub(super) fn admit_send_to(&self, name: &str) -> Result<(), Status> {
        let target = Target::Queue { namespace: &self.namespace, name };
        self.state.admit(&self.caller, &self.rule.as_send(), &target)
    }

    /// Checks whether the caller may also do something to another queue or topic.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub(super) fn admit_also(&self, action: Action, namespace: &str, name: &str) -> Result<(), Status> {
        self.state.admit(&self.caller, &Rule { action, ..*self.rule }, &Target::Queue { namespace, name })
    }

    /// Checks that no rule denies subscribing to `topic`. Otherwise the permission to manage a topic includes
    /// it.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub(super) fn check_subscribing_not_denied(&self, topic: &str) -> Result<(), Status> {
        let target = Target::Queue { namespace: &self.namespace, name: topic };
        if self.state.access.denies(self.caller.principal.subject(), Action::Subscribe, &target) {
            return self.admit_also(Action::Subscribe, &self.namespace, topic);
        }
        Ok(())
    }

    /// Checks that all nodes support the settings, and that the caller may send to their targets for dead
    /// letters and forwarding.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`; `INVALID_ARGUMENT` for a malformed name, or below the feature level.
    pub(super) fn admit_settings(&self, settings: &QueueSettings) -> Result<(), Status> {
        catalog_reader::check_settings_level(self.state, settings)?;
        let targets =
            [("settings.dead_letter", &settings.dead_letter), ("settings.forward_to", &settings.forward_to)];
        for (field, name) in targets.into_iter().filter(|(_, name)| !name.is_empty()) {
            self.admit_send_to(name)?;
            convert::queue_name(field, name)?;
        }
        Ok(())
    }
}
