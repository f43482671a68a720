//! Which objects a rule is about: by their stored names, and by those that clients use (ADR 0088).
//!
//! A denial covers every object that a client can reach by the name, and no new object lifts it from one that
//! exists. An allowance also needs the marks of the row, and an exact one covers a single object.

use std::borrow::Cow;

use phalanx_proto::scope;
use phalanx_state_machine::catalog::client_names::{
    JMS_SUBSCRIPTION_PREFIX, KAFKA_TOPIC_PREFIX, NameForm, is_plain, stored_paths,
};
use phalanx_state_machine::command::{AccessRule, QueueKind};
use phalanx_state_machine::limits::{OWN_DEAD_LETTER_SUFFIX, TOPIC_TREE_NAME};
use phalanx_state_machine::parts::Part;

use super::object_index::IndexedRow;
use super::table::{AccessTable, EntryRules};

/// With more changed rows, checking all streams again is cheaper than comparing each row with each rule.
const COMPARED_ROWS_MAX: usize = 64;

/// A stored name, taken apart once for all rules of a caller.
pub(super) struct RuledName<'a> {
    namespace: &'a str,
    stored: &'a str,
    /// The queue of which it is a part, or else the stored name.
    whole: &'a str,
    /// `whole` without its scope, if it has one.
    unscoped: Option<String>,
    /// It only looks like a part, or like a queue's own dead-letter queue.
    is_namesake: bool,
    /// The form of the name, and what clients call it.
    client: Option<(NameForm, Cow<'a, str>)>,
    /// The stored name of the object that `client` is about: that of its topic, for a subscription.
    owner: &'a str,
    /// Without a row, it counts as the object that a gateway would store under this name.
    pub(super) may_be_created: bool,
}

impl RuledName<'_> {
    pub(super) fn form(&self) -> Option<NameForm> {
        self.client.as_ref().filter(|_| self.owner == self.whole).map(|(form, _)| *form)
    }

    /// Whether this is a Kafka group or transactional id, and the rule denies a prefix of its plain name.
    pub(super) fn is_id_under(&self, rule: &AccessRule) -> bool {
        rule.deny
            && rule.is_prefix
            && matches!(self.form(), Some(NameForm::Group | NameForm::TransactionalId))
            && is_in(rule, self.namespace)
            && self.is_called(&rule.queue, true)
    }

    pub(super) fn is_stored_as(&self, ruled: &str, is_prefix: bool) -> bool {
        let fits = |name: &str| {
            name.strip_prefix(ruled).is_some_and(|rest| {
                is_prefix || rest.is_empty() || rest == OWN_DEAD_LETTER_SUFFIX && !self.is_namesake
            })
        };
        ruled == self.stored || fits(self.whole) || self.unscoped.as_deref().is_some_and(fits)
    }

    /// Whether the rule, read as a path of Service Bus, has this name: as it is written, and in lower case.
    fn is_at_path(&self, rule: &AccessRule) -> [bool; 2] {
        let head = rule.queue.split('/').next().unwrap_or_default();
        // Most rules end here, without an allocation.
        let begins_alike = self
            .stored
            .get(..head.len())
            .is_some_and(|own| own.eq_ignore_ascii_case(head) || !head.is_ascii());
        let may_be_entity =
            head.starts_with(char::is_alphanumeric) && matches!(self.form(), None | Some(NameForm::SnsTopic));
        if !begins_alike || !may_be_entity {
            return [false; 2];
        }
        stored_paths(&rule.queue).map(|path| path != rule.queue && self.is_stored_as(&path, rule.is_prefix))
    }

    /// Whether the rule may be about this row by another name than the stored one.
    fn may_be_meant(&self, rule: &AccessRule, kind: QueueKind) -> bool {
        !self.is_stored_as(&rule.queue, rule.is_prefix)
            && (rule.queue.starts_with(KAFKA_TOPIC_PREFIX)
                && (kind == QueueKind::Topic || self.form() == Some(NameForm::Partition))
                || self.is_called(&rule.queue, rule.is_prefix)
                || self.is_at_path(rule).contains(&true))
    }

    fn is_called(&self, ruled: &str, is_prefix: bool) -> bool {
        let rest = self.client.as_ref().and_then(|(_, name)| name.strip_prefix(ruled));
        rest.is_some_and(|rest| is_prefix || rest.is_empty())
    }
}

impl AccessTable {
    pub(super) fn ruled_name<'a>(&self, namespace: &'a str, stored: &'a str) -> RuledName<'a> {
        // A namesake is not known as one before it is created.
        let is_namesake = self.namesakes.get(namespace).is_some_and(|names| names.contains(stored));
        let whole = Part::parse(stored).filter(|_| !is_namesake).map_or(stored, |part| part.whole);
        let mut owner = whole;
        let mut client = client_name(whole);
        if client.is_none() {
            let source = whole.strip_suffix(OWN_DEAD_LETTER_SUFFIX).unwrap_or(whole);
            owner = source.split('/').next().filter(|topic| !topic.is_empty()).unwrap_or(source);
            if owner != whole {
                client = client_name(owner);
            }
        }
        let unscoped = scope::strip(whole);
        RuledName { namespace, stored, whole, unscoped, is_namesake, client, owner, may_be_created: true }
    }

    /// Whether a rule of `entry` is about this name.
    pub(super) fn applies_to(&self, entry: &EntryRules, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        is_in(rule, name.namespace)
            && (name.is_stored_as(&rule.queue, rule.is_prefix)
                || self.has_object_rules && self.applies_by_client_name(entry, rule, name))
    }

    /// Whether the rule is about this name only from the feature level of object rules on.
    pub(super) fn applies_after_upgrade(
        &self,
        entry: &EntryRules,
        rule: &AccessRule,
        name: &RuledName<'_>,
    ) -> bool {
        !self.applies_to(entry, rule, name) && self.applies_by_client_name(entry, rule, name)
    }

    /// Whether a decision may have changed because these rows came or went.
    pub(super) fn depends_on(&self, rows: &[IndexedRow]) -> bool {
        let depends = |row: &IndexedRow| {
            let name = self.ruled_name(&row.namespace, &row.name);
            self.rules_in(&row.namespace).any(|rule| {
                // Under either of its names, it can take an exact rule from a namesake.
                name.is_stored_as(&rule.queue, false) || name.may_be_meant(rule, row.marks.kind)
            })
        };
        self.has_object_rules && (rows.len() > COMPARED_ROWS_MAX || rows.iter().any(depends))
    }

    /// Whether some rule may hold otherwise for this row than for its mere name.
    pub(super) fn needs_row(&self, row: &IndexedRow) -> bool {
        let name = self.ruled_name(&row.namespace, &row.name);
        self.has_object_rules
            && self.rules_in(&row.namespace).any(|rule| name.may_be_meant(rule, row.marks.kind))
    }

    fn rules_in<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a AccessRule> {
        let entries =
            self.rules.iter().filter_map(|(name, entries)| entries.iter().find(|own| own.entry == *name));
        entries.flat_map(|own| &own.rules).filter(move |rule| is_in(rule, namespace))
    }

    fn applies_by_client_name(&self, entry: &EntryRules, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        (self.applies_by_form(entry, rule, name) || self.applies_by_path(rule, name))
            && !self.spares(entry, rule, name)
            || self.applies_to_native_topic(rule, name)
    }

    /// An entry that denies the topic `orders` and allows the subscription `/orders` tells the two apart. The
    /// denied object must be the older one, or else creating a queue would lift a denial.
    fn spares(&self, entry: &EntryRules, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        let allows_it = |other: &AccessRule| {
            !other.deny && !other.is_prefix && other.queue == name.owner && is_in(other, name.namespace)
        };
        rule.deny
            && !rule.is_prefix
            && name
                .client
                .as_ref()
                .is_none_or(|(form, _)| form.kind().is_some() && *form != NameForm::Partition)
            && entry.rules.iter().any(allows_it)
            && self.objects.read().is_older(name.namespace, &rule.queue, name.owner)
    }

    /// Kafka's clients also see the topics that others have made. One of them has all messages of JMS.
    fn applies_to_native_topic(&self, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        let kind = || self.objects.read().marks(name.namespace, name.stored).map(|marks| marks.kind);
        rule.queue
            .strip_prefix(KAFKA_TOPIC_PREFIX)
            .is_some_and(|ruled| name.is_stored_as(ruled, rule.is_prefix))
            && is_plain(name.stored)
            && (rule.deny || name.stored != TOPIC_TREE_NAME)
            && kind() == Some(QueueKind::Topic)
    }

    fn applies_by_form(&self, entry: &EntryRules, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        let Some((form, _)) = name.client else { return false };
        let qualified = rule.queue.strip_prefix(KAFKA_TOPIC_PREFIX).filter(|_| form == NameForm::Partition);
        if !name.is_called(qualified.unwrap_or(&rule.queue), rule.is_prefix)
            || matches!(form, NameForm::Group | NameForm::TransactionalId) && may_be_topic_acl(entry, rule)
        {
            return false;
        }
        let objects = self.objects.read();
        let marks = objects.marks(name.namespace, name.owner);
        if rule.deny {
            // A queue named `topic:a` must not lift the denial of the topic string `a`.
            return marks.zip(form.kind()).is_none_or(|(marks, kind)| marks.kind == kind);
        }
        let is_free = |claiming| !objects.is_taken(name.namespace, &rule.queue, claiming);
        // Groups are often named like their topic, on which Kafka's clients have no use for `receive`.
        let is_for_group = form == NameForm::Group && rule.actions & AccessRule::RECEIVE != 0;
        name.owner == name.whole
            && !name.stored.starts_with(JMS_SUBSCRIPTION_PREFIX)
            && marks.map_or(name.may_be_created, |marks| form.fits(marks))
            && (rule.is_prefix
                || qualified.is_some()
                || is_free(form)
                || is_for_group && is_free(NameForm::Partition))
    }

    fn applies_by_path(&self, rule: &AccessRule, name: &RuledName<'_>) -> bool {
        let [as_written, in_lower_case] = name.is_at_path(rule);
        let is_named = as_written || in_lower_case;
        if rule.deny || !is_named {
            return is_named;
        }
        let objects = self.objects.read();
        let marks = objects.marks(name.namespace, name.stored);
        let is_object = marks.map_or(name.may_be_created, |marks| {
            marks.is_entity || as_written && marks.kind == QueueKind::Subscription
        });
        let is_taken = objects.marks(name.namespace, &rule.queue).is_some()
            || objects.renamed(name.namespace, &rule.queue).next().is_some();
        is_object && (rule.is_prefix || !is_taken)
    }
}

/// Whether the rule holds in this namespace.
pub(super) fn is_in(rule: &AccessRule, namespace: &str) -> bool {
    rule.namespace.is_empty() || rule.namespace == namespace
}

fn client_name(stored: &str) -> Option<(NameForm, Cow<'_, str>)> {
    match scope::strip(stored) {
        Some(unscoped) => NameForm::parse(&unscoped).map(|(form, name)| (form, Cow::Owned(name.to_owned()))),
        None => NameForm::parse(stored).map(|(form, name)| (form, Cow::Borrowed(name))),
    }
}

/// Kafka's ACL for a topic must not reach the group of that name. A literal one is stored as `NAME` and
/// `NAME~*`. Only a denial of `All` has `receive`, and it also has `browse`, which no group knows.
fn may_be_topic_acl(entry: &EntryRules, rule: &AccessRule) -> bool {
    if rule.is_prefix {
        return rule.actions & AccessRule::RECEIVE == 0
            || rule.deny && rule.actions & AccessRule::BROWSE != 0;
    }
    entry.rules.iter().any(|other| {
        other.is_prefix
            && other.queue.strip_suffix('~') == Some(rule.queue.as_str())
            && other.deny == rule.deny
            && other.namespace == rule.namespace
            && rule.actions & !other.actions == 0
    })
}
