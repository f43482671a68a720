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

    /// Writes the settings of a new entity.
    pub(super) fn write(self, settings: &mut EngineSettings) {
        self.update(settings, Status::Active, true);
    }

    /// Lifts a pause or a refusal only if the status `before` had caused it, and not if an operator has.
    /// Without `by_name`, targets that others have chosen are resolved as they were.
    pub(super) fn update(self, settings: &mut EngineSettings, before: Status, by_name: bool) {
        let Some(status) = self.0 else { return };
        let follow = |setting: &mut bool, cause: Status| {
            let applies = |status| status == Status::Disabled || status == cause;
            *setting = applies(status) || (*setting && !applies(before));
        };
        match settings {
            EngineSettings::Queue(queue) => {
                queue.extra.targets_by_name |= by_name;
                follow(&mut queue.extra.forward_paused, Status::ReceiveDisabled);
                follow(&mut queue.extra.refuses_forwarded, Status::SendDisabled);
            }
            EngineSettings::Subscription(subscription) => {
                subscription.extra.targets_by_name |= by_name;
                follow(&mut subscription.extra.forward_paused, Status::ReceiveDisabled);
            }
            EngineSettings::Topic(topic) => follow(&mut topic.extra.refuses_forwarded, Status::SendDisabled),
        }
    }

    pub(super) fn write_for_dead_letters(self, settings: &mut ExtraQueueSettings) {
        settings.targets_by_name = self.0.is_some();
        settings.forward_paused = self.0 == Some(Status::Disabled);
    }
}
