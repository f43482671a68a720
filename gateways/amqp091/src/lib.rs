//! A gateway for unmodified clients of RabbitMQ: AMQP 0-9-1 and the management API.
//!
//! | Folder | What belongs there |
//! |---|---|
//! | `codec/` | frames, methods, properties and tables as bytes; pure |
//! | `message/` | conversion between AMQP and Phalanx messages; pure |
//! | `connection/` | the handshake, the socket, heartbeats and back-pressure |
//! | `channel/` | the methods of a channel: confirms, consumers, acks and transactions |
//! | `publish/` | batches on their way to queues, and direct replies |
//! | `topology/` | virtual hosts, exchanges, bindings and declared queues, and where a message goes |
//! | `users/` | logins with passwords from RabbitMQ, and tags and permissions as they were written |
//! | `amqp10/` | all this for clients of AMQP 1.0, whose links another gateway serves |
//! | `management/` | the HTTP API, a file for each kind of resource, and the import of definitions |
//! | `statistics/` | counters of what clients do, which the gateways of a cluster add up |
//! | `objects/` | what the console, the command line, `export` and `apply` see of all this |
//!
//! A publish is a send to the queues that the exchange leads to. What must outlive a connection is in the
//! cluster: queues, and records about them. So any node can serve any client.
#![deny(missing_docs)]

mod amqp10;
mod channel;
pub mod codec;
mod config;
mod connection;
mod declarations;
mod error;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod inspect;
mod limits;
mod management;
mod message;
mod metrics;
mod objects;
mod publish;
mod registry;
mod start;
mod statistics;
mod topology;
mod users;

pub use config::Settings;
pub use error::{ReplyCode, ReplyError};
pub use gateway::AmqpGateway;
pub use management::{ImportProblem, ImportReport, import_definitions, import_dev_definitions};
pub use users::permission_allows;
