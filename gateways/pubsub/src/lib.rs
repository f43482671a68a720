//! A gateway for unmodified clients of Google Cloud Pub/Sub, with gRPC and REST on one port.
//!
//! | Where | What belongs there |
//! |---|---|
//! | `listener.rs`, `http2/` | connections, and the flow control of their streams |
//! | `grpc/`, `rest/` | the two encodings of a call. Both lead to the bytes of a protobuf message |
//! | `methods.rs`, `dispatch.rs`, `shape.rs` | the table of all calls, and what precedes each handler |
//! | `login/` | authentication; key files of service accounts |
//! | `topics`, `subscriptions`, `snapshots`, `schemas`, `iam` | the resources, with a handler for each call |
//! | `objects/` | what operators see, export and apply |
//! | `publish`, `pull`, `streaming_pull`, `acks`, `push` | the path of messages |
//! | `push/upgrade/` | what only the push configs of older clusters need |
//!
//! The gateway keeps only caches and open streams, so any node can serve any client. It knows the public API
//! of Phalanx, and not the server.
#![deny(missing_docs)]

mod acks;
pub mod api;
mod body;
mod call;
mod config;
mod declarations;
mod dispatch;
mod errors;
mod fields;
mod filter;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod grpc;
mod http2;
mod iam;
mod inspect;
mod listener;
mod login;
mod lookups;
mod message;
mod methods;
mod metrics;
mod names;
mod objects;
mod publish;
mod pull;
mod push;
mod resource;
mod rest;
mod schemas;
mod shape;
mod snapshots;
mod start;
mod state;
mod streaming_pull;
mod subscriber;
mod subscriptions;
mod topics;

use call::Call;
pub use config::Settings;
pub use login::service_account::key_file;
pub use start::PubSubGateway;
use state::State;
