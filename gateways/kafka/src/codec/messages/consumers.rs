//! Groups of the consumer protocol (KIP-848).

use crate::codec::wire::messages;
use crate::codec::{DecodeError, Decoder, Encoder, ErrorCode, Uuid, Wire};

messages! {
    ConsumerHeartbeatRequest {
        group: String,
        member: String,
        epoch: i32,
        instance: Option<String>,
        rack: Option<String>,
        rebalance_timeout_ms: i32 = -1,
        topics: Option<Vec<String>>,
        pattern: Option<String> [1..],
        assignor: Option<String>,
        owned: Option<Vec<PartitionsById>>,
    }
    PartitionsById { id: Uuid, partitions: Vec<i32> }
    ConsumerHeartbeatResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        member: Option<String>,
        epoch: i32,
        interval_ms: i32,
        assignment: Option<Assignment>,
    }
    Assignment { topics: Vec<PartitionsById> }

    DescribeConsumersRequest { groups: Vec<String>, with_operations: bool }
    DescribeConsumersResponse { throttle_ms: i32, groups: Vec<DescribedConsumers> }
    DescribedConsumers {
        error: ErrorCode,
        message: Option<String>,
        group: String,
        state: String,
        epoch: i32,
        assignment_epoch: i32,
        assignor: String,
        members: Vec<DescribedConsumer>,
        operations: i32 = i32::MIN,
    }
    DescribedConsumer {
        member: String,
        instance: Option<String>,
        rack: Option<String>,
        epoch: i32,
        client_id: String,
        client_host: String,
        topics: Vec<String>,
        pattern: Option<String>,
        assignment: DescribedAssignment,
        target: DescribedAssignment,
        kind: i8 [1..] = 1,
    }
    DescribedAssignment { topics: Vec<AssignedTopic> }
    AssignedTopic { id: Uuid, name: String, partitions: Vec<i32> }
}

/// A struct that may be null has a byte before it.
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
