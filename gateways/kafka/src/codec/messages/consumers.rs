//! Groups of the consumer protocol (KIP-848).

use crate::codec::wire::messages;
use crate::codec::{DecodeError, Decoder, Encoder, ErrorCode, Uuid, Wire};

messages! {
    ConsumerGroupHeartbeatRequest {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        rebalance_timeout_ms: i32 = -1,
        subscribed_topic_names: Option<Vec<String>>,
        subscribed_topic_regex: Option<String> [1..],
        server_assignor: Option<String>,
        topic_partitions: Option<Vec<TopicIdPartitions>>,
    }
    /// Partitions by topic id: the `TopicPartitions` of the consumer and share group heartbeats, the
    /// `ForgottenTopic` of `ShareFetchRequest`, and `OffsetFetchRequestTopics` from version 10 on.
    TopicIdPartitions { topic_id: Uuid, partitions: Vec<i32> }
    /// Also `ShareGroupHeartbeatResponse`.
    ConsumerGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        member_id: Option<String>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment>,
    }
    /// The `Assignment` of a heartbeat response.
    Assignment { topic_partitions: Vec<TopicIdPartitions> }

    ConsumerGroupDescribeRequest { group_ids: Vec<String>, include_authorized_operations: bool }
    ConsumerGroupDescribeResponse { throttle_time_ms: i32, groups: Vec<DescribedConsumerGroup> }
    /// The `DescribedGroup` of `ConsumerGroupDescribeResponse`.
    DescribedConsumerGroup {
        error_code: ErrorCode,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: String,
        members: Vec<ConsumerGroupMember>,
        authorized_operations: i32 = i32::MIN,
    }
    /// The `Member` of `ConsumerGroupDescribeResponse`.
    ConsumerGroupMember {
        member_id: String,
        instance_id: Option<String>,
        rack_id: Option<String>,
        member_epoch: i32,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<String>,
        subscribed_topic_regex: Option<String>,
        assignment: DescribedAssignment,
        target_assignment: DescribedAssignment,
        member_type: i8 [1..] = 1,
    }
    /// The `Assignment` of `ConsumerGroupDescribeResponse` and `ShareGroupDescribeResponse`.
    DescribedAssignment { topic_partitions: Vec<DescribedTopicPartitions> }
    /// The `TopicPartitions` of `ConsumerGroupDescribeResponse` and `ShareGroupDescribeResponse`.
    DescribedTopicPartitions { topic_id: Uuid, topic_name: String, partitions: Vec<i32> }
}

/// A nullable struct is preceded by one byte: -1 for null, and 1 otherwise.
impl Wire for Option<Assignment> {
    fn decode(decoder: &mut Decoder) -> Result<Self, DecodeError> {
        (i8::decode(decoder)? >= 0).then(|| Assignment::decode(decoder)).transpose()
    }
    fn encode(&self, encoder: &mut Encoder) {
        self.as_ref().map_or(-1_i8, |_| 1).encode(encoder);
        if let Some(assignment) = self {
            assignment.encode(encoder);
        }
    }
}
