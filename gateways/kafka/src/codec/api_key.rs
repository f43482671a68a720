//! The calls that are announced, and the headers of their frames.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::messages::*;
use super::{ByteParts, DecodeError, Decoder, Encoder, ErrorCode, Wire};

/// The request of a call.
pub trait Request: Wire {
    /// The call.
    const KEY: ApiKey;
    /// Its response.
    type Response: Wire;
}

macro_rules! api_keys {
    ($($key:literal $name:ident $versions:expr, $flexible:expr, $request:ident => $response:ident;)*) => {
        /// A call that the gateway answers. Clients switch features on by these, so all must work.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "Kafka's names")]
        pub enum ApiKey { $($name = $key),* }

        impl ApiKey {
            /// All calls.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The versions that are announced.
            #[must_use]
            pub fn versions(self) -> RangeInclusive<i16> {
                match self { $(Self::$name => $versions),* }
            }

            /// Kafka's name of the call.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name)),* }
            }

            fn is_flexible(self, version: i16) -> bool {
                version >= match self { $(Self::$name => $flexible),* }
            }

            /// Reads a request and writes it again.
            pub(crate) fn recode(self, version: i16, body: Bytes) -> Result<Bytes, DecodeError> {
                match self {
                    $(Self::$name => {
                        Ok(encode_request(version, 0, "", &decode::<$request>(self, version, body)?))
                    })*
                }
            }
        }

        $(impl Request for $request {
            const KEY: ApiKey = ApiKey::$name;
            type Response = $response;
        })*
    };
}

const NEVER: i16 = i16::MAX;

// Key, name, versions, first flexible version. The versions are those of Kafka 3.9, since many clients choose
// theirs by a setting that names a release.
api_keys! {
    0 Produce 0..=12, 9, ProduceRequest => ProduceResponse;
    1 Fetch 0..=18, 12, FetchRequest => FetchResponse;
    2 ListOffsets 0..=11, 6, ListOffsetsRequest => ListOffsetsResponse;
    3 Metadata 0..=12, 9, MetadataRequest => MetadataResponse;
    8 OffsetCommit 0..=10, 8, OffsetCommitRequest => OffsetCommitResponse;
    9 OffsetFetch 0..=10, 6, OffsetFetchRequest => OffsetFetchResponse;
    10 FindCoordinator 0..=6, 3, FindCoordinatorRequest => FindCoordinatorResponse;
    11 JoinGroup 0..=9, 6, JoinGroupRequest => JoinGroupResponse;
    12 Heartbeat 0..=4, 4, HeartbeatRequest => HeartbeatResponse;
    13 LeaveGroup 0..=5, 4, LeaveGroupRequest => LeaveGroupResponse;
    14 SyncGroup 0..=5, 4, SyncGroupRequest => SyncGroupResponse;
    15 DescribeGroups 0..=6, 5, DescribeGroupsRequest => DescribeGroupsResponse;
    16 ListGroups 0..=5, 3, ListGroupsRequest => ListGroupsResponse;
    17 SaslHandshake 0..=1, NEVER, SaslHandshakeRequest => SaslHandshakeResponse;
    18 ApiVersions 0..=4, 3, ApiVersionsRequest => ApiVersionsResponse;
    19 CreateTopics 0..=7, 5, CreateTopicsRequest => CreateTopicsResponse;
    20 DeleteTopics 0..=6, 4, DeleteTopicsRequest => DeleteTopicsResponse;
    21 DeleteRecords 0..=2, 2, DeleteRecordsRequest => DeleteRecordsResponse;
    22 InitProducerId 0..=5, 2, InitProducerIdRequest => InitProducerIdResponse;
    24 AddPartitionsToTxn 0..=5, 3, AddPartitionsToTxnRequest => AddPartitionsToTxnResponse;
    25 AddOffsetsToTxn 0..=4, 3, AddOffsetsToTxnRequest => TxnResponse;
    26 EndTxn 0..=5, 3, EndTxnRequest => TxnResponse;
    27 WriteTxnMarkers 0..=2, 1, WriteTxnMarkersRequest => WriteTxnMarkersResponse;
    28 TxnOffsetCommit 0..=5, 3, TxnOffsetCommitRequest => TxnOffsetCommitResponse;
    29 DescribeAcls 0..=3, 2, AclFilter => DescribeAclsResponse;
    30 CreateAcls 0..=3, 2, CreateAclsRequest => CreateAclsResponse;
    31 DeleteAcls 0..=3, 2, DeleteAclsRequest => DeleteAclsResponse;
    32 DescribeConfigs 0..=4, 4, DescribeConfigsRequest => DescribeConfigsResponse;
    33 AlterConfigs 0..=2, 2, AlterConfigsRequest => AlterConfigsResponse;
    34 AlterReplicaLogDirs 0..=2, 2, AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse;
    35 DescribeLogDirs 0..=5, 2, DescribeLogDirsRequest => DescribeLogDirsResponse;
    36 SaslAuthenticate 0..=2, 2, SaslAuthenticateRequest => SaslAuthenticateResponse;
    37 CreatePartitions 0..=3, 2, CreatePartitionsRequest => CreatePartitionsResponse;
    38 CreateDelegationToken 0..=3, 2, CreateDelegationTokenRequest => CreateDelegationTokenResponse;
    39 RenewDelegationToken 0..=2, 2, RenewDelegationTokenRequest => TokenExpiryResponse;
    40 ExpireDelegationToken 0..=2, 2, ExpireDelegationTokenRequest => TokenExpiryResponse;
    41 DescribeDelegationToken 0..=3, 2, DescribeDelegationTokenRequest => DescribeDelegationTokenResponse;
    42 DeleteGroups 0..=3, 2, DeleteGroupsRequest => DeleteGroupsResponse;
    43 ElectLeaders 0..=2, 2, ElectLeadersRequest => ElectLeadersResponse;
    44 IncrementalAlterConfigs 0..=1, 1, IncrementalAlterConfigsRequest => AlterConfigsResponse;
    45 AlterPartitionReassignments 0..=1, 0, AlterReassignmentsRequest => AlterReassignmentsResponse;
    46 ListPartitionReassignments 0..=0, 0, ListReassignmentsRequest => ListReassignmentsResponse;
    47 OffsetDelete 0..=0, NEVER, OffsetDeleteRequest => OffsetDeleteResponse;
    48 DescribeClientQuotas 0..=1, 1, DescribeClientQuotasRequest => DeclinedListResponse;
    49 AlterClientQuotas 0..=1, 1, AlterClientQuotasRequest => AlterClientQuotasResponse;
    50 DescribeUserScramCredentials 0..=0, 0, DescribeScramUsersRequest => DeclinedListResponse;
    51 AlterUserScramCredentials 0..=0, 0, AlterScramUsersRequest => AlterScramUsersResponse;
    55 DescribeQuorum 0..=2, 0, DescribeQuorumRequest => DescribeQuorumResponse;
    57 UpdateFeatures 0..=2, 0, UpdateFeaturesRequest => UpdateFeaturesResponse;
    60 DescribeCluster 0..=2, 0, DescribeClusterRequest => DescribeClusterResponse;
    61 DescribeProducers 0..=0, 0, DescribeProducersRequest => DescribeProducersResponse;
    64 UnregisterBroker 0..=0, 0, UnregisterBrokerRequest => DeclinedResponse;
    65 DescribeTransactions 0..=0, 0, DescribeTransactionsRequest => DescribeTransactionsResponse;
    66 ListTransactions 0..=2, 0, ListTransactionsRequest => ListTransactionsResponse;
    // These two as in Kafka 4.0: librdkafka has only version 1 of the first.
    68 ConsumerGroupHeartbeat 0..=1, 0, ConsumerHeartbeatRequest => ConsumerHeartbeatResponse;
    69 ConsumerGroupDescribe 0..=1, 0, DescribeConsumersRequest => DescribeConsumersResponse;
    74 ListConfigResources 0..=1, 0, ListConfigResourcesRequest => ListConfigResourcesResponse;
    76 ShareGroupHeartbeat 1..=1, 0, ShareHeartbeatRequest => ConsumerHeartbeatResponse;
    77 ShareGroupDescribe 1..=1, 0, DescribeSharesRequest => DescribeSharesResponse;
    78 ShareFetch 1..=2, 0, ShareFetchRequest => ShareFetchResponse;
    79 ShareAcknowledge 1..=2, 0, ShareAckRequest => ShareAckResponse;
    80 AddRaftVoter 0..=1, 0, AddRaftVoterRequest => DeclinedResponse;
    81 RemoveRaftVoter 0..=0, 0, RemoveRaftVoterRequest => DeclinedResponse;
    90 DescribeShareGroupOffsets 0..=1, 0, ShareOffsetsRequest => ShareOffsetsResponse;
    91 AlterShareGroupOffsets 0..=0, 0, AlterShareOffsetsRequest => AlterShareOffsetsResponse;
    92 DeleteShareGroupOffsets 0..=0, 0, DeleteShareOffsetsRequest => DeleteShareOffsetsResponse;
    94 UnregisterController 0..=0, 0, UnregisterControllerRequest => DeclinedResponse;
}

/// What each request begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The call.
    pub key: ApiKey,
    /// Its version. Only that of `ApiVersions` may be one that is not announced.
    pub version: i16,
    /// The response repeats it.
    pub correlation_id: i32,
    /// What the client calls itself.
    pub client_id: String,
}

impl RequestHeader {
    /// Splits a frame, without its length, into the header and the body.
    ///
    /// # Errors
    /// The header is malformed, or the call is not announced.
    pub fn decode(frame: Bytes) -> Result<(Self, Bytes), DecodeError> {
        let mut decoder = Decoder::new(frame, 0, false);
        let (key, version) = (i16::decode(&mut decoder)?, i16::decode(&mut decoder)?);
        let key =
            *ApiKey::ALL.iter().find(|known| **known as i16 == key).ok_or(DecodeError("unknown API key"))?;
        let (correlation_id, client_id) = (Wire::decode(&mut decoder)?, Wire::decode(&mut decoder)?);
        let is_announced = key.versions().contains(&version);
        if !is_announced && key != ApiKey::ApiVersions {
            return Err(DecodeError("unknown version"));
        }
        let mut decoder =
            Decoder::new(decoder.into_rest(), version, is_announced && key.is_flexible(version));
        decoder.skip_tagged_fields()?;
        Ok((Self { key, version, correlation_id, client_id }, decoder.into_rest()))
    }

    /// Reads the body that follows this header.
    ///
    /// # Errors
    /// It is malformed.
    pub fn body<R: Request>(&self, body: Bytes) -> Result<R, DecodeError> {
        decode(self.key, self.version, body)
    }
}

/// The frame of a response, with its length, and the first error in it.
pub fn encode_response(header: &RequestHeader, response: &impl Wire) -> (ByteParts, ErrorCode) {
    let mut encoder = Encoder::new(header.version, header.key.is_flexible(header.version));
    header.correlation_id.encode(&mut encoder);
    // A client reads this response before it knows which versions there are.
    if header.key != ApiKey::ApiVersions {
        encoder.no_tagged_fields();
    }
    response.encode(&mut encoder);
    let error = encoder.first_error;
    (finish(encoder), error)
}

/// The frame of a request, with its length.
pub fn encode_request<R: Request>(version: i16, correlation_id: i32, client_id: &str, request: &R) -> Bytes {
    let mut encoder = Encoder::new(version, false);
    (R::KEY as i16).encode(&mut encoder);
    version.encode(&mut encoder);
    correlation_id.encode(&mut encoder);
    client_id.to_owned().encode(&mut encoder);
    encoder.is_flexible = R::KEY.is_flexible(version);
    encoder.no_tagged_fields();
    request.encode(&mut encoder);
    finish(encoder).to_bytes()
}

/// Reads the frame of a response, without its length. Returns its correlation id, too.
///
/// # Errors
/// It is malformed.
pub fn decode_response<R: Request>(version: i16, frame: Bytes) -> Result<(i32, R::Response), DecodeError> {
    let mut decoder = Decoder::new(frame, version, R::KEY.is_flexible(version));
    let correlation_id = i32::decode(&mut decoder)?;
    if R::KEY != ApiKey::ApiVersions {
        decoder.skip_tagged_fields()?;
    }
    Ok((correlation_id, Wire::decode(&mut decoder)?))
}

fn decode<R: Wire>(key: ApiKey, version: i16, body: Bytes) -> Result<R, DecodeError> {
    R::decode(&mut Decoder::new(body, version, key.is_flexible(version)))
}

fn finish(encoder: Encoder) -> ByteParts {
    let mut frame = encoder.output;
    let shared_bytes: usize = encoder.shared.iter().map(|(_, part)| part.len()).sum();
    let length = (frame.len() - 4 + shared_bytes) as u32;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    ByteParts::spliced(frame, encoder.shared)
}
