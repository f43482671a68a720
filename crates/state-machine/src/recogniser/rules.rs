//! Recognises access rules that are written in the terms of one protocol.

use super::NameForm;
use super::stored::{KAFKA_TOPIC_PREFIX, MQ_ALIAS_RECORD_KIND, MQ_TOPIC_RECORD_KIND};
use crate::catalog::Catalog;
use crate::command::{AccessRule, QueueKind};

/// The name or prefix in a rule that is only about the topics which Kafka's clients see.
#[inline]
#[must_use]
pub fn log_topic_of_rule(rule: &AccessRule) -> Option<&str> {
    rule.queue.strip_prefix(KAFKA_TOPIC_PREFIX)
}

/// Whether the rule may be a Kafka ACL for a topic, which must not match the consumer group of the same name.
/// A literal ACL is stored as `NAME` and `NAME~*`. A topic's ACL has `receive` only if it denies `All`, and
/// then it also has `browse`, which does not exist for groups. `rules` are all rules of its user or role.
#[must_use]
pub fn may_be_topic_acl(rules: &[AccessRule], rule: &AccessRule) -> bool {
    if rule.is_prefix {
        return rule.actions & AccessRule::RECEIVE == 0
            || rule.deny && rule.actions & AccessRule::BROWSE != 0;
    }
    rules.iter().any(|other| {
        other.is_prefix
            && other.queue.strip_suffix('~') == Some(rule.queue.as_str())
            && other.deny == rule.deny
            && other.namespace == rule.namespace
            && rule.actions & !other.actions == 0
    })
}

impl Catalog {
    /// What rules call the target of an alias or topic object of IBM MQ. A queue of that name hides it.
    #[must_use]
    pub fn alias_target(&self, namespace: &str, name: &str) -> Option<String> {
        if self.lookup(namespace, name).is_some() {
            return None;
        }
        let read = |kind: &str, key: &str| {
            self.record(namespace, kind, key).map(|(_, row)| String::from_utf8_lossy(&row.value).into_owned())
        };
        let alias = read(MQ_ALIAS_RECORD_KIND, name).unwrap_or_default();
        if let Some(queue) = alias.strip_prefix("queue:") {
            return Some(queue.to_owned());
        }
        let string = read(MQ_TOPIC_RECORD_KIND, alias.strip_prefix("topic:").unwrap_or(name))?;
        let is_native = self.lookup(namespace, &string).is_some_and(|row| row.kind() == QueueKind::Topic);
        Some(if is_native { string } else { NameForm::TopicString.stored_name(&string) })
    }
}
