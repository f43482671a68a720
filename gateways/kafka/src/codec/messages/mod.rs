//! Requests and responses, with the fields of Kafka's schemas in the announced versions.
#![allow(missing_docs, reason = "the protocol guide of Kafka describes each field")]

mod acls;
mod admin;
mod cluster;
mod connection;
mod consumers;
mod declined;
mod groups;
mod log;
mod share;
mod transactions;

pub use acls::*;
pub use admin::*;
pub use cluster::*;
pub use connection::*;
pub use consumers::*;
pub use declined::*;
pub use groups::*;
pub use log::*;
pub use share::*;
pub use transactions::*;
