//! Which requests are about messages. All others belong to the administration API.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{HOST, USER_AGENT};
use http::{HeaderName, Method, Request};
use percent_encoding::percent_decode_str;
use phalanx_gateway::Caller;

use crate::address::{Address, EntityPath, strip_segment};
use crate::locks::{Action, LockToken};
use crate::{Error, Scope, State, entity};

const UUID_TEXT_BYTES: usize = 36;
/// Part of the user agent of Microsoft's SDKs, which use HTTP only for administration.
const SDK_AGENT: &str = "azsdk-";

pub(crate) struct Route {
    pub(super) address: Address,
    pub(super) operation: Operation,
    /// The whole path, decoded.
    pub(super) path: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Send,
    Receive { locks: bool },
    Settle(LockToken, Action),
    Renew(LockToken),
}

impl Route {
    /// Names may have slashes, so `A/messages/head` and the URL of a lock can also name an entity. That
    /// reading wins. If the catalog cannot tell, the request fails: a guess could delete a message.
    pub(crate) async fn of(state: &Arc<State>, request: &Request<Bytes>) -> Result<Option<Self>, Error> {
        let Some(route) = Self::parse(request.method(), request.uri().path()) else { return Ok(None) };
        // A send takes no message, and means nothing to the administration API.
        if route.operation == Operation::Send {
            return Ok(Some(route));
        }
        if is_administration(request) {
            return Ok(None);
        }
        let Some(path) = EntityPath::parse(route.path.trim_matches('/')) else { return Ok(None) };
        let scope = Scope::new(state, state.settings.namespace_of(header(request, HOST)), Caller::default());
        let found = entity::find(&scope, &path).await?;
        Ok(found.is_none().then_some(route))
    }

    /// Splits the path before it decodes it, because a message id may have slashes.
    fn parse(method: &Method, path: &str) -> Option<Self> {
        let path = path.trim_matches('/');
        let (messages, operation) = match (method.as_str(), strip_segment(path, "head"), split_lock(path)) {
            ("POST", Some(messages), _) => (messages, Operation::Receive { locks: true }),
            ("DELETE", Some(messages), _) => (messages, Operation::Receive { locks: false }),
            ("POST", _, Some((messages, lock))) => (messages, Operation::Renew(lock)),
            ("PUT", _, Some((messages, lock))) => (messages, Operation::Settle(lock, Action::Abandon)),
            ("DELETE", _, Some((messages, lock))) => (messages, Operation::Settle(lock, Action::Complete)),
            ("POST", ..) => (path, Operation::Send),
            _ => return None,
        };
        let entity = decode(strip_segment(messages, "messages")?)?;
        let address = Address::parse(&entity).filter(|address| !address.is_management)?;
        // A URL inside the path would name another entity than the token is checked for.
        if entity.contains("://") {
            return None;
        }
        Some(Self { address, operation, path: decode(path)? })
    }
}

/// Whether it is about an entity even if there is none: a creation, or a deletion that an SDK retries.
fn is_administration(request: &Request<Bytes>) -> bool {
    let has_xml = request.body().contains(&b'<');
    let has_version = request.uri().query().is_some_and(|query| query.contains("api-version="));
    let is_sdk = has_version && header(request, USER_AGENT).contains(SDK_AGENT);
    is_sdk || (has_xml && request.method() == Method::PUT)
}

pub(super) fn header(request: &Request<Bytes>, name: HeaderName) -> &str {
    request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Splits `REST/ID/LOCK_TOKEN`. The token alone names the message.
fn split_lock(path: &str) -> Option<(&str, LockToken)> {
    let (rest, token) = path.rsplit_once('/').filter(|(_, token)| token.len() == UUID_TEXT_BYTES)?;
    let (rest, id) = rest.rsplit_once('/')?;
    // A subscription or a rule may be named by a UUID, and its parent `messages`.
    if id.eq_ignore_ascii_case("subscriptions") || id.eq_ignore_ascii_case("rules") {
        return None;
    }
    let bits = u128::from_str_radix(&token.replace('-', ""), 16).ok()?;
    Some((rest, LockToken::from_uuid(bits.to_be_bytes())))
}

fn decode(path: &str) -> Option<String> {
    Some(percent_decode_str(path).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_named_messages_stay_with_the_administration() {
        let uuid = "7da9cfd5-40d5-4bb1-8d64-ec5a52e1c547";
        for path in [
            "/a/messages".to_owned(),
            "/messages/head".to_owned(),
            format!("/a/messages/subscriptions/{uuid}"),
            format!("/t/subscriptions/messages/rules/{uuid}"),
        ] {
            assert!(Route::parse(&Method::DELETE, &path).is_none(), "{path}");
        }
        let route = Route::parse(&Method::DELETE, &format!("/a/messages/messages/x%2Fy/{uuid}")).unwrap();
        assert_eq!(route.address.to_string(), "a/messages");
    }
}
