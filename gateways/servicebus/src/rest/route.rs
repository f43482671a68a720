//! Which requests are about messages. All others belong to the administration API.

use http::Method;
use percent_encoding::percent_decode_str;

use crate::address::{Address, strip_segment};
use crate::locks::{Action, LockToken};

const UUID_TEXT_BYTES: usize = 36;

pub(crate) struct Route {
    pub(super) address: Address,
    pub(super) operation: Operation,
    /// The whole path, decoded. Programs often sign their tokens for it, and not for the entity.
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
    /// Splits the path before it decodes it, because a message id may have slashes.
    pub(crate) fn parse(method: &Method, path: &str) -> Option<Self> {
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
