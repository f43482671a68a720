//! Kafka's feature flags (KIP-584) in `ApiVersions`, and `UpdateFeatures`. The flags are derived from the
//! cluster's feature level.

use phalanx_client::AccessAction;
use phalanx_levels::Feature;

use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// The level of `transaction.version`. With 2, producers use the transactions of KIP-890.
const TRANSACTION_VERSION: i16 = 2;
/// The newest Kafka release for which all versions of each advertised API are supported. UIs display it, and
/// choose their requests by it.
pub(super) const RELEASE: &str = "3.9-IV0";
/// The level of `metadata.version` that stands for [`RELEASE`].
const METADATA_VERSION: i16 = 21;

struct Flag {
    name: &'static str,
    /// The feature's version while the cluster is below `level`. 0 means disabled.
    lowest: i16,
    highest: i16,
    /// The cluster's feature level at which the feature reaches its highest version.
    level: u32,
}

const FEATURES: [Flag; 4] = [
    Flag { name: "group.version", lowest: 0, highest: 1, level: Feature::ConsumerProtocol.level() },
    Flag { name: "metadata.version", lowest: METADATA_VERSION, highest: METADATA_VERSION, level: 0 },
    Flag { name: "share.version", lowest: 0, highest: 2, level: Feature::Kafka4Features.level() },
    Flag {
        name: "transaction.version",
        lowest: 0,
        highest: TRANSACTION_VERSION,
        level: Feature::Kafka4Features.level(),
    },
];

pub(crate) async fn announce(gateway: &GatewayState, version: i16, response: &mut ApiVersionsResponse) {
    // Clients from before version 4 fail on a range that begins at 0 (KAFKA-17011).
    let readable = FEATURES.iter().filter(|feature| version >= 4 || feature.lowest > 0);
    response.supported_features.extend(readable.map(|feature| SupportedFeatureKey {
        name: feature.name.to_owned(),
        min_version: feature.lowest,
        max_version: feature.highest,
    }));
    if let Some(level) = gateway.health.feature_level().await {
        // The client's next request may rely on the level.
        gateway.features.raise(level);
        response.finalized_features_epoch = level.into();
        response.finalized_features = finalized(level);
    }
}

/// `UpdateFeatures`. Succeeds only if every feature already has the requested level.
pub(crate) async fn update(session: &Session, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let checked = async {
        if !session.allows_for_cluster(AccessAction::Cluster) {
            return Err(ErrorCode::ClusterAuthorizationFailed.into());
        }
        let current =
            finalized(session.gateway.health.feature_level().await.ok_or(ErrorCode::RequestTimedOut)?);
        let is_current = |update: &FeatureUpdateKey| {
            let feature = current.iter().find(|feature| feature.name == update.feature);
            feature.map_or(0, |feature| feature.max_version_level) == update.max_version_level
        };
        if request.feature_updates.iter().all(is_current) {
            return Ok(());
        }
        let advice = "features follow the feature level of Phalanx, which `phalanx cluster upgrade` raises";
        Err(Refusal::new(ErrorCode::InvalidUpdateVersion, advice))
    };
    let (error_code, error_message) = Refusal::split(checked.await);
    let outcome = |FeatureUpdateKey { feature: name, .. }| NamedResult {
        name,
        error_code,
        error_message: error_message.clone(),
    };
    let results = request.feature_updates.into_iter().map(outcome).collect();
    UpdateFeaturesResponse { throttle_time_ms: 0, error_code, error_message, results }
}

/// The finalized features at a feature level. As in Kafka, disabled features are omitted.
fn finalized(level: u32) -> Vec<FinalizedFeatureKey> {
    let finalize = |feature: &Flag| {
        let version = if level >= feature.level { feature.highest } else { feature.lowest };
        FinalizedFeatureKey {
            name: feature.name.to_owned(),
            max_version_level: version,
            min_version_level: version,
        }
    };
    FEATURES.iter().map(finalize).filter(|feature| feature.max_version_level > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_off_until_all_nodes_have_it() {
        let names = |level| finalized(level).into_iter().map(|feature| feature.name).collect::<Vec<_>>();
        assert_eq!(names(8), ["metadata.version"]);
        assert_eq!(names(9), ["group.version", "metadata.version"]);
        assert_eq!(names(10)[2], "share.version");
    }
}
