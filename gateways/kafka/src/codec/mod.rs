//! Kafka's requests and responses as bytes. Pure.
//!
//! Only the versions in [`ApiKey`] are known. Messages can be written and read, so tests use them as a
//! client.

mod api_key;
mod byte_parts;
mod error_code;
pub mod messages;
mod wire;

pub use api_key::{ApiKey, Request, RequestHeader, decode_response, encode_request, encode_response};
pub use byte_parts::ByteParts;
pub use error_code::ErrorCode;
pub use wire::{DecodeError, Decoder, Encoder, Uuid, Wire};
