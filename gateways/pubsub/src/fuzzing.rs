//! Entry points for fuzzers. Each returns whether the input was accepted, and panics when an invariant is
//! violated.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use prost_reflect::DynamicMessage;

use crate::login::service_account::Assertion;
use crate::methods;
use crate::rest::{request, route};

/// A line such as `PUT /v1/projects/p/topics/t?alt=json`, `gRPC PATH` or `Bearer TOKEN`, and then a body.
pub fn request(data: &[u8]) -> bool {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let line = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    match line.split_once(' ') {
        Some(("gRPC", path)) => grpc_message(path, body).is_some(),
        Some(("Bearer", token)) => Assertion::parse(token)
            .inspect(|assertion| assert!(assertion.verify("secret", UNIX_EPOCH).is_err(), "nobody signed it"))
            .is_some(),
        Some((http_method, target)) => rest_call(http_method, target, body).is_some(),
        None => false,
    }
}

fn grpc_message(path: &str, body: &[u8]) -> Option<()> {
    let method = methods::by_grpc_path(path)?;
    method.shape.count_elements(body).ok()?;
    let message = DynamicMessage::decode(method.descriptor.input(), Bytes::copy_from_slice(body)).ok()?;
    assert!(method.handler.is_none() || message.unknown_fields().next().is_none(), "a field was dropped");
    Some(())
}

fn rest_call(http_method: &str, target: &str, body: &[u8]) -> Option<()> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let matched = route::find(http_method, path)?;
    let message = request::transcode(&matched, query, body).ok()?.message;
    matched.method.shape.count_elements(&message).ok()?;
    DynamicMessage::decode(matched.method.descriptor.input(), message).expect("what is transcoded decodes");
    Some(())
}
