//! Lists the subscriptions and bindings of a topic, and resolves the source of a new one.

use std::ops::Bound;

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry};
use crate::command::{CreateQueue, QueueKind, Source, TopicPosition, TopicPositionKind};
use crate::limits::SUBSCRIPTIONS_MAX;
use crate::reply::Rejection;

impl Catalog {
    /// The subscriptions and bindings of a topic, in whatever state, by name; then the standalone and the
    /// draining ones.
    pub fn subscriptions<'a>(&'a self, topic: &'a QueueEntry) -> impl Iterator<Item = &'a QueueEntry> {
        let first = format!("{}/", topic.name);
        let names = self.namespaces.get(&topic.namespace).filter(|_| topic.kind() == QueueKind::Topic);
        let from = names.map(|names| names.of_all_kinds(Bound::Included(&first)));
        from.into_iter()
            .flatten()
            .take_while(move |(name, _)| name.starts_with(&first))
            .filter_map(|(_, uid)| self.queue(uid))
            .filter(|entry| entry.source.as_ref().is_some_and(|source| source.topic == topic.uid))
            .filter(|entry| !entry.is_draining())
            .chain(self.standalone_subscriptions(topic.uid))
            .chain(self.draining_subscriptions(topic.uid))
    }

    /// The topic, the conditions and the target of a new subscription or binding.
    pub(super) fn source_of(&self, command: &CreateQueue) -> Result<(QueueEntry, Source), Rejection> {
        let is_standalone = self.creates_standalone(command);
        let is_elsewhere = is_standalone && !command.topic_namespace.is_empty();
        let namespace = if is_elsewhere { &command.topic_namespace } else { &command.namespace };
        let topic = self.lookup(namespace, &command.topic);
        let topic = topic.filter(|topic| topic.kind() == QueueKind::Topic && !topic.is_deleted());
        let Some(topic) = topic else { return Err(Rejection::NotFound) };
        let short_name = command.name.strip_prefix(&topic.name).and_then(|rest| rest.strip_prefix('/'));
        if !is_standalone && short_name.is_none_or(|own| own.is_empty() || own.contains('/')) {
            return Err(Rejection::Invalid(format!(
                "a {} of topic {:?} is called {}/ and a name of its own without a slash",
                command.kind().noun(),
                topic.name,
                topic.name
            )));
        }
        let target = match command.kind() {
            QueueKind::Binding => self.find_target(topic, command)?,
            QueueKind::Queue | QueueKind::Topic | QueueKind::Subscription => 0,
        };
        let pattern = command.pattern.clone();
        let filter = command.filter.clone();
        let source = Source { topic: topic.uid, pattern, filter, target };
        let known = self.lookup(&command.namespace, &command.name);
        self.check_conditions(&source, known, command.start.as_ref())?;
        if known.is_none() && self.subscriptions(topic).count() >= SUBSCRIPTIONS_MAX {
            return Err(Rejection::Invalid(format!(
                "topic {:?} has {SUBSCRIPTIONS_MAX} subscriptions and bindings, as many as it may: delete one first",
                topic.name
            )));
        }
        self.check_backlog_start(command, topic)?;
        Ok((topic.clone(), source))
    }

    fn check_backlog_start(&self, command: &CreateQueue, topic: &QueueEntry) -> Result<(), Rejection> {
        let Some(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) }) = command.start else {
            return Ok(());
        };
        let origin = self.queue(backlog.subscription).and_then(|origin| origin.source.as_ref());
        let why = if !Feature::Standalone.is_in(self.level()) {
            "a position of an unknown kind"
        } else if command.kind() != QueueKind::Subscription || command.settings.latest_only {
            "only a subscription without latest_only can take a backlog"
        } else if origin.is_none_or(|source| source.topic != topic.uid) {
            "the backlog must be that of a subscription of the same topic"
        } else {
            return Ok(());
        };
        Err(Rejection::Invalid(why.into()))
    }
}
