//! The identity of a caller, and the listener on which its call arrived.
//!
//! Invariant: the hop count and the principal are read from metadata only on the peer listener. The client
//! listener ignores these keys, so that no client can impersonate another.

use std::net::SocketAddr;
use std::time::Duration;

use phalanx_raft::Pace;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

use crate::auth::audit::AuditContext;
use crate::auth::authorize::Principal;
use crate::status;

/// The metadata key for the number of times that a request was forwarded. The only valid value is 1.
pub const HOP_HEADER: &str = "phalanx-hop";
/// The metadata key for the principal that the forwarding node has authenticated.
pub const PRINCIPAL_HEADER: &str = "phalanx-principal";
/// The deadline of a unary call whose caller has set none, and the maximum of any other, on a fast cluster.
/// Calls that may wait, such as `Receive` and `WaitForRecords`, have their own limits.
pub const UNARY_DEADLINE_DEFAULT: Duration = Duration::from_secs(15);

/// Where a service is mounted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// The client listener, which ignores what callers claim about themselves in metadata.
    Client,
    /// The peer listener, on which nodes pass on the principal of their client.
    Peer,
}

/// Carries [`Caller::revoked`] in the extensions of a request.
#[derive(Clone)]
pub(crate) struct Revocation(pub(crate) CancellationToken);

/// Who made a call, and how it arrived.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// The authenticated name, if any.
    pub principal: Principal,
    /// Cancelled when the caller's credential is revoked. Set only on the node that the client called.
    pub revoked: Option<CancellationToken>,
    /// The client's address, which listings of consumers show. Set only for a consumer's stream.
    pub address: Option<SocketAddr>,
    /// A peer has forwarded the call: it must not be forwarded again.
    pub is_forwarded: bool,
    /// The client has asked for the [guards](super::guards). Only the node that it called knows that.
    pub is_guarded: bool,
    /// Time the caller gives the call (`grpc-timeout`), at most [`UNARY_DEADLINE_DEFAULT`] for unary calls.
    pub timeout: Option<Duration>,
    /// What the audit log needs to record the call.
    pub audit: AuditContext,
}

impl Caller {
    /// Reads the caller of a request that arrived on `listener`.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` when a peer's metadata are malformed.
    pub fn from_request<T>(listener: Listener, request: &Request<T>) -> Result<Self, Status> {
        Self::from_parts(listener, request.metadata(), request.extensions())
    }

    fn from_parts(
        listener: Listener,
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Self, Status> {
        let timeout = metadata.get("grpc-timeout").and_then(|text| parse_timeout(text.to_str().ok()?));
        if listener == Listener::Client {
            // The listener has inserted this extension. A client cannot.
            let principal = extensions.get().cloned().unwrap_or(Principal::Anonymous);
            let audit = extensions.get().cloned().unwrap_or_default();
            let revoked = extensions.get().map(|Revocation(token)| token.clone());
            let is_guarded = metadata.contains_key(phalanx_proto::GUARDED_HEADER);
            return Ok(Self {
                principal,
                revoked,
                address: None,
                is_forwarded: false,
                is_guarded,
                timeout,
                audit,
            });
        }
        // A call that came on a shared stream has no metadata of its own.
        if let Some(caller) = extensions.get::<Self>() {
            return Ok(caller.clone());
        }
        if metadata.get(HOP_HEADER).is_none_or(|hop| hop != "1") {
            return Err(status::unauthenticated("a call on the peer listener without a valid phalanx-hop"));
        }
        let principal = metadata.get(PRINCIPAL_HEADER).and_then(|text| text.to_str().ok());
        Self::forwarded(principal.unwrap_or_default(), timeout)
    }

    /// The caller of a forwarded call, as the peer has named it.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` when `principal` is malformed.
    pub fn forwarded(principal: &str, timeout: Option<Duration>) -> Result<Self, Status> {
        let principal = Principal::from_header(principal)
            .ok_or_else(|| status::unauthenticated("a forwarded call without a valid phalanx-principal"))?;
        Ok(Self { principal, is_forwarded: true, timeout, ..Self::default() })
    }

    /// The time a unary call may take.
    #[must_use]
    pub fn unary_deadline(&self, pace: Pace) -> Duration {
        let longest = pace.allow(UNARY_DEADLINE_DEFAULT);
        self.timeout.map_or(longest, |timeout| timeout.min(longest))
    }
}

/// Parses the gRPC form of a timeout: at most eight digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_listener_ignores_claimed_principal_and_hop() {
        let mut request = Request::new(());
        request.metadata_mut().insert(HOP_HEADER, "1".parse().unwrap());
        request.metadata_mut().insert(PRINCIPAL_HEADER, "name:root".parse().unwrap());
        let caller = Caller::from_request(Listener::Client, &request).unwrap();
        assert_eq!(caller.principal, Principal::Anonymous);
        assert!(!caller.is_forwarded);
    }

    #[test]
    fn peer_listener_refuses_a_call_without_hop_or_principal() {
        let mut request = Request::new(());
        assert!(Caller::from_request(Listener::Peer, &request).is_err());
        request.metadata_mut().insert(HOP_HEADER, "1".parse().unwrap());
        assert!(Caller::from_request(Listener::Peer, &request).is_err());
        request.metadata_mut().insert(PRINCIPAL_HEADER, "name:ann".parse().unwrap());
        let caller = Caller::from_request(Listener::Peer, &request).unwrap();
        assert_eq!(caller.principal, Principal::Named("ann".to_owned()));
        request.metadata_mut().insert(HOP_HEADER, "2".parse().unwrap());
        assert!(Caller::from_request(Listener::Peer, &request).is_err());
    }

    #[test]
    fn timeout_header_is_read_in_every_unit() {
        assert_eq!(parse_timeout("1500m"), Some(Duration::from_millis(1500)));
        assert_eq!(parse_timeout("2S"), Some(Duration::from_secs(2)));
        assert_eq!(parse_timeout("999999999S"), None);
        assert_eq!(parse_timeout("S"), None);
        assert_eq!(parse_timeout(""), None);
    }
}
