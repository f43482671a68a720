//! Keeps an auto-delete exchange that is declared after its last queue has ended (ADR 0100).
//!
//! The bindings of such a queue are removed up to two sweeps later, and the exchange with them. RabbitMQ
//! would have deleted it at once, so the declaration would have made a new one.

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
    let mut has_ending = false;
    for stored in &bindings {
        match &stored.entry {
            Entry::Binding(binding) if binding.source != name => {}
            Entry::Binding(binding) if is_ending(host, binding).await? => has_ending = true,
            _ => return Ok(true),
        }
    }
    if !has_ending {
        return Ok(true);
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
