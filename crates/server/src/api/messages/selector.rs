//! Validates the selector of a receive or a stream.
//!
//! A selector is a filter expression: the consumer gets only the messages that match it, and the others stay
//! in the queue. The leader evaluates it in `replica::selectors`.

use std::sync::Arc;

use phalanx_levels::Feature;
use phalanx_state_machine::machine::Selector;
use tonic::Status;

use crate::replica::selectors::fair_queue;
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Parses a selector. Returns `None` for an empty string, which means no selector.
pub(super) fn parse(
    state: &NodeState,
    text: &str,
    held_group: bool,
) -> Result<Option<Arc<Selector>>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    check_supported(state, Feature::Selectors, "selector")?;
    if held_group {
        return Err(status::invalid("selector", "cannot be combined with held_group"));
    }
    let selector = Selector::parse(text).map_err(|why| status::invalid("selector", why))?;
    Ok(Some(Arc::new(selector)))
}

/// Rejects a selector on a fair queue, which must deliver its tenants' messages in turn.
pub(super) fn check_queue(local: &LocalQueue) -> Result<(), Status> {
    let is_fair = local
        .replica
        .group
        .read(|machine| machine.selector_view(local.uid).is_some_and(|view| view.is_fair()));
    if is_fair { Err(fair_queue()) } else { Ok(()) }
}
