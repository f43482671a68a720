//! Determines which settings the sender of an update knows, so that an older client does not clear newer
//! settings by omitting them (ADR 0052).

use std::ops::RangeInclusive;

use phalanx_levels::{LEVEL, RELEASED_LEVELS};
use phalanx_proto::v1::KnownSettings;
use phalanx_state_machine::command::SETTING_RULES;
use tonic::metadata::MetadataMap;

use super::AdminApi;
use crate::auth::caller::Listener;

/// The feature level of the last release whose requests do not say what they know.
const SILENT_LEVEL_MAX: u32 = RELEASED_LEVELS[2];

/// The user agents of the released Rust clients and command lines. Two releases have the version 0.1.
const RELEASED_AGENTS: [(&str, KnownSettings); 2] = [
    ("phalanx-rust/0.1.", KnownSettings { level: 1, level_max: RELEASED_LEVELS[1] }),
    ("phalanx-rust/0.2.", KnownSettings { level: SILENT_LEVEL_MAX, level_max: 0 }),
];

impl AdminApi {
    /// The settings that the sender knows: as the request states, or else as inferred from its user agent.
    /// Store the result in the request, because the leader does not see the user agent of a forwarded call.
    pub(in crate::api) fn known_settings(
        &self,
        said: Option<KnownSettings>,
        metadata: &MetadataMap,
    ) -> KnownSettings {
        if let Some(said) = said {
            return said;
        }
        if self.listener == Listener::Peer {
            // An older node has forwarded it. The gateways of that node rely on clearing what they know.
            return KnownSettings { level: SILENT_LEVEL_MAX, level_max: 0 };
        }
        let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        let released = RELEASED_AGENTS.into_iter().find(|(name, _)| agent.contains(*name));
        released.map_or(KnownSettings { level: 1, level_max: SILENT_LEVEL_MAX }, |(_, known)| known)
    }
}

/// Whether the sender knows every setting. Its level may be below the newest, since not each adds a setting.
pub(super) fn knows_all_settings(known: Option<KnownSettings>) -> bool {
    let level = *known_levels(known).start();
    SETTING_RULES.iter().all(|rule| rule.level <= level)
}

/// The feature levels that the sender may have.
pub(in crate::api) fn known_levels(known: Option<KnownSettings>) -> RangeInclusive<u32> {
    let KnownSettings { level, level_max } = known.unwrap_or_default();
    level.min(LEVEL)..=level.max(level_max).min(LEVEL)
}

/// Logs the settings that an update clears because its sender's version was guessed, so that an operator can
/// set them again. Call it before the proposal, which may take effect even if its call fails or is cancelled.
pub(in crate::api) fn warn_of_cleared(namespace: &str, name: &str, is_policy: bool, cleared: &[&str]) {
    if !cleared.is_empty() {
        tracing::warn!(
            namespace,
            name,
            is_policy,
            settings = %cleared.join(", "),
            "an older program's update is taken to clear settings that it may not know: check them"
        );
    }
}
