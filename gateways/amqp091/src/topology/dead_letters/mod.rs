//! Dead-letter exchanges.
//!
//! The cluster knows no exchanges, so it moves dead letters to a transit queue. One gateway at a time
//! consumes from each of these, adds `x-death`, and routes the messages ([`TransitRelay`]).

mod due_duplicates;
mod forwarder;
mod grants;
mod history;
mod leaving;
mod refused;
mod renewals;
mod routes;
mod served;
mod targets;

use std::sync::Arc;

use phalanx_gateway::relay::{RelayMemory, Relays};
use ring::digest::{SHA256, digest};

use super::DELAY_QUEUE;
use super::host::VirtualHost;
use super::records::KIND;
use forwarder::TransitRelay;
pub(super) use grants::store_grants;
pub(crate) use leaving::{LEAVING_WAIT, wait_for_dead_letters};
pub(crate) use refused::RefusedMessages;
pub(super) use renewals::Renewals;
pub(super) use routes::DeadLetterRoutes;
pub(crate) use targets::{dead_letter_queues, dead_letter_targets};

/// Transit queues of a virtual host: one queue takes dead letters from at most 10,000 others.
const TRANSIT_QUEUES: u8 = 16;

/// The transit queue for the dead letters of a queue. It is always the same, which keeps their order.
pub(super) fn transit_index(queue: &str) -> u8 {
    digest(&SHA256, queue.as_bytes()).as_ref()[0] % TRANSIT_QUEUES
}

pub(super) fn transit_queue(index: u8) -> String {
    format!("{KIND}.dead-letters.{index}")
}

pub(crate) fn is_transit_queue(name: &str) -> bool {
    (0..TRANSIT_QUEUES).any(|index| transit_queue(index) == name)
}

/// Forwards from each transit queue that is in use and from the delay queue, until this future is dropped.
pub(super) async fn forward_all(host: Arc<VirtualHost>, memory: RelayMemory) {
    let mut relays = Relays::new(&host.tasks, &host.closed);
    let mut changes = host.records.changes();
    loop {
        let indexes = host.records.read().transit_indexes.clone();
        for queue in indexes.into_iter().map(transit_queue).chain([DELAY_QUEUE.to_owned()]) {
            relays.start(&queue, || TransitRelay {
                host: Arc::clone(&host),
                queue: queue.clone(),
                memory: memory.clone(),
                served: served::ServedTargets::default(),
            });
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
