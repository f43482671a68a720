//! The load generator of `phalanx bench`.
//!
//! A [`load`] runs against a [`target`], which is a message system as its clients see it, while [`machine`]
//! measures what it costs. Every load is also checked: confirmed messages must arrive, once, and in the order
//! of their producer.
//!
//! This crate knows the Rust client, but neither the inside of a server nor any other system: `testing/peers`
//! has their targets.
#![deny(missing_docs)]

mod error;
pub mod limits;
pub mod load;
pub mod machine;
pub mod target;

pub use error::Error;
