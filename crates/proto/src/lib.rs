//! Generated gRPC code, the code with which it calls and decodes, and what nodes and clients must compute
//! alike: the checksum of a message, the conditions and orders of queues, and the conditions of nodes. There
//! is no other logic here.
//!
//! The proto files are in `proto/` at the root of the repository; they document themselves.

pub mod any_message;
pub mod books;
pub mod call;
pub mod channel;
pub mod checksum;
pub mod codec;
pub mod encoded;
pub mod encoder;
pub mod framing;
pub mod grant;
pub mod handover;
pub mod health;
pub mod lineage;
pub mod parts;
pub mod queue_stats;
pub mod scope;
pub mod secrets;
mod serve;
pub mod subject;
pub mod unbuffered;

/// The API for users: `phalanx.v1`.
pub mod v1 {
    #![allow(clippy::all, clippy::pedantic, missing_docs)]
    tonic::include_proto!("phalanx.v1");
    include!(concat!(env!("OUT_DIR"), "/phalanx.v1.clients.rs"));
    include!(concat!(env!("OUT_DIR"), "/phalanx.v1.shapes.rs"));
    include!(concat!(env!("OUT_DIR"), "/phalanx.v1.unary.rs"));

    impl std::fmt::Debug for PutAccessRequest {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.debug_struct("PutAccessRequest").field("access", &self.access).finish_non_exhaustive()
        }
    }

    impl std::fmt::Debug for CreateAccessKeyResponse {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.debug_struct("CreateAccessKeyResponse").field("id", &self.id).finish_non_exhaustive()
        }
    }
}

/// The protocol between nodes: `phalanx.raft.v1`. It is not a stable API for users.
pub mod raft {
    /// Version 1.
    pub mod v1 {
        #![allow(clippy::all, clippy::pedantic, missing_docs)]
        tonic::include_proto!("phalanx.raft.v1");
        include!(concat!(env!("OUT_DIR"), "/phalanx.raft.v1.clients.rs"));
        include!(concat!(env!("OUT_DIR"), "/phalanx.raft.v1.shapes.rs"));
        include!(concat!(env!("OUT_DIR"), "/phalanx.raft.v1.unary.rs"));
    }
}

/// All proto files as an encoded `google.protobuf.FileDescriptorSet`, for reflection and for tests of the
/// API.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The kind of the records, in the namespace `default`, that name the standby nodes of a cluster. The key is
/// the peer address; the value has the cluster's id, a space and the node's id. Its prefix keeps users out.
pub const STANDBY_RECORD_KIND: &str = "~gateway.standby";

/// In a response: the id of the cluster that the answering one has replaced by a promotion. In a request: a
/// cluster that must refuse the call.
pub const REPLACED_CLUSTER_HEADER: http::HeaderName =
    http::HeaderName::from_static("phalanx-replaced-cluster");

/// In a request, with any value: the caller is no gateway, and nobody has forced the call. The node then
/// refuses it if it would damage what gateways keep.
pub const GUARDED_HEADER: &str = "phalanx-guarded";

/// The annotation of a subscription whose consumer sends its messages on. Each line has the namespace of a
/// target, a tab, and its name. A backup that is no cut then loses none of these messages.
pub const FEEDS_ANNOTATION: &str = "phalanx.feeds";

/// Largest body of a [`v1::GatewayAnswer`], bytes.
pub const GATEWAY_ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
