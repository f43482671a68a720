//! Admin requests for features that Phalanx administers in another way.
//!
//! They are advertised so that tools can show what to use instead. They fail with `UNSUPPORTED_VERSION`, the
//! error that a client raises locally for an API that is not advertised.

use std::collections::BTreeSet;

use crate::codec::ErrorCode::{DelegationTokenAuthDisabled, InvalidRequest, UnsupportedVersion};
use crate::codec::messages::*;

const QUOTAS: &str = "Phalanx has quotas of its own: use `phalanx access limit`";
const SCRAM_USERS: &str = "Phalanx has no SCRAM users: log in with a key from `phalanx access key`";
const BROKERS: &str = "each broker is a node of Phalanx: use `phalanx cluster remove`";
const VOTERS: &str = "Phalanx chooses its voters itself: add a node, or use `phalanx cluster drain`";

pub(crate) fn describe_quotas() -> DeclinedListResponse {
    DeclinedListResponse {
        error_code: UnsupportedVersion,
        error_message: Some(QUOTAS.to_owned()),
        ..Default::default()
    }
}

pub(crate) fn alter_quotas(request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let decline = |AlterClientQuotasRequestEntry { entity, .. }| AlterClientQuotasResponseEntry {
        error_code: UnsupportedVersion,
        error_message: Some(QUOTAS.to_owned()),
        entity,
    };
    AlterClientQuotasResponse {
        entries: request.entries.into_iter().map(decline).collect(),
        throttle_time_ms: 0,
    }
}

pub(crate) fn describe_scram_users() -> DeclinedListResponse {
    DeclinedListResponse {
        error_code: UnsupportedVersion,
        error_message: Some(SCRAM_USERS.to_owned()),
        ..Default::default()
    }
}

pub(crate) fn alter_scram_users(
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut users: BTreeSet<String> = request.deletions.into_iter().map(|user| user.name).collect();
    users.extend(request.upsertions.into_iter().map(|user| user.name));
    let decline = |name| NamedResult {
        name,
        error_code: UnsupportedVersion,
        error_message: Some(SCRAM_USERS.to_owned()),
    };
    AlterUserScramCredentialsResponse {
        results: users.into_iter().map(decline).collect(),
        throttle_time_ms: 0,
    }
}

/// Delegation token responses have no error message, so they carry the error code of a Kafka cluster that has
/// tokens disabled.
pub(crate) fn create_token() -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse { error_code: DelegationTokenAuthDisabled, ..Default::default() }
}

pub(crate) fn change_token() -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse { error_code: DelegationTokenAuthDisabled, ..Default::default() }
}

pub(crate) fn describe_tokens() -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse { error_code: DelegationTokenAuthDisabled, ..Default::default() }
}

/// Fails with `INVALID_REQUEST`, because `kafka-cluster` hides the message of `UNSUPPORTED_VERSION` and exits
/// with success.
pub(crate) fn unregister() -> DeclinedResponse {
    DeclinedResponse {
        error_code: InvalidRequest,
        error_message: Some(BROKERS.to_owned()),
        throttle_time_ms: 0,
    }
}

pub(crate) fn change_voters() -> DeclinedResponse {
    DeclinedResponse {
        error_code: UnsupportedVersion,
        error_message: Some(VOTERS.to_owned()),
        throttle_time_ms: 0,
    }
}
