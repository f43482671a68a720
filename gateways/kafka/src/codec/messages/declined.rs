//! Administration that is done in another way here. The responses have only what an error needs: their
//! arrays of `i8` are always empty.

use bytes::Bytes;

use super::QuorumListener;
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    CreateDelegationTokenRequest {
        owner_type: Option<String> [3..],
        owner_name: Option<String> [3..],
        renewers: Vec<TokenPrincipal>,
        max_lifetime_ms: i64,
    }
    TokenPrincipal { kind: String, name: String }
    CreateDelegationTokenResponse {
        error: ErrorCode,
        owner_type: String,
        owner_name: String,
        requester_type: String [3..],
        requester_name: String [3..],
        issue_ms: i64 = -1,
        expiry_ms: i64 = -1,
        max_ms: i64 = -1,
        token_id: String,
        hmac: Bytes,
        throttle_ms: i32,
    }
    RenewDelegationTokenRequest { hmac: Bytes, period_ms: i64 }
    ExpireDelegationTokenRequest { hmac: Bytes, period_ms: i64 }
    TokenExpiryResponse { error: ErrorCode, expiry_ms: i64 = -1, throttle_ms: i32 }
    DescribeDelegationTokenRequest { owners: Option<Vec<TokenPrincipal>> }
    DescribeDelegationTokenResponse { error: ErrorCode, tokens: Vec<i8>, throttle_ms: i32 }

    DescribeClientQuotasRequest { components: Vec<QuotaFilter>, is_strict: bool }
    QuotaFilter { entity_type: String, match_type: i8, name: Option<String> }
    DeclinedListResponse { throttle_ms: i32, error: ErrorCode, message: Option<String>, entries: Vec<i8> }
    AlterClientQuotasRequest { entries: Vec<QuotaChanges>, only_validates: bool }
    QuotaChanges { entity: Vec<QuotaEntity>, changes: Vec<QuotaChange> }
    QuotaEntity { entity_type: String, name: Option<String> }
    QuotaChange { key: String, float_bits: i64, removes: bool }
    AlterClientQuotasResponse { throttle_ms: i32, entries: Vec<AlteredQuota> }
    AlteredQuota { error: ErrorCode, message: Option<String>, entity: Vec<QuotaEntity> }

    DescribeScramUsersRequest { users: Option<Vec<ScramUser>> }
    ScramUser { name: String }
    AlterScramUsersRequest { deletions: Vec<ScramDeletion>, upsertions: Vec<ScramUpsertion> }
    ScramDeletion { name: String, mechanism: i8 }
    ScramUpsertion { name: String, mechanism: i8, iterations: i32, salt: Bytes, salted_password: Bytes }
    AlterScramUsersResponse { throttle_ms: i32, results: Vec<NamedOutcome> }
    NamedOutcome { name: String, error: ErrorCode, message: Option<String> }

    UpdateFeaturesRequest { timeout_ms: i32, updates: Vec<FeatureUpdate>, only_validates: bool [1..] }
    FeatureUpdate { name: String, level: i16, allows_downgrade: bool [..1], upgrade_type: i8 [1..] = 1 }
    UpdateFeaturesResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        results: Vec<NamedOutcome> [..2],
    }

    UnregisterBrokerRequest { id: i32 }
    UnregisterControllerRequest { id: i32 }
    AddRaftVoterRequest {
        cluster_id: Option<String>,
        timeout_ms: i32,
        id: i32,
        directory_id: Uuid,
        listeners: Vec<QuorumListener>,
        awaits_commit: bool [1..] = true,
    }
    RemoveRaftVoterRequest { cluster_id: Option<String>, id: i32, directory_id: Uuid }
    DeclinedResponse { throttle_ms: i32, error: ErrorCode, message: Option<String> }
}
