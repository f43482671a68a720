//! The limits of a request's body, in both encodings.

use std::io::Read as _;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::StatusCode;
use tonic::Status;

/// A request as protobuf, bytes.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 * 1024 * 1024;
/// A request as JSON, in which data takes a third more, bytes.
pub(crate) const JSON_BYTES_MAX: usize = 16 * 1024 * 1024;

pub(crate) fn gunzip(compressed: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let mut bytes = Vec::new();
    let read = MultiGzDecoder::new(compressed).take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Status::invalid_argument(format!("The request is not valid gzip: {error}.")))?;
    if bytes.len() > bytes_max {
        return Err(too_large());
    }
    bytes.shrink_to_fit();
    Ok(bytes.into())
}

/// The status for an oversized request. Other gRPC servers use `RESOURCE_EXHAUSTED`, but publishers would
/// retry that.
pub(crate) fn too_large() -> Status {
    Status::invalid_argument(format!("The request is larger than the limit of {REQUEST_BYTES_MAX} bytes."))
}

pub(crate) fn timed_out() -> Status {
    Status::deadline_exceeded("The request took too long to arrive.")
}

/// A refusal of the kit's HTTP server.
pub(crate) fn refusal(status: StatusCode) -> Status {
    match status {
        StatusCode::PAYLOAD_TOO_LARGE => too_large(),
        StatusCode::REQUEST_TIMEOUT => timed_out(),
        StatusCode::SERVICE_UNAVAILABLE => Status::unavailable("Too many large calls are open. Try again."),
        _ => Status::invalid_argument("The body of the request is malformed."),
    }
}
