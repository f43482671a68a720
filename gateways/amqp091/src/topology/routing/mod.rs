//! Exchanges and bindings, and which queues a message goes to.

mod bindings;
mod consistent_hash;
mod exchanges;
mod explain;
mod federation;
mod headers;
mod index;
mod mismatch;
mod reach;
mod redeclaration;
mod router;

use super::arguments;
use super::records::Exchange;
pub(super) use bindings::Bindings;
pub(crate) use exchanges::ExchangeDeclaration;
pub(super) use exchanges::Exchanges;
pub(crate) use explain::{Explanation, RoutingStep};
pub(super) use index::BindingIndex;
pub(super) use reach::reachable_queues;
pub(super) use router::{Route, Router};

/// Argument that names the exchange for messages which match no binding.
pub(super) const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
/// The type of exchange that delays messages by their header `x-delay`.
pub(super) const DELAYED_KIND: &str = "x-delayed-message";
/// Argument that says how such an exchange routes.
const DELAYED_TYPE: &str = "x-delayed-type";

/// How an exchange compares messages with bindings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matching {
    Direct,
    Fanout,
    Topic,
    Headers,
    ConsistentHash,
    FederationUpstream,
}

impl Matching {
    /// `None`: the type is unknown.
    fn of(exchange: &Exchange) -> Option<Self> {
        let is_delayed = exchange.kind == DELAYED_KIND;
        match if is_delayed { arguments::text(&exchange.arguments, DELAYED_TYPE)? } else { &exchange.kind } {
            "direct" => Some(Self::Direct),
            "fanout" => Some(Self::Fanout),
            "topic" => Some(Self::Topic),
            "headers" => Some(Self::Headers),
            "x-consistent-hash" => Some(Self::ConsistentHash),
            federation::KIND if !is_delayed => Some(Self::FederationUpstream),
            _ => None,
        }
    }
}
