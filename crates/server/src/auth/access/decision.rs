//! Finds the rule behind a decision, for `Check`.
//!
//! Invariant: whether something is allowed comes from [`AccessTable::allows`], as for the calls themselves.
//! This file only names a rule.

use std::sync::Arc;

use phalanx_state_machine::command::AccessRule;

use super::AccessControl;
use super::table::{AccessTable, QUEUE_ACTIONS, bit_of};
use crate::auth::authorize::{Action, Target};

/// Whether a caller may do something, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The caller may do it.
    pub is_allowed: bool,
    /// The configuration allows this caller everything.
    pub is_administrator: bool,
    /// The first rule that allows or denies it, after the name of the user or role that has the rule.
    pub rule: Option<(String, AccessRule)>,
}

impl AccessControl {
    /// Decides whether the caller `name` may do `action` to `target`.
    #[must_use]
    pub fn decide(&self, name: &str, action: Action, target: &Target<'_>) -> Decision {
        let table = Arc::clone(&self.table.read());
        let decision = table.decide(name, action, target);
        if self.is_administrator(name) {
            return Decision { is_administrator: true, rule: None, ..decision };
        }
        decision
    }
}

impl AccessTable {
    fn decide(&self, name: &str, action: Action, target: &Target<'_>) -> Decision {
        let is_allowed = self.allows(name, action, target);
        let entries = self.entries_of(name);
        let rules = entries.iter().flat_map(|own| own.rules.iter().map(|rule| (&own.entry, rule)));
        let mut about = rules.filter(|(_, rule)| is_about(self, rule, action, target));
        let bits = |deny: bool| {
            about.clone().filter(|(_, rule)| rule.deny == deny).fold(0, |bits, (_, rule)| bits | rule.actions)
        };
        let sufficient = sufficient_bits(action, target);
        let deciding = if is_allowed {
            sufficient & !bits(true)
        } else {
            // Denying an action that the caller does not have takes nothing away, unless it is the one asked.
            let asked = if *target == Target::Cluster && action != Action::Observe {
                sufficient
            } else {
                bit_of(action)
            };
            asked | sufficient & bits(false)
        };
        let rule = about.find(|(_, rule)| rule.deny != is_allowed && rule.actions & deciding != 0);
        let rule = rule.map(|(entry, rule)| (entry.clone(), rule.clone()));
        Decision { is_allowed, is_administrator: false, rule }
    }
}

/// The actions of which any one allows `action`.
fn sufficient_bits(action: Action, target: &Target<'_>) -> u32 {
    match (target, action) {
        (Target::Cluster, Action::Observe) => AccessRule::CLUSTER | AccessRule::OBSERVE,
        (Target::Cluster, _) => AccessRule::CLUSTER,
        (Target::Namespace(_), Action::Observe) => AccessRule::ALL,
        (Target::Queue { .. }, Action::Observe) => QUEUE_ACTIONS.into_iter().fold(0, |bits, bit| bits | bit),
        _ => bit_of(action),
    }
}

/// Whether a rule counts for a target, whatever its actions are.
fn is_about(table: &AccessTable, rule: &AccessRule, action: Action, target: &Target<'_>) -> bool {
    match *target {
        Target::Cluster => rule.covers_everything(),
        Target::Queue { namespace, name } => table.applies_to(rule, namespace, name),
        Target::Namespace(namespace) if !rule.namespace.is_empty() && rule.namespace != namespace => false,
        Target::Namespace(_) if action == Action::Observe => !rule.deny,
        Target::Namespace(_) => rule.deny || rule.queue.is_empty() && rule.is_prefix,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use phalanx_state_machine::command::Access;
    use proptest::prelude::*;

    use super::*;

    fn table(rules: Vec<AccessRule>) -> AccessTable {
        let ann = Access { name: "user:ann".into(), rules, ..Access::default() };
        AccessTable::new([ann].iter(), &BTreeSet::new())
    }

    fn any_rule() -> impl Strategy<Value = AccessRule> {
        let parts = (any::<bool>(), 1..=AccessRule::ALL, "[ab]?", "q?", any::<bool>());
        parts.prop_map(|(deny, actions, namespace, queue, is_prefix)| AccessRule {
            deny,
            actions,
            namespace,
            queue,
            is_prefix,
        })
    }

    proptest! {
        #[test]
        fn the_rule_that_is_named_explains_the_decision(rules in prop::collection::vec(any_rule(), 0..6)) {
            let (denying, allowing): (Vec<_>, Vec<_>) = rules.iter().cloned().partition(|rule| rule.deny);
            let queue = Target::Queue { namespace: "a", name: "q" };
            let targets = [Target::Cluster, Target::Namespace("a"), queue];
            for target in &targets {
                for action in [Action::Send, Action::Manage, Action::Observe] {
                    let allows = |rules: Vec<AccessRule>| table(rules).allows("user:ann", action, target);
                    let decision = table(rules.clone()).decide("user:ann", action, target);
                    match (decision.is_allowed, decision.rule) {
                        (true, Some((_, rule))) => prop_assert!(allows([&denying[..], &[rule]].concat())),
                        (true, None) => prop_assert!(false, "allowed without a rule"),
                        (false, Some((_, rule))) => prop_assert!(rule.deny),
                        (false, None) => prop_assert!(!allows(allowing.clone()), "a rule denies it"),
                    }
                }
            }
        }
    }
}
