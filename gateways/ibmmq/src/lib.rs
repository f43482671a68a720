//! A gateway for clients of IBM MQ's messaging REST API, and the import of a queue manager's definitions.
//!
//! | Where | What belongs there |
//! |---|---|
//! | `rest/` | routes and logins, and a file for each operation |
//! | `message/` | IBM's headers and ids, to and from stored messages |
//! | `mqsc/` | what a script defines; it makes no calls |
//! | `import/` | those definitions as queues, records and bindings |
//! | `objects/` | the same for the console, the command line, `export` and `apply` |
//!
//! This crate does not know the server. Nor does it know the gateway that is IBM MQ's AMQP channel: both
//! take messages, aliases and topic strings from their kit.
#![deny(missing_docs)]

mod config;
mod declarations;
mod errors;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod import;
mod inspect;
mod limits;
mod message;
mod mqsc;
mod objects;
mod report;
mod rest;
mod start;

pub use config::Settings;
pub use mqsc::Definitions;
pub use phalanx_gateway_amqp10_kit::names::ALIAS_KIND;
pub use report::{ImportReport, Problem};
pub use start::IbmMqGateway;

const DESCRIPTION_ANNOTATION: &str = "ibmmq.description";
/// The delivery limit of a queue without a backout threshold, where IBM MQ redelivers a message indefinitely.
const DELIVERIES_UNLIMITED: u32 = u32::MAX;

fn now_ms() -> u64 {
    phalanx_client::unix_ms(std::time::SystemTime::now())
}
