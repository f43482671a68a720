//! What a missing target and the `Status` of an entity mean for the messages that the engine moves.

use phalanx_client::ExtraQueueSettings;
use phalanx_levels::Feature;

use super::{EngineSettings, Properties, Status};
use crate::Scope;

/// The status of an entity; `None` in a cluster that does not know the settings for it yet.
#[derive(Clone, Copy)]
pub(crate) struct TargetRules(Option<Status>);

impl TargetRules {
    pub(crate) fn of(scope: &Scope, properties: &Properties) -> Self {
        Self(scope.state.features.has(Feature::NamedTargets).then_some(properties.status))
    }

    pub(super) fn write(self, settings: &mut EngineSettings) {
        let Some(status) = self.0 else { return };
        let is_paused = matches!(status, Status::Disabled | Status::ReceiveDisabled);
        let refuses = matches!(status, Status::Disabled | Status::SendDisabled);
        match settings {
            EngineSettings::Queue(queue) => {
                queue.extra.targets_by_name = true;
                queue.extra.forward_paused = is_paused;
                queue.extra.refuses_forwarded = refuses;
            }
            EngineSettings::Subscription(subscription) => {
                subscription.extra.targets_by_name = true;
                subscription.extra.forward_paused = is_paused;
            }
            EngineSettings::Topic(topic) => topic.extra.refuses_forwarded = refuses,
        }
    }

    pub(super) fn write_for_dead_letters(self, settings: &mut ExtraQueueSettings) {
        settings.targets_by_name = self.0.is_some();
        settings.forward_paused = self.0 == Some(Status::Disabled);
    }
}
