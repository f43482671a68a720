//! Authentication. A token identifies a caller for certain paths and a limited time. The access rules decide
//! what the caller may do there. Without access rules, tokens are not checked.

mod grant;
mod grants;
mod sas;
mod verify;

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use phalanx_gateway::{Caller, LoginOrigin};

use crate::address::{Address, strip_segment};
use crate::entity::Right;
use crate::{Error, Scope, State};
pub(crate) use grant::Need;
pub(crate) use grants::Grants;
pub(crate) use sas::SasToken;
pub(crate) use verify::claimed_path;

/// What the audit log calls this gateway.
pub(crate) const PROTOCOL: &str = "servicebus";

/// The caller whom the token in `header` proves for `path`, which is decoded.
pub(crate) async fn authorize_http(
    state: &Arc<State>,
    request: &Request<Bytes>,
    header: &str,
    path: &str,
) -> Result<Scope, Error> {
    let path = path.trim_matches('/');
    let need = Need { path: path.to_lowercase(), owner: owner_of(path), right: Some(Right::Manage) };
    authorize_request(state, request, header, &need).await
}

/// The caller whom the token in `header` proves for this need.
pub(crate) async fn authorize_request(
    state: &Arc<State>,
    request: &Request<Bytes>,
    header: &str,
    need: &Need,
) -> Result<Scope, Error> {
    let text = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
    let namespace = state.settings.namespace_of(text("host").unwrap_or_default());
    let anonymous = Scope::new(state, namespace, Caller::default());
    if !state.callers.directory().is_proof_required() {
        return Ok(anonymous);
    }
    let token = text(header)
        .ok_or_else(|| Error::unauthorized(format!("MissingToken: the request has no header {header}.")))?;
    let origin = LoginOrigin::of_request(PROTOCOL, request.extensions());
    let grant = Box::pin(verify::verify(&anonymous, token, need, origin)).await?;
    Ok(anonymous.with_caller(grant.caller))
}

/// The queue or topic that a path of the administration API belongs to.
fn owner_of(path: &str) -> Option<String> {
    let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
    let subscription = [path, parent]
        .into_iter()
        .filter_map(|path| Address::parse(strip_segment(path, "rules")?))
        .find(|address| address.entity.subscription.is_some());
    let address =
        subscription.or_else(|| Address::parse(strip_segment(path, "subscriptions").unwrap_or(path)))?;
    Some(address.entity.name)
}
