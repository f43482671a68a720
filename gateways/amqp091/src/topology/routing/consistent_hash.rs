//! `x-consistent-hash`: each message goes to one destination, and equal keys to the same. Pure.
//!
//! This is weighted rendezvous hashing: each binding computes a score from the key and its destination's
//! name, and the lowest wins. So the choice needs no shared ring, and a change of one binding moves only keys
//! from or to it. Gateways of all versions must compute the same scores.

use ring::digest::{SHA256, digest};

use super::index::{BindingIndex, Target};
use crate::codec::{Properties, routing_key};
use crate::topology::arguments::{self, Arguments};
use crate::topology::errors::{Result, precondition_failed};

pub(super) const HASH_HEADER: &str = "hash-header";
pub(super) const HASH_PROPERTY: &str = "hash-property";

/// The binding that gets a message.
pub(super) fn choose<'a>(
    index: &'a BindingIndex,
    exchange: &Arguments,
    routing_key: &str,
    properties: &Properties,
) -> Option<&'a Target> {
    let key = key_hash(exchange, routing_key, properties);
    let draws = index.all().map(|target| (draw(key, target), target));
    draws.min_by(|(left, _), (right, _)| left.total_cmp(right)).map(|(_, target)| target)
}

/// The routing key of a binding is its weight.
pub(super) fn check_weight(key: &str) -> Result<()> {
    match key.parse::<i64>() {
        Ok(1..) => Ok(()),
        Ok(_) => Err(precondition_failed("The binding key must be greater than 0")),
        Err(_) => Err(precondition_failed(format!("The binding key must be an integer: <<{key:?}>>"))),
    }
}

pub(super) fn check_arguments(exchange: &Arguments) -> Result<()> {
    let why = match (exchange.get(HASH_HEADER), exchange.get(HASH_PROPERTY)) {
        (Some(_), Some(_)) => format!("{HASH_HEADER} and {HASH_PROPERTY} are mutually exclusive"),
        (Some(name), _) if !name.is_string() => format!("{HASH_HEADER} must be the name of a header"),
        (_, Some(name)) if !matches!(name.as_str(), Some("message_id" | "correlation_id" | "timestamp")) => {
            format!("Unsupported property: {name}")
        }
        _ => return Ok(()),
    };
    Err(precondition_failed(why))
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*digest(&SHA256, bytes).as_ref().first_chunk().expect("a digest has 32 bytes"))
}

/// Messages that lack the header or property all go the same way, as in RabbitMQ.
fn key_hash(exchange: &Arguments, routing_key: &str, properties: &Properties) -> u64 {
    if let Some(name) = arguments::text(exchange, HASH_HEADER) {
        let value = properties.headers.as_ref().and_then(|headers| headers.get(name));
        return hash(value.map(arguments::to_json).unwrap_or_default().to_string().as_bytes());
    }
    match arguments::text(exchange, HASH_PROPERTY) {
        Some("message_id") => hash(properties.message_id.as_deref().unwrap_or_default()),
        Some("correlation_id") => hash(properties.correlation_id.as_deref().unwrap_or_default()),
        Some(_) => hash(&properties.timestamp.unwrap_or_default().to_be_bytes()),
        None => hash(routing_key::binary(routing_key).as_deref().unwrap_or(routing_key.as_bytes())),
    }
}

/// Exponentially distributed with the weight as its rate, so it is the lowest in proportion to the weight.
fn draw(key: u64, target: &Target) -> f64 {
    // The finalizer of SplitMix64.
    let mut bits = key ^ target.name_hash;
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let uniform = (bits ^ (bits >> 31)) as f64 / u64::MAX as f64;
    -uniform.ln() / target.weight as f64
}
