//! Which policies are valid, and which of them apply to a name. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use phalanx_gateway_amqp10_kit::rabbitmq::streams::parse_age;
use serde_json::Value;

use crate::topology::NamePattern;
use crate::topology::arguments::Arguments;
use crate::topology::keys::{check_policy_key, lets_policy_apply_to_streams};
use crate::topology::records::Policy;
use crate::topology::routing::ALTERNATE_EXCHANGE;

/// Keys that send messages elsewhere.
pub(super) const ROUTING_KEYS: [&str; 3] =
    [ALTERNATE_EXCHANGE, "dead-letter-exchange", "dead-letter-routing-key"];
const APPLY_TO: [&str; 6] = ["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"];

/// What a policy is looked up for.
#[derive(Clone, Copy)]
pub(crate) enum PolicyTarget {
    Exchange,
    Queue { is_quorum: bool },
    Stream,
}

/// The policies of a virtual host, highest priority first.
#[derive(Default)]
pub(in crate::topology) struct PolicySet(BTreeMap<(Reverse<i64>, String, bool), (Policy, NamePattern)>);

impl Policy {
    fn rank(&self) -> (Reverse<i64>, String, bool) {
        (Reverse(self.priority), self.name.clone(), self.is_operator)
    }

    fn applies_to(&self, target: PolicyTarget) -> bool {
        if matches!(target, PolicyTarget::Stream) {
            // As in RabbitMQ. Otherwise a policy for queues would cut streams to its length.
            return matches!(self.apply_to.as_str(), "all" | "queues" | "streams")
                && self.definition.keys().all(|key| lets_policy_apply_to_streams(key));
        }
        matches!(
            (self.apply_to.as_str(), target),
            ("all", _)
                | ("exchanges", PolicyTarget::Exchange)
                | ("queues", PolicyTarget::Queue { .. })
                | ("classic_queues", PolicyTarget::Queue { is_quorum: false })
                | ("quorum_queues", PolicyTarget::Queue { is_quorum: true })
        )
    }

    pub(super) fn check(&self) -> Result<(), String> {
        NamePattern::new(&self.pattern)?;
        if !APPLY_TO.contains(&self.apply_to.as_str()) {
            return Err(format!(
                "apply-to '{}' unrecognised; should be one of {}",
                self.apply_to,
                APPLY_TO.join(", ")
            ));
        }
        self.definition.iter().try_for_each(|(key, value)| check_policy_key(key, value))?;
        self.check_delayed_retry()
    }

    fn check_delayed_retry(&self) -> Result<(), String> {
        let time_ms = |key: &str| self.definition.get(key)?.as_u64();
        let kind = self.definition.get("delayed-retry-type").and_then(|kind| kind.as_str());
        match (kind, time_ms("delayed-retry-min"), time_ms("delayed-retry-max")) {
            (Some(kind), None, _) if kind != "disabled" => {
                Err(format!("delayed-retry-type '{kind}' needs a delayed-retry-min"))
            }
            (_, Some(min_ms), Some(max_ms)) if max_ms < min_ms => {
                Err(format!("delayed-retry-max ({max_ms}) is below delayed-retry-min ({min_ms})"))
            }
            _ => Ok(()),
        }
    }
}

impl PolicySet {
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Policy> {
        self.0.values().map(|(policy, _)| policy)
    }

    pub(in crate::topology) fn insert(&mut self, policy: Policy) {
        // The pattern was checked before it was stored.
        if let Ok(pattern) = NamePattern::new(&policy.pattern) {
            self.0.insert(policy.rank(), (policy, pattern));
        }
    }

    pub(in crate::topology) fn remove(&mut self, policy: &Policy) {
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
    pub(in crate::topology) fn alternate_exchange(&self, exchange: &str) -> Option<&str> {
        self.0.values().find(|(policy, _)| policy.definition.contains_key(ALTERNATE_EXCHANGE))?;
        self.find(exchange, PolicyTarget::Exchange, false)?.definition.get(ALTERNATE_EXCHANGE)?.as_str()
    }

    pub(in crate::topology) fn has_dead_letter_exchange(&self) -> bool {
        self.iter().any(|policy| policy.definition.contains_key("dead-letter-exchange"))
    }

    /// What policy and operator policy say together. Of two limits, the stricter counts.
    pub(in crate::topology) fn definition(&self, queue: &str, is_quorum: bool) -> Arguments {
        self.definition_since(queue, is_quorum, 0)
    }

    /// The combined definition of policy and operator policy, counting only those that are marked with this
    /// feature level or a later one.
    pub(in crate::topology) fn definition_since(
        &self,
        queue: &str,
        is_quorum: bool,
        level: u32,
    ) -> Arguments {
        self.definition_for(queue, PolicyTarget::Queue { is_quorum }, level)
    }

    /// Like [`Self::definition_since`], for any type of queue.
    pub(in crate::topology) fn definition_for(
        &self,
        queue: &str,
        target: PolicyTarget,
        level: u32,
    ) -> Arguments {
        let policies = [false, true].map(|is_operator| self.find(queue, target, is_operator));
        let mut definition = Arguments::new();
        let marked =
            policies.into_iter().flatten().filter(|policy| policy.set_at_level.unwrap_or(0) >= level);
        for (key, value) in marked.flat_map(|policy| &policy.definition) {
            let amount = |value: &Value| {
                value
                    .as_u64()
                    .or_else(|| Some(parse_age(value.as_str().filter(|_| key == "max-age")?)?.as_secs()))
            };
            let limit = definition.get(key).and_then(amount);
            let is_stricter = |other: u64, limit: u64| {
                if key == "delayed-retry-min" { other > limit } else { other < limit }
            };
            if limit.is_none_or(|limit| amount(value).is_some_and(|other| is_stricter(other, limit))) {
                definition.insert(key.clone(), value.clone());
            }
        }
        definition
    }
}
