//! A gateway for unmodified clients of Apache Kafka.
//!
//! | Folder | What belongs there |
//! |---|---|
//! | `codec/` | requests and responses as bytes; pure |
//! | `connection/` | frames, logins, the order of responses, and which function answers a call |
//! | `api/` | a file for each call or family of calls |
//! | `health/` | which nodes have the replicas of a partition, and which of these are in sync |
//! | `partitions/` | appending to partitions, and waiting at their ends |
//! | `fetch_sessions/` | what consumers have asked for and were told, so that fetches name only changes |
//! | `topics/` | which topics exist, with which partitions and settings |
//! | `coordinator/` | consumer groups, their offsets, and transactions |
//! | `group_configs/` | settings of groups, with their defaults and bounds |
//! | `share/` | share groups: their calls, and the locks of single records |
//! | `objects/` | topics and groups for the console, the command line, `export` and `apply` |
//!
//! Partition `P` of the topic `NAME` is the topic `NAME~P` of Phalanx. Any gateway serves any partition. One
//! gateway of the cluster coordinates all groups and transactions, and keeps them in a compacted topic.
//! Record batches are in the crate `phalanx-kafka-records`.
#![deny(missing_docs)]

mod acl;
mod api;
mod brokers;
pub mod codec;
mod config;
mod connection;
mod coordinator;
mod error;
mod feature_level;
mod fetch_sessions;
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod group_configs;
mod health;
mod inspect;
mod limits;
mod metrics;
mod objects;
mod partitions;
mod share;
mod start;
mod topics;

pub use config::Settings;
pub use gateway::KafkaGateway;
