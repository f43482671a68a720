//! A gateway for unmodified clients of Azure Service Bus: AMQP 1.0, also over WebSocket, and the
//! administration API.
//!
//! | Where | What belongs there |
//! |---|---|
//! | `listener.rs` | what the ports serve, and how its clients are known on a shared one |
//! | `router/` | which handler serves a link; the link pairs for requests and responses |
//! | `auth/` | SAS tokens, and authentication of links and HTTP requests |
//! | `send`, `receive`, `locks`, `message` | the path of messages |
//! | `jms.rs`, `rest/` | entities for the clients of JMS; messages over HTTP |
//! | `sessions`, `transactions`, `management` | sessions, the coordinator, and `$management` |
//! | `address.rs`, `entity`, `rules` | queues, topics, subscriptions and their rules as objects of Phalanx |
//! | `objects/` | what operators see, export and apply |
//! | `admin`, `emulator` | the administration API; the `Config.json` of Microsoft's emulator |
//! | `upgrade/` | what a higher feature level means for the entities that exist |
//!
//! The gateway keeps only caches and what ends with a connection, so any node can serve any client. It knows
//! the public API of Phalanx, and not the server.
#![deny(missing_docs)]

mod address;
mod admin;
mod auth;
mod config;
mod declarations;
mod dev;
mod emulator;
mod entity;
mod errors;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod health;
mod inspect;
mod jms;
mod listener;
mod locks;
mod management;
mod message;
mod metrics;
mod objects;
mod receive;
mod rest;
mod router;
mod rules;
mod send;
mod sessions;
mod start;
mod state;
mod transactions;
mod upgrade;
mod xml;

pub use config::Settings;
pub use dev::EmulatorConfig;
pub use entity::Tier;
use phalanx_gateway_amqp10_kit::{Condition, Error, connection};
pub use start::{ServiceBusGateway, connection_string};
use state::{Scope, State};
