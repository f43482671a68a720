//! Policies in the files of `phalanx apply`.

use phalanx_client::{Admin, Error, Extended, Policy, Queue, QueueSettings};
use phalanx_formats::settings::{SETTINGS, SettingValues};
use phalanx_proto::queue_stats::QueueSelector;
use phalanx_proto::v1::ListQueueStatsRequest;

use super::DeclaredQueue;
use super::file_form::{PATTERN, PRECEDENCE};
use super::queue::{DEAD_LETTER, dead_letter_of};

/// A policy as a file declares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredPolicy {
    /// Name of the policy.
    pub name: String,
    /// Pattern for the names of its queues.
    pub pattern: String,
    /// Precedence of the policy; the higher one wins.
    pub precedence: u32,
    /// The settings that it sets.
    pub settings: SettingValues,
}

impl DeclaredPolicy {
    /// Reads the policies of a namespace.
    pub async fn read_all(admin: &Admin) -> Result<Vec<Self>, Error> {
        let declared = |policy: &Extended<Policy>| Self {
            name: policy.name.clone(),
            pattern: policy.pattern.clone(),
            precedence: policy.precedence,
            settings: SettingValues::of(&policy.settings()),
        };
        Ok(admin.extended().policies().await?.iter().map(declared).collect())
    }

    /// Creates or replaces the policy.
    pub async fn put(&self, admin: &Admin) -> Result<(), Error> {
        let Self { name, pattern, precedence, settings } = self.clone();
        let policy =
            settings.to::<QueueSettings>().map(|settings| Policy { name, pattern, precedence, settings });
        admin.extended().put_policy(policy).await
    }

    /// Removes its dead-letter target and returns it, if `is_lost` says so.
    pub fn take_dead_letter_if(&mut self, is_lost: impl Fn(&str) -> bool) -> Option<String> {
        let target = dead_letter_of(&self.settings).filter(|target| is_lost(target))?.to_owned();
        self.settings.set(DEAD_LETTER, None);
        Some(target)
    }

    /// Declares the settings with which a queue overrides this policy, even if they have their defaults.
    pub(super) fn keep_overrides(&self, queue: &Extended<Queue>, declared: &mut DeclaredQueue) {
        let query = ListQueueStatsRequest { pattern: self.pattern.clone(), ..Default::default() };
        if !QueueSelector::new(&query).is_ok_and(|selector| selector.selects_name(&queue.name)) {
            return;
        }
        for (setting, _) in self.settings.iter() {
            if queue.policies().iter().all(|applied| setting.get(&applied.settings()).is_none()) {
                declared.settings.set(setting.key, setting.get(&queue.settings()));
            }
        }
    }

    /// All settings as text, to compare and to print.
    pub(super) fn fields(&self) -> Vec<(&'static str, String)> {
        let text = |key| self.settings.get(key).map_or("not set".to_owned(), ToString::to_string);
        let mut fields = vec![(PATTERN, self.pattern.clone()), (PRECEDENCE, self.precedence.to_string())];
        fields.extend(SETTINGS.iter().map(|setting| (setting.key, text(setting.key))));
        fields
    }
}
