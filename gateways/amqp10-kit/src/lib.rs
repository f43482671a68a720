//! What the gateways on AMQP 1.0 share.
//!
//! | Where | What belongs there |
//! |---|---|
//! | `port/`, `hosts.rs` | the handshake and the login; which gateway and namespace a client means |
//! | `connection/` | AMQP 1.0 on a socket, with a task for each link |
//! | `clients.rs` | the connections that operators see and close |
//! | `names.rs`, `topics.rs`, `mq_address.rs` | aliases, topic strings and IBM's URIs |
//! | `browse.rs` | peeks in the order of priorities |
//! | `sql/` | selectors and rules as filters of Phalanx |
//! | `message/` | an AMQP message as a message of Phalanx, and back |
//! | `send/`, `delivery/`, `transactions/` | batches; transfers and outcomes; the coordinator |
//! | `rabbitmq/` | what the gateway for AMQP 0-9-1 offers: its exchanges and queues |
//! | `service_bus_jms.rs` | what the gateway for Service Bus offers for its JMS clients |
//! | `stored_names.rs` | annotations and suffixes that several gateways store |
//! | `errors.rs` | the error of all handlers |
//!
//! This crate knows the protocol and the public API of Phalanx. It does not know what an address means.

pub mod browse;
pub mod clients;
pub mod connection;
pub mod delivery;
mod errors;
pub mod hosts;
pub mod message;
pub mod mq_address;
pub mod names;
pub mod port;
pub mod rabbitmq;
pub mod send;
pub mod service_bus;
pub mod service_bus_jms;
pub mod sql;
pub mod stored_names;
pub mod subscriber;
pub mod topics;
pub mod transactions;

pub use errors::{Condition, Error};
