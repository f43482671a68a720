//! Authentication: verifies the signature of a request against the cluster's access keys.

pub(crate) mod account;
pub(crate) mod sender;
pub mod sigv4;

use std::time::SystemTime;

use http::request::Parts;
use phalanx_gateway::{Callers, LoginOrigin};
use tokio_util::sync::CancellationToken;

use crate::wire::errors::{
    ApiError, INVALID_CLIENT_TOKEN_ID, MISSING_AUTHENTICATION_TOKEN, SERVICE_UNAVAILABLE,
};
use sigv4::Signature;

/// Who made a request.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The caller's name in access rules; `None`: callers need not prove who they are.
    pub name: Option<String>,
    /// Id of the access key that the request names, whether it was checked or not.
    pub key_id: Option<String>,
    /// The region that the signature names.
    pub region: Option<String>,
    /// Cancelled when that key is revoked.
    pub revoked: CancellationToken,
}

/// Finds out who made a request. If callers need not prove who they are, any signature is accepted, or none.
///
/// # Errors
/// If the caller must prove who it is, and did not. The audit log then has a line.
pub fn authenticate(
    request: &Parts,
    body: &[u8],
    callers: &Callers,
    now: SystemTime,
) -> Result<Identity, ApiError> {
    let directory = callers.directory();
    if !directory.is_proof_required() {
        let signature = Signature::read(request).ok().flatten();
        let region = signature.as_ref().map(|signature| signature.region().to_owned());
        let key_id = signature.map(|signature| signature.key_id);
        return Ok(Identity { key_id, region, ..Identity::default() });
    }
    let refuse = |key_id: Option<&str>, error: ApiError| {
        callers.record_failed_login(key_id, LoginOrigin::of_request("sqs", &request.extensions));
        error
    };
    let unsigned = || {
        MISSING_AUTHENTICATION_TOKEN.with("The request must be signed with an access key of this cluster.")
    };
    let signature = Signature::read(request).and_then(|signature| signature.ok_or_else(unsigned));
    let signature = signature.map_err(|error| refuse(None, error))?;
    let key_id = Some(signature.key_id.as_str());
    let key = directory.access_key(&signature.key_id).ok_or_else(|| match directory.is_current() {
        true => refuse(key_id, unknown_key()),
        false => {
            SERVICE_UNAVAILABLE.with("The node has just started, and does not know all access keys yet.")
        }
    })?;
    signature.verify(request, body, &key.secret, now).map_err(|error| refuse(key_id, error))?;
    directory.record_login(&key.name, LoginOrigin::of_request("sqs", &request.extensions));
    let region = Some(signature.region().to_owned());
    Ok(Identity { name: Some(key.name), key_id: Some(signature.key_id), region, revoked: key.revoked })
}

/// The error for an access key that is not valid, or no longer.
pub(crate) fn unknown_key() -> ApiError {
    INVALID_CLIENT_TOKEN_ID.with("This cluster does not know the access key, or it was revoked.")
}
