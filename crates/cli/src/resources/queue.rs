//! Queues and subscriptions in the files of `phalanx apply`.

use phalanx_client::{Declaration, Extended, Queue, StandaloneSubscription, Subscription};
use phalanx_formats::settings::{SettingValues, Value};

use crate::annotations::DeclaredAnnotations;

/// Key of the setting that names a dead-letter target.
pub const DEAD_LETTER: &str = "dead_letter";

/// A queue or a subscription as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredQueue {
    /// Name of the queue, or of the subscription within its topic.
    pub name: String,
    /// The settings that it sets.
    pub settings: SettingValues,
    /// Metadata of other programs. `None` keeps the existing annotations.
    pub annotations: Option<DeclaredAnnotations>,
    /// For a queue: the queue or topic on whose shard it is created.
    pub colocate_with: Option<String>,
    /// What it is. This is fixed at creation. `None`: the file does not say.
    pub declaration: Option<Declaration>,
}

/// A standalone subscription as a file declares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredStandalone {
    /// Its topic.
    pub source: DeclaredSource,
    /// Its name and settings.
    pub subscription: DeclaredQueue,
}

/// The topic of a standalone subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredSource {
    /// Name of the topic; empty if it was deleted.
    pub topic: String,
    /// Namespace of the topic; empty if it is that of the subscription.
    pub namespace: String,
}

impl DeclaredStandalone {
    /// Converts a standalone subscription of the cluster.
    pub fn of(one: StandaloneSubscription) -> Self {
        let source = one.topic.map(|topic| DeclaredSource { topic: topic.name, namespace: topic.namespace });
        let mut source = source.unwrap_or_default();
        source.make_relative_to(&one.subscription.namespace);
        Self { source, subscription: DeclaredQueue::of_subscription(&one.subscription) }
    }
}

impl DeclaredSource {
    /// Clears the topic's namespace if it equals `namespace`.
    pub fn make_relative_to(&mut self, namespace: &str) {
        if self.namespace == namespace {
            self.namespace.clear();
        }
    }
}

impl DeclaredQueue {
    /// Converts a queue of the cluster. Settings that come from policies are left out, so that a file does
    /// not change them.
    pub fn of(queue: &Extended<Queue>) -> Self {
        let mut settings = SettingValues::of(&queue.settings()).without_defaults();
        for policy in queue.policies() {
            for (setting, _) in SettingValues::of(&policy.settings()).iter() {
                settings.set(setting.key, None);
            }
        }
        Self {
            name: queue.name.clone(),
            settings,
            annotations: DeclaredAnnotations::of(&queue.annotations),
            colocate_with: None,
            declaration: Some(queue.declaration().clone()),
        }
    }

    /// Converts a subscription of the cluster.
    pub fn of_subscription(subscription: &Extended<Subscription>) -> Self {
        Self {
            name: subscription.name.clone(),
            settings: SettingValues::of(&subscription.settings()).without_defaults(),
            annotations: DeclaredAnnotations::of(&subscription.annotations),
            colocate_with: None,
            declaration: Some(subscription.declaration().clone()),
        }
    }

    /// Target of its dead letters.
    pub fn dead_letter(&self) -> Option<&str> {
        dead_letter_of(&self.settings)
    }

    /// Removes the dead-letter target.
    pub fn unset_dead_letter(&mut self) {
        self.settings.set(DEAD_LETTER, None);
    }
}

pub(super) fn dead_letter_of(settings: &SettingValues) -> Option<&str> {
    if let Value::Text(target) = settings.get(DEAD_LETTER)? { Some(target) } else { None }
}
