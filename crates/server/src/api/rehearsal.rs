//! Applies definitions to a private in-memory catalog, so that `phalanx apply` finds conflicts between them
//! before it changes the cluster.
//!
//! A reference to an object that this catalog lacks is not checked, since a gateway may create that object.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::LEVEL;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::{
    Access, Bootstrap, CommandKind, ConfirmQueue, CreateQueue, DeletePolicy, GroupRow, NodeRow, QueueKind,
    QueueSettings, Quota, ReplicaRow, UpdateQueue,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::SCHEDULES_MAX;
use phalanx_state_machine::reply::{Rejection, Reply};
use phalanx_state_machine::wall_clock::WallClock;

use super::precheck::Refusal;
use super::queues::policies::policy_from_proto;
use crate::convert::topics::{subscription_settings_from_proto, topic_settings_from_proto};
use crate::convert::{create_command, settings_from_proto, update_command};
use crate::status;

/// The properties of a gateway's queue or topic that count towards a quota.
pub struct QuotaShare {
    /// Whether the object is a topic.
    pub is_topic: bool,
    /// The object's size limits and number of parts. A topic's are given as queue settings too.
    pub settings: v1::QueueSettings,
}

/// A simulated catalog of one namespace. Each definition is created, or replaces the one with its name.
pub struct Rehearsal {
    catalog: Catalog,
    namespace: String,
    /// The names of each queue's schedules, which a catalog does not store.
    schedules: BTreeMap<String, BTreeSet<String>>,
    /// The names that [`Self::count`] has counted.
    counted: BTreeSet<String>,
}

impl Rehearsal {
    /// An empty namespace in a cluster of this feature level; 0: the newest.
    #[must_use]
    pub fn new(namespace: &str, level: u32) -> Self {
        let group = |group| GroupRow {
            group,
            replicas: vec![ReplicaRow { replica: group + 1, node: 1, learner: false }],
            ..GroupRow::default()
        };
        let mut rehearsal = Self {
            catalog: Catalog::for_copies(),
            namespace: namespace.to_owned(),
            schedules: BTreeMap::new(),
            counted: BTreeSet::new(),
        };
        rehearsal.run(&CommandKind::Bootstrap(Bootstrap {
            cluster: Id128 { hi: 0, lo: 1 },
            nodes: vec![NodeRow { node: 1, ..NodeRow::default() }],
            groups: vec![group(0), group(1)],
            level: if level == 0 { LEVEL } else { level.min(LEVEL) },
        }));
        rehearsal
    }

    /// Sets the namespace's quota. 0 means no limit.
    pub fn limit(&mut self, queues: u64, bytes: u64) {
        let name = format!("namespace:{}", self.namespace);
        let quota = Some(Quota { queues, bytes, ..Quota::default() });
        self.run(&CommandKind::PutNewAccess(Access { name, quota, ..Access::default() }));
    }

    /// Tries a queue.
    pub fn queue(&mut self, asked: v1::CreateQueueRequest) -> Refusal {
        let create = CreateQueue {
            name: asked.name,
            settings: settings_from_proto(asked.settings),
            colocate_with: asked.colocate_with,
            ..CreateQueue::default()
        };
        self.put(create, asked.annotations, asked.declaration.as_ref())
    }

    /// Tries a topic.
    pub fn topic(&mut self, asked: v1::CreateTopicRequest) -> Refusal {
        let create = CreateQueue {
            kind: QueueKind::Topic.into(),
            name: asked.name,
            settings: topic_settings_from_proto(asked.settings.unwrap_or_default()),
            colocate_with: asked.colocate_with,
            ..CreateQueue::default()
        };
        self.put(create, asked.annotations, asked.declaration.as_ref())
    }

    /// Tries a subscription whose topic is in this namespace.
    pub fn subscription(&mut self, asked: v1::CreateSubscriptionRequest) -> Refusal {
        let create = CreateQueue {
            kind: QueueKind::Subscription.into(),
            name: format!("{}/{}", asked.topic, asked.name),
            settings: subscription_settings_from_proto(asked.settings.unwrap_or_default()),
            topic_namespace: if asked.source.is_some() { self.namespace.clone() } else { String::new() },
            topic: asked.source.map_or(asked.topic, |source| source.name),
            pattern: asked.pattern,
            filter: asked.filter,
            ..CreateQueue::default()
        };
        self.put(create, asked.annotations, asked.declaration.as_ref())
    }

    /// Tries a binding.
    pub fn binding(&mut self, asked: v1::CreateBindingRequest) -> Refusal {
        let create = CreateQueue {
            kind: QueueKind::Binding.into(),
            name: format!("{}/{}", asked.topic, asked.name),
            topic: asked.topic,
            target: asked.target,
            pattern: asked.pattern,
            filter: asked.filter,
            ..CreateQueue::default()
        };
        self.put(create, asked.annotations, None)
    }

    /// Creates or resizes a queue or topic of a gateway. Only a violation of the quota is reported.
    pub fn occupy(&mut self, name: &str, share: QuotaShare) -> Refusal {
        let namespace = self.namespace.clone();
        let name = name.to_owned();
        let settings = settings_from_proto(Some(share.settings));
        let command = if let Some(row) = self.find(&name) {
            let QueueSettings { bytes_max, body_bytes_max, .. } = settings;
            let settings = QueueSettings { bytes_max, body_bytes_max, ..row.settings.clone() };
            CommandKind::UpdateQueue(UpdateQueue {
                namespace,
                name,
                settings,
                kind: row.kind,
                ..UpdateQueue::default()
            })
        } else {
            let kind = if share.is_topic { QueueKind::Topic } else { QueueKind::Queue };
            CommandKind::CreateQueue(CreateQueue {
                namespace,
                name,
                settings,
                kind: kind.into(),
                ..CreateQueue::default()
            })
        };
        self.over_quota(&command)
    }

    /// Counts an object that takes no bytes towards the quota, once for each name. It is represented by a
    /// standalone subscription to a topic of another namespace.
    pub fn count(&mut self, name: &str) -> Refusal {
        if self.find(name).is_some() || self.counted.contains(name) {
            return None;
        }
        let topic = format!("stand-in-{}", self.counted.len());
        let topic_namespace = if self.namespace == "a" { "b" } else { "a" }.to_owned();
        self.run(&CommandKind::CreateQueue(CreateQueue {
            kind: QueueKind::Topic.into(),
            namespace: topic_namespace.clone(),
            name: topic.clone(),
            ..CreateQueue::default()
        }));
        let subscription = CreateQueue {
            kind: QueueKind::Subscription.into(),
            namespace: self.namespace.clone(),
            name: format!("/{topic}"),
            topic_namespace,
            topic,
            ..CreateQueue::default()
        };
        let refusal = self.over_quota(&CommandKind::CreateQueue(subscription));
        if refusal.is_none() {
            self.counted.insert(name.to_owned());
        }
        refusal
    }

    /// Tries a policy.
    pub fn policy(&mut self, asked: v1::Policy) -> Refusal {
        let mut policy = policy_from_proto(&self.namespace, Some(asked));
        self.clear_if_missing(&mut policy.settings.dead_letter);
        if policy.settings == QueueSettings::default() {
            return None;
        }
        self.above_level(&policy.settings).or_else(|| self.run(&CommandKind::PutPolicy(policy)))
    }

    /// Tries to delete a policy.
    pub fn delete_policy(&mut self, name: &str) -> Refusal {
        let exists = self.catalog.policies(&self.namespace).iter().any(|policy| policy.name == name);
        let delete = DeletePolicy { namespace: self.namespace.clone(), name: name.to_owned() };
        if exists { self.run(&CommandKind::DeletePolicy(delete)) } else { None }
    }

    /// Tries a schedule whose message has a body of this size.
    pub fn schedule(&mut self, queue: &str, name: &str, body_bytes: u64) -> Refusal {
        let names = self.schedules.entry(queue.to_owned()).or_default();
        if names.len() >= SCHEDULES_MAX && !names.contains(name) {
            return Some(format!("a queue may have {SCHEDULES_MAX} schedules"));
        }
        names.insert(name.to_owned());
        let row = self.find(queue)?;
        if body_bytes > row.settings.body_bytes_max {
            return Some(format!("its body is larger than the body_bytes_max of {queue:?}"));
        }
        if row.is_partitioned() {
            return Some(format!("{queue:?} is partitioned, and cannot have a schedule"));
        }
        row.source.is_some().then(|| format!("{queue:?} is a {}, which takes no sends", row.kind().noun()))
    }

    fn put(
        &mut self,
        mut create: CreateQueue,
        annotations: Option<v1::Annotations>,
        declaration: Option<&v1::Declaration>,
    ) -> Refusal {
        if let Some(why) = self.above_level(&create.settings) {
            return Some(why);
        }
        if !create.topic.is_empty() && self.find(&create.topic)?.kind() != QueueKind::Topic {
            return Some(format!("{:?} is not a topic", create.topic));
        }
        if !create.target.is_empty() && self.find(&create.target).is_none() {
            return None;
        }
        create.namespace.clone_from(&self.namespace);
        self.clear_if_missing(&mut create.settings.dead_letter);
        self.clear_if_missing(&mut create.colocate_with);
        if self.find(&create.name).is_none_or(|row| row.kind != create.kind) {
            return match create_command(create, annotations, declaration) {
                Ok(command) => self.run(&command),
                Err(invalid) => Some(invalid.message().to_owned()),
            };
        }
        let CreateQueue { namespace, name, settings, pattern, filter, kind, .. } = create;
        let update =
            UpdateQueue { namespace, name, settings, pattern, filter, kind, ..UpdateQueue::default() };
        self.run(&update_command(update, annotations.filter(|all| !all.entries.is_empty())))
    }

    fn find(&self, name: &str) -> Option<&QueueEntry> {
        self.catalog.lookup(&self.namespace, name)
    }

    fn clear_if_missing(&self, name: &mut String) {
        if self.find(name).is_none() {
            name.clear();
        }
    }

    fn above_level(&self, settings: &QueueSettings) -> Refusal {
        self.catalog.check_settings_level(settings).err().as_ref().map(text)
    }

    fn over_quota(&mut self, command: &CommandKind) -> Refusal {
        self.rejection_of(command).filter(|why| matches!(why, Rejection::OverQuota(_))).as_ref().map(text)
    }

    fn run(&mut self, command: &CommandKind) -> Refusal {
        self.rejection_of(command).as_ref().map(text)
    }

    fn rejection_of(&mut self, command: &CommandKind) -> Option<Rejection> {
        match self.catalog.apply(0, WallClock::default(), command) {
            Reply::Rejected(rejection) => Some(rejection),
            // Only what its shard has confirmed can be the target of a binding.
            Reply::Queue(row) => self.rejection_of(&CommandKind::ConfirmQueue(ConfirmQueue {
                uid: row.uid,
                version: row.version,
                dropped: false,
            })),
            _ => None,
        }
    }
}

fn text(rejection: &Rejection) -> String {
    status::from_rejection(rejection).message().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(name: &str, parts: u32) -> v1::CreateQueueRequest {
        let settings = v1::QueueSettings { parts, bytes_max: 100, body_bytes_max: 10, ..Default::default() };
        v1::CreateQueueRequest { name: name.into(), settings: Some(settings), ..Default::default() }
    }

    #[test]
    fn a_quota_refuses_only_what_exceeds_it() {
        for (queues, bytes) in [(2, 0), (0, 200)] {
            let mut rehearsal = Rehearsal::new("shop", 0);
            rehearsal.limit(queues, bytes);
            let refused = ["a", "b", "b", "c"].map(|name| rehearsal.queue(queue(name, 0)).is_some());
            assert_eq!(refused, [false, false, false, true]);
        }
    }

    #[test]
    fn what_gateways_make_counts_once_in_the_quota() {
        let share = |bytes_max| QuotaShare {
            is_topic: true,
            settings: v1::QueueSettings { bytes_max, body_bytes_max: 10, ..Default::default() },
        };
        let mut rehearsal = Rehearsal::new("shop", 0);
        rehearsal.limit(2, 200);
        let refused = [100, 201, 200].map(|bytes| rehearsal.occupy("t~0", share(bytes)).is_some());
        assert_eq!(refused, [false, true, false]);
        let refused = ["/a", "/a", "/b", "/b"].map(|name| rehearsal.count(name).is_some());
        assert_eq!(refused, [false, false, true, true]);
    }

    #[test]
    fn a_setting_needs_its_feature_level() {
        assert!(Rehearsal::new("shop", 8).queue(queue("a", 2)).unwrap().contains("feature level 9"));
        assert_eq!(Rehearsal::new("shop", 9).queue(queue("a", 2)), None);
    }

    #[test]
    fn a_schedule_must_fit_its_queue() {
        let mut rehearsal = Rehearsal::new("shop", 0);
        assert_eq!([queue("a", 0), queue("wide", 2)].map(|one| rehearsal.queue(one)), [None, None]);
        assert!(rehearsal.schedule("wide", "0", 1).unwrap().contains("partitioned"));
        assert!(rehearsal.schedule("a", "0", 11).unwrap().contains("body_bytes_max"));
        for number in (0..SCHEDULES_MAX).chain([0]) {
            assert_eq!(rehearsal.schedule("a", &number.to_string(), 10), None);
        }
        assert!(rehearsal.schedule("a", "more", 1).unwrap().contains("may have"));
    }
}
