//! Queues and subscriptions in the files of `phalanx apply`.

use phalanx_client::{Extended, Queue, Subscription};
use phalanx_values::settings::{SettingValues, Value};

use crate::annotations::DeclaredAnnotations;

/// Key of the setting that names a dead-letter target.
const DEAD_LETTER: &str = "dead_letter";

/// A queue or a subscription as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredQueue {
    /// Name of the queue, or of the subscription within its topic.
    pub name: String,
    /// The settings that it sets.
    pub settings: SettingValues,
    /// What programs keep with it. Left out: whatever it has.
    pub annotations: Option<DeclaredAnnotations>,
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
        Self { name: queue.name.clone(), settings, annotations: DeclaredAnnotations::of(&queue.annotations) }
    }

    /// Converts a subscription of the cluster.
    pub fn of_subscription(subscription: &Extended<Subscription>) -> Self {
        Self {
            name: subscription.name.clone(),
            settings: SettingValues::of(&subscription.settings()).without_defaults(),
            annotations: DeclaredAnnotations::of(&subscription.annotations),
        }
    }

    /// Target of its dead letters.
    pub fn dead_letter(&self) -> Option<&str> {
        if let Value::Text(target) = self.settings.get(DEAD_LETTER)? { Some(target) } else { None }
    }

    /// Removes that target.
    pub fn unset_dead_letter(&mut self) {
        self.settings.set(DEAD_LETTER, None);
    }
}
