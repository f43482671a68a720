//! The fields of `google.pubsub.v1` that a load needs. Texts that it only passes on are bytes.

use prost::Message;
use prost::bytes::Bytes;

/// A subscription. Without `topic`, also a topic, and the request to delete either.
#[derive(Message)]
pub struct Resource {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub topic: String,
}

#[derive(Message)]
pub struct PubsubMessage {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}

#[derive(Message)]
pub struct PublishRequest {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, repeated, tag = "2")]
    pub messages: Vec<PubsubMessage>,
}

#[derive(Message)]
pub struct StreamingPullRequest {
    #[prost(string, tag = "1")]
    pub subscription: String,
    #[prost(int32, tag = "5")]
    pub stream_ack_deadline_seconds: i32,
    #[prost(int64, tag = "7")]
    pub max_outstanding_messages: i64,
    #[prost(int64, tag = "10")]
    pub protocol_version: i64,
}

#[derive(Message)]
pub struct StreamingPullResponse {
    #[prost(message, repeated, tag = "1")]
    pub received_messages: Vec<ReceivedMessage>,
}

#[derive(Message)]
pub struct ReceivedMessage {
    #[prost(bytes = "bytes", tag = "1")]
    pub ack_id: Bytes,
    #[prost(message, required, tag = "2")]
    pub message: PubsubMessage,
}

#[derive(Message)]
pub struct AcknowledgeRequest {
    #[prost(string, tag = "1")]
    pub subscription: String,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub ack_ids: Vec<Bytes>,
}
