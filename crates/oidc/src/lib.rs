//! What nodes, the console and the command line ask of an OpenID Connect issuer.
//!
//! This crate knows nothing of access rules or clusters.

mod discovery;
mod error;
mod http;
pub mod login;

pub use discovery::{IssuerEndpoints, IssuerMetadata};
pub use error::IssuerError;
pub use http::{IssuerClient, check_url};
