//! Which settings the sender of an update knows (ADR 0052).

use std::any::Any;
use std::ops::RangeInclusive;

use phalanx_proto::v1::{self, KnownSettings};
use phalanx_state_machine::feature_level::LEVEL;
use tonic::Response;
use tonic::metadata::MetadataMap;

use super::{AdminCall, echo_marks};
use crate::auth::caller::Listener;
use crate::routing::node_state::NodeState;

/// The feature level of the release 80a86269, which also brought annotations.
const SECOND_RELEASE_LEVEL: u32 = 8;
/// The feature level of f1fe735b, the last release whose requests do not say what they know.
pub(super) const SILENT_LEVEL_MAX: u32 = 9;

/// Parts of user agents. The first that matches counts.
const AGENTS: [(&str, SettingsSender); 9] = [
    ("phalanx-rust/0.1.", SettingsSender::Early),
    ("phalanx-rust/0.2.", SettingsSender::LastSilent),
    ("phalanx-python/", SettingsSender::Other),
    ("grpc-python-asyncio/", SettingsSender::ReleasedPython),
    ("grpc-python/", SettingsSender::Preserving),
    ("grpc-go/", SettingsSender::Preserving),
    ("grpc-java", SettingsSender::Preserving),
    ("grpc-dotnet/", SettingsSender::Preserving),
    ("grpc-c++/", SettingsSender::Preserving),
];

/// The kind of program that has sent a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SettingsSender {
    /// The Rust client of one of the two releases with the version 0.1.
    Early,
    /// The Rust client of f1fe735b, or an older node, whose gateways rely on clearing what they know.
    LastSilent,
    /// The Python client of any release. Only [`echo_marks`] tell them apart.
    ReleasedPython,
    /// Generated code that keeps the unknown fields of a message that it has read.
    Preserving,
    Other,
}

/// Where the settings of an update come from.
#[derive(Clone, Copy)]
enum SettingsOrigin {
    /// A response, and its mark has come back.
    Echoed,
    /// A response, since they spell out the defaults.
    Read,
    /// The program itself.
    Built,
}

impl SettingsOrigin {
    /// `defaults` are never 0 in a response. The program may have reset every third of them.
    fn of(is_marked: bool, defaults: &[u64]) -> Self {
        if is_marked {
            Self::Echoed
        } else if defaults.iter().filter(|value| **value == 0).count() * 3 <= defaults.len() {
            Self::Read
        } else {
            Self::Built
        }
    }
}

impl SettingsSender {
    pub(super) fn of(listener: Listener, metadata: &MetadataMap) -> Self {
        if listener == Listener::Peer {
            return Self::LastSilent;
        }
        let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        AGENTS.into_iter().find(|(name, _)| agent.contains(*name)).map_or(Self::Other, |(_, sender)| sender)
    }

    /// Removes the marks from a request, and has it say what its sender knows. The leader cannot do that,
    /// because it does not see the user agent of a forwarded call.
    pub(super) fn fill_in(self, state: &NodeState, request: &mut dyn Any) {
        let is_marked = self == Self::ReleasedPython && echo_marks::remove(state, request);
        if let Some(asked) = request.downcast_mut::<v1::UpdateQueueRequest>() {
            let sent = asked.settings.clone().unwrap_or_default();
            let defaults = [
                sent.lease_ms,
                sent.resume_ms,
                sent.length_max,
                sent.bytes_max,
                sent.body_bytes_max,
                sent.dedup_window_ms,
            ];
            let origin = SettingsOrigin::of(is_marked, &defaults);
            asked.known = asked.known.or(Some(self.knows(origin, asked.annotations.is_some())));
        } else if let Some(asked) = request.downcast_mut::<v1::UpdateTopicRequest>() {
            let sent = asked.settings.clone().unwrap_or_default();
            let defaults = [sent.length_max, sent.bytes_max, sent.body_bytes_max, sent.dedup_window_ms];
            let origin = SettingsOrigin::of(is_marked, &defaults);
            asked.known = asked.known.or(Some(self.knows(origin, asked.annotations.is_some())));
        } else if let Some(asked) = request.downcast_mut::<v1::UpdateSubscriptionRequest>() {
            let sent = asked.settings.clone().unwrap_or_default();
            let origin = SettingsOrigin::of(is_marked, &[sent.lease_ms, sent.resume_ms]);
            asked.known = asked.known.or(Some(self.knows(origin, asked.annotations.is_some())));
        } else if let Some(asked) = request.downcast_mut::<v1::PutPolicyRequest>() {
            asked.known = asked.known.or(Some(self.knows(SettingsOrigin::Built, false)));
        }
    }

    fn knows(self, origin: SettingsOrigin, has_annotations: bool) -> KnownSettings {
        let level = if has_annotations { SECOND_RELEASE_LEVEL } else { 1 };
        match (self, origin) {
            (Self::LastSilent, _)
            | (_, SettingsOrigin::Echoed)
            | (Self::Preserving, SettingsOrigin::Read) => {
                KnownSettings { level: SILENT_LEVEL_MAX, level_max: 0 }
            }
            (Self::Early, _) | (Self::ReleasedPython, SettingsOrigin::Read) => {
                KnownSettings { level, level_max: SECOND_RELEASE_LEVEL }
            }
            _ => KnownSettings { level, level_max: SILENT_LEVEL_MAX },
        }
    }
}

impl<Q> AdminCall<'_, Q> {
    /// The response, with the marks by which a later update of this caller is recognised.
    pub(in crate::api) fn marked<A: Any>(&self, mut response: Response<A>) -> Response<A> {
        if self.sender == SettingsSender::ReleasedPython {
            echo_marks::add(response.get_mut());
        }
        response
    }
}

/// The feature levels that the sender may have.
pub(in crate::api) fn known_levels(known: Option<KnownSettings>) -> RangeInclusive<u32> {
    let KnownSettings { level, level_max } = known.unwrap_or_default();
    level.min(LEVEL)..=level.max(level_max).min(LEVEL)
}
