//! RabbitMQ's policies: arguments for all queues or exchanges whose names match a regular expression.
//!
//! They are distinct from native policies, which have different patterns and precedence rules.

mod applier;
mod change;
mod native_queues;
mod set;

use phalanx_client::{AccessAction, Queue};
use phalanx_gateway::{LogLimit, Resource};

use super::Session;
use super::arguments::Arguments;
use super::errors::{Result, access_refused, check_name, precondition_failed};
use super::keys::{changes_queues, is_of_federation};
use super::queues::{DeclaredQueue, follow_policies, list_streams};
use super::records::{Entry, Policy, policy_key};
pub(super) use applier::PolicyApplier;
pub(super) use native_queues::DEAD_LETTER_KEYS;
pub(super) use set::PolicySet;
pub(crate) use set::PolicyTarget;
use set::ROUTING_KEYS;

/// Policies of one virtual host.
const POLICIES_MAX: usize = 1_024;

/// What is said of a policy for which [`Policies::missed_queues`] finds any.
pub(crate) const MISSES_QUEUES: &str =
    "lacks its full effect on the matching queues that other protocols have created";

/// The policies of a virtual host, for the caller of a session.
#[derive(Clone, Copy)]
pub(crate) struct Policies<'a> {
    session: &'a Session,
}

impl<'a> Policies<'a> {
    pub(super) fn new(session: &'a Session) -> Self {
        Self { session }
    }

    pub(crate) async fn list(self) -> Result<Vec<Policy>> {
        self.session.host.records.sync().await?;
        Ok(self.session.host.records.read().policies.iter().cloned().collect())
    }

    /// The name of the policy that applies to a queue or an exchange.
    pub(crate) fn name_for(self, name: &str, target: PolicyTarget, is_operator: bool) -> Option<String> {
        let table = self.session.host.records.read();
        table.policies.find(name, target, is_operator).map(|policy| policy.name.clone())
    }

    /// The keys of the policies that are in force for a native queue.
    pub(crate) fn in_force_for_foreign(self, queue: &Queue) -> Arguments {
        let routes = &self.session.host.dead_letter_routes;
        let Some(route) = routes.find(queue).filter(|_| routes.follows_policies(queue)) else {
            return Arguments::new();
        };
        let values = [Some(route.exchange), route.routing_key];
        let keys = DEAD_LETTER_KEYS.into_iter().zip(values);
        keys.filter_map(|(key, value)| Some((key.to_owned(), value?.into()))).collect()
    }

    /// The names of those `queues` that a stored policy would change, had they been declared here. Their
    /// owners have not asked for its limits, which may delete messages.
    pub(crate) fn missed_queues<'q>(self, policy: &Policy, queues: &'q [Queue]) -> Vec<&'q str> {
        let keys = || policy.definition.keys().filter(|key| changes_queues(key));
        if keys().next().is_none() {
            return Vec::new();
        }
        let host = &self.session.host;
        let only_routes = keys().all(|key| DEAD_LETTER_KEYS.contains(&key.as_str()));
        let is_missed = |queue: &&Queue| {
            if only_routes && host.dead_letter_routes.follows_policies(queue) {
                return false;
            }
            let table = host.records.read();
            let found = table.policies.find(
                &queue.name,
                PolicyTarget::Queue { is_quorum: false },
                policy.is_operator,
            );
            found.is_some_and(|found| found.name == policy.name) && DeclaredQueue::of(queue).is_none()
        };
        let lasting = queues.iter().filter(|queue| !queue.name.starts_with('~'));
        lasting.filter(is_missed).map(|queue| queue.name.as_str()).collect()
    }

    /// Creates or replaces a policy. Returns whether it is new. [`Self::apply`] must follow.
    pub(crate) async fn put(self, mut policy: Policy) -> Result<bool> {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let is_new = self.plan(&policy).await?;
        policy.set_at_level = self.session.host.length_limits.mark_for(&policy.definition);
        if policy.definition.keys().any(|key| is_of_federation(key))
            && let Some(silent) = LOG_LIMIT.admit()
        {
            tracing::warn!(policy = policy.name, silent, "there is no federation, so its keys are only kept");
        }
        let before = self.describe_stored(&policy.name, policy.is_operator);
        let after = describe(&policy);
        self.session.host.records.put(&Entry::Policy(policy), None).await?;
        let was = before.map(|before| format!("; was {before}")).unwrap_or_default();
        self.record_change("amqp/policy.put", after + &was);
        Ok(is_new)
    }

    /// Makes the checks of [`Self::put`], and returns the same.
    pub(crate) async fn plan(self, policy: &Policy) -> Result<bool> {
        const OPERATION: &str = "amqp/policy.put";
        self.authorize_policy(policy.is_operator, OPERATION)?;
        if ROUTING_KEYS.iter().any(|key| policy.definition.contains_key(*key)) {
            self.session.authorize_all(AccessAction::Receive, OPERATION)?;
            self.session.authorize_all(AccessAction::Send, OPERATION)?;
        }
        let reaches_any_queue = policy.definition.get("dead-letter-exchange").is_some_and(|name| name == "")
            && !policy.definition.contains_key("dead-letter-routing-key");
        if reaches_any_queue {
            return Err(precondition_failed(
                "the default exchange needs a dead-letter-routing-key, or publishers could reach any queue",
            ));
        }
        check_name("policy", &policy.name)?;
        policy.check().map_err(|why| precondition_failed(format!("Validation failed: {why}")))?;
        let records = &self.session.host.records;
        records.sync().await?;
        let is_new = !records.read().entries.contains_key(&policy_key(&policy.name, policy.is_operator));
        if is_new && records.read().policies.iter().len() >= POLICIES_MAX {
            return Err(precondition_failed(format!("a vhost has at most {POLICIES_MAX} policies")));
        }
        Ok(is_new)
    }

    /// [`Self::apply`] must follow.
    pub(crate) async fn delete(self, name: &str, is_operator: bool) -> Result<()> {
        self.authorize_policy(is_operator, "amqp/policy.delete")?;
        self.session.host.records.sync().await?;
        let before = self.describe_stored(name, is_operator);
        self.session.host.records.delete(&policy_key(name, is_operator), None).await?;
        if let Some(before) = before {
            self.record_change("amqp/policy.delete", format!("was {before}"));
        }
        Ok(())
    }

    fn describe_stored(self, name: &str, is_operator: bool) -> Option<String> {
        let table = self.session.host.records.read();
        table
            .policies
            .iter()
            .find(|policy| policy.name == name && policy.is_operator == is_operator)
            .map(describe)
    }

    /// The node sees only that the gateway writes a record.
    fn record_change(self, operation: &'static str, detail: String) {
        let host = &self.session.host;
        let resource = Resource::Namespace(host.client.namespace());
        host.callers.directory().record_change(&self.session.caller, resource, operation, detail);
    }

    /// Operator policies limit those who manage a virtual host.
    fn authorize_policy(self, is_operator: bool, operation: &'static str) -> Result<()> {
        if is_operator
            && !self.session.host.callers.allows(
                &self.session.caller,
                AccessAction::Manage,
                Resource::Cluster,
                Some(operation),
            )
        {
            return Err(access_refused("operator policies are for administrators of the cluster"));
        }
        self.session.authorize_all(AccessAction::Manage, operation)
    }

    /// Puts changed policies into effect now, instead of with the next sweep.
    pub(crate) async fn apply(self) -> Result<()> {
        let host = &self.session.host;
        let streams = list_streams(&host.client, &host.features).await?;
        host.policy_applier.apply(host.client.admin().extended().list_queues().await?).await?;
        follow_policies(host, streams).await?;
        host.records.wait_until_effective().await;
        Ok(())
    }
}

/// A policy in the words of the audit log.
fn describe(policy: &Policy) -> String {
    let Policy { name, pattern, apply_to, priority, .. } = policy;
    let kind = if policy.is_operator { "operator policy" } else { "policy" };
    let definition = serde_json::to_string(&policy.definition).unwrap_or_default();
    format!("{kind} {name} for {apply_to} {pattern:?}, priority {priority}, {definition}")
}
