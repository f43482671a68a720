//! Keeps an auto-delete exchange that is declared after its last binding has ended (ADR 0100).
//!
//! Removing a binding and deleting its exchange are two steps, and the bindings of a queue that has ended are
//! removed up to two sweeps later. RabbitMQ would have deleted the exchange at once, so the declaration would
//! have made a new one.

use phalanx_levels::Feature;

use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;
use crate::topology::records::{Binding, Destination, Entry, Exchange, created_ms, exchange_key};

/// `false`: the exchange has changed or is gone, so the declaration must begin again.
pub(super) async fn redeclare(host: &VirtualHost, name: &str) -> Result<bool> {
    let (stored, bindings) = {
        let table = host.records.read();
        (table.entries.get(&exchange_key(name)).cloned(), table.bindings_of_exchange(name))
    };
    let Some(stored) = stored else { return Ok(false) };
    let Entry::Exchange(exchange) = &stored.entry else { return Ok(true) };
    if exchange.is_redeclared || !host.features.has(Feature::Redeclarations) {
        return Ok(true);
    }
    for stored in &bindings {
        match &stored.entry {
            Entry::Binding(binding) if binding.source != name => {}
            Entry::Binding(binding) if is_ending(host, binding).await? => {}
            _ => return Ok(true),
        }
    }
    let redeclared = Exchange { is_redeclared: true, ..exchange.clone() };
    host.records.put(&Entry::Exchange(redeclared), Some(stored.version)).await
}

/// Whether the binding's queue is gone, or only waits for a consumer or a gateway that is away.
async fn is_ending(host: &VirtualHost, binding: &Binding) -> Result<bool> {
    let Destination::Queue(name) = &binding.destination else { return Ok(false) };
    let info = host.queues.info(name).await?;
    let Some(info) = info.filter(|info| created_ms(&info.queue) == binding.queue_created_ms) else {
        return Ok(true);
    };
    Ok(info.is_ending() || host.owners.has_lost_gateway(&info.queue).await?)
}
