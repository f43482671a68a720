//! RabbitMQ's policies: arguments for all queues or exchanges whose names match a regular expression.
//!
//! They are not policies of Phalanx, which have other patterns and are combined by other rules.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use phalanx_client::{AccessAction, Error, Queue};
use phalanx_gateway::Resource;

use super::arguments::Arguments;
use super::errors::{Result, access_refused, check_name, is_queue_missing, precondition_failed};
use super::host::{VirtualHost, for_each};
use super::queue::{DeclaredQueue, check_argument};
use super::records::{Entry, Policy, policy_key};
use super::routing::ALTERNATE_EXCHANGE;
use super::{NamePattern, Session};

/// Policies of one virtual host.
const POLICIES_MAX: usize = 1_024;
/// Keys that send messages elsewhere.
const ROUTING_KEYS: [&str; 3] = [ALTERNATE_EXCHANGE, "dead-letter-exchange", "dead-letter-routing-key"];
/// The other keys that take effect.
const LIMIT_KEYS: [&str; 6] =
    ["message-ttl", "expires", "max-length", "max-length-bytes", "overflow", "delivery-limit"];
/// Beginnings of keys on replication and storage, which are the same for all queues here.
const NEEDLESS_KEYS: [&str; 6] =
    ["ha-", "queue-", "max-in-memory-", "target-group-size", "initial-cluster-size", "dead-letter-strategy"];
/// Beginnings of keys that RabbitMQ knows, and that have no effect here.
const IGNORED_KEYS: [&str; 4] = ["federation-", "consumer-timeout", "max-age", "stream-"];
const APPLY_TO: [&str; 6] = ["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"];

/// What a policy is looked up for.
#[derive(Clone, Copy)]
pub(crate) enum PolicyTarget {
    Exchange,
    Queue { is_quorum: bool },
}

/// The policies of a virtual host, highest priority first.
#[derive(Default)]
pub(super) struct Policies(BTreeMap<(Reverse<i64>, String, bool), (Policy, NamePattern)>);

impl Policy {
    /// The keys of its definition that ask for something which the gateway does not do.
    pub(crate) fn ignored_keys(&self) -> impl Iterator<Item = &String> {
        self.definition.keys().filter(|key| IGNORED_KEYS.iter().any(|start| key.starts_with(start)))
    }

    fn rank(&self) -> (Reverse<i64>, String, bool) {
        (Reverse(self.priority), self.name.clone(), self.is_operator)
    }

    fn applies_to(&self, target: PolicyTarget) -> bool {
        matches!(
            (self.apply_to.as_str(), target),
            ("all", _)
                | ("exchanges", PolicyTarget::Exchange)
                | ("queues", PolicyTarget::Queue { .. })
                | ("classic_queues", PolicyTarget::Queue { is_quorum: false })
                | ("quorum_queues", PolicyTarget::Queue { is_quorum: true })
        )
    }

    fn check(&self) -> Result<(), String> {
        NamePattern::new(&self.pattern)?;
        if !APPLY_TO.contains(&self.apply_to.as_str()) {
            return Err(format!(
                "apply-to '{}' unrecognised; should be one of {}",
                self.apply_to,
                APPLY_TO.join(", ")
            ));
        }
        for (key, value) in &self.definition {
            if ROUTING_KEYS.iter().chain(&LIMIT_KEYS).any(|known| known == key) {
                check_argument(key, value).map_err(|why| format!("{value} is not a valid {key}: {why}"))?;
            } else if !NEEDLESS_KEYS.iter().chain(&IGNORED_KEYS).any(|start| key.starts_with(start)) {
                return Err(format!("'{key}' is not a recognised policy setting"));
            }
        }
        Ok(())
    }
}

impl Policies {
    pub(super) fn insert(&mut self, policy: Policy) {
        // The pattern was checked before it was stored.
        if let Ok(pattern) = NamePattern::new(&policy.pattern) {
            self.0.insert(policy.rank(), (policy, pattern));
        }
    }

    pub(super) fn remove(&mut self, policy: &Policy) {
        self.0.remove(&policy.rank());
    }

    /// The one policy, or the one operator policy, that applies.
    pub(super) fn find(&self, name: &str, target: PolicyTarget, is_operator: bool) -> Option<&Policy> {
        self.0.values().find_map(|(policy, pattern)| {
            let fits = policy.is_operator == is_operator && policy.applies_to(target);
            (fits && pattern.matches(name)).then_some(policy)
        })
    }

    /// Every publish asks this, so no pattern is tried unless some policy has the key.
    pub(super) fn alternate_exchange(&self, exchange: &str) -> Option<&str> {
        self.0.values().find(|(policy, _)| policy.definition.contains_key(ALTERNATE_EXCHANGE))?;
        self.find(exchange, PolicyTarget::Exchange, false)?.definition.get(ALTERNATE_EXCHANGE)?.as_str()
    }

    /// What policy and operator policy say together. Of two limits, the lower counts.
    pub(super) fn definition(&self, queue: &str, is_quorum: bool) -> Arguments {
        let policies =
            [false, true].map(|is_operator| self.find(queue, PolicyTarget::Queue { is_quorum }, is_operator));
        let mut definition = Arguments::new();
        for (key, value) in policies.into_iter().flatten().flat_map(|policy| &policy.definition) {
            let limit = definition.get(key).and_then(|earlier| earlier.as_u64());
            if limit.is_none_or(|limit| value.as_u64().is_some_and(|other| other < limit)) {
                definition.insert(key.clone(), value.clone());
            }
        }
        definition
    }
}

impl Session {
    pub(crate) async fn policies(&self) -> Result<Vec<Policy>> {
        self.host.mirror.sync().await?;
        Ok(self.host.mirror.read().policies.0.values().map(|(policy, _)| policy.clone()).collect())
    }

    pub(crate) fn policy_name(&self, name: &str, target: PolicyTarget, is_operator: bool) -> Option<String> {
        self.host.mirror.read().policies.find(name, target, is_operator).map(|policy| policy.name.clone())
    }

    /// Creates or replaces a policy. Returns whether it is new. [`Self::apply_policies`] must follow.
    pub(crate) async fn put_policy(&self, policy: Policy) -> Result<bool> {
        const OPERATION: &str = "amqp/policy.put";
        self.authorize_policy(policy.is_operator, OPERATION)?;
        if ROUTING_KEYS.iter().any(|key| policy.definition.contains_key(*key)) {
            self.authorize_all(AccessAction::Receive, OPERATION)?;
            self.authorize_all(AccessAction::Send, OPERATION)?;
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
        let entry = Entry::Policy(policy);
        self.host.mirror.sync().await?;
        let is_new = !self.host.mirror.read().entries.contains_key(&entry.key());
        if is_new && self.host.mirror.read().policies.0.len() >= POLICIES_MAX {
            return Err(precondition_failed(format!("a vhost has at most {POLICIES_MAX} policies")));
        }
        self.host.put(&entry, None).await?;
        Ok(is_new)
    }

    /// [`Self::apply_policies`] must follow.
    pub(crate) async fn delete_policy(&self, name: &str, is_operator: bool) -> Result<()> {
        self.authorize_policy(is_operator, "amqp/policy.delete")?;
        self.host.delete(&policy_key(name, is_operator), None).await.map(drop)
    }

    /// Operator policies limit those who manage a virtual host.
    fn authorize_policy(&self, is_operator: bool, operation: &'static str) -> Result<()> {
        if is_operator
            && !self.host.callers.allows(
                &self.caller,
                AccessAction::Manage,
                Resource::Cluster,
                Some(operation),
            )
        {
            return Err(access_refused("operator policies are for administrators of the cluster"));
        }
        self.authorize_all(AccessAction::Manage, operation)
    }

    /// Puts changed policies into effect now, instead of with the next sweep.
    pub(crate) async fn apply_policies(&self) -> Result<()> {
        self.host.apply_policies(self.host.client.admin().list_queues().await?).await?;
        self.host.mirror.wait_until_effective().await;
        Ok(())
    }
}

impl VirtualHost {
    /// Changes the settings of the declared queues for which the policies now say something else.
    pub(super) async fn apply_policies(&self, queues: Vec<Queue>) -> Result<()> {
        // The policies must not be older than the queues, or this would undo the work of another gateway.
        self.mirror.sync().await?;
        for_each(queues, |queue| self.apply_policies_to(queue)).await
    }

    async fn apply_policies_to(&self, queue: Queue) -> Result<()> {
        let Some(mut declared) = DeclaredQueue::of(&queue) else { return Ok(()) };
        let definition = self.mirror.read().policies.definition(&queue.name, declared.is_quorum);
        if definition == declared.policy {
            return Ok(());
        }
        declared.policy = definition;
        let settings = declared.with_limits(&queue.name, queue.settings.clone());
        self.create_transit_queue(&settings).await?;
        self.update_dead_letter_route(&queue, &declared).await?;
        let annotations = Some(declared.annotate(queue.annotations));
        match self
            .client
            .admin()
            .update_queue_with(&queue.name, settings, annotations, Some(queue.version))
            .await
        {
            // The next sweep looks at a queue that was changed meanwhile.
            Ok(_) | Err(Error::VersionMismatch { .. }) => Ok(()),
            Err(error) if is_queue_missing(&error) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
