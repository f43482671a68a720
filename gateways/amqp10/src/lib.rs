//! A gateway for unmodified clients of AMQP 1.0: those of IBM MQ's AMQP channel, Qpid JMS, RabbitMQ 4 and
//! ActiveMQ Artemis.
//!
//! | Where | What belongs there |
//! |---|---|
//! | `login.rs`, `router.rs` | the caller and namespace of a connection; which handler serves a link |
//! | `client_id.rs` | one connection for a client id in the whole cluster |
//! | `send`, `receive`, `message`, `transactions` | the path of messages |
//! | `address`, `nodes`, `subscriptions`, `selector` | what a source or a target means |
//! | `default_targets` | `DLQ` and `ExpiryQueue` |
//! | `rabbitmq` | RabbitMQ's exchanges and queues |
//!
//! The gateway keeps only caches and what ends with a connection, so any node can serve any client. It knows
//! the public API of Phalanx, and not the server.
#![deny(missing_docs)]

mod address;
mod client_id;
mod config;
mod declarations;
mod default_targets;
mod inspect;
mod login;
mod message;
mod metrics;
mod nodes;
mod overrides;
mod rabbitmq;
mod receive;
mod requeues;
mod router;
mod selector;
mod send;
mod spellings;
mod start;
mod state;
mod subscriptions;
mod terminus;
mod transactions;

pub use address::NodeKind;
pub use config::{NewQueues, Settings};
use phalanx_gateway_amqp10_kit::{Condition, Error};
pub use start::Amqp10Gateway;
use state::{Scope, State};
