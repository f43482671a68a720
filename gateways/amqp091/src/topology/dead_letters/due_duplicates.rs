//! Dead-letters a delayed message that is a duplicate when its delay ends, as if it had been published at
//! that moment.

use std::sync::Arc;

use phalanx_client::headers::deduplication::{ROLL_BACK, SOURCE, WHILE_QUEUED};
use phalanx_client::{Delivery, Error};
use phalanx_gateway::relay::{Outgoing, SendReport, Source, send_copies};

use super::refused::RefusedMessages;
use crate::topology::delays::DELAY_QUEUE;
use crate::topology::host::VirtualHost;

/// Whether its target would make a dead letter of this copy, if it is a duplicate.
pub(super) fn may_become_letter(host: &VirtualHost, transit: Source<'_>, copy: &Outgoing) -> bool {
    transit.queue == DELAY_QUEUE
        && copy.message.headers.contains_key(WHILE_QUEUED)
        && host.records.read().dead_letter_route(&copy.queue).is_some()
}

/// Like [`send_copies`]. A target also counts as served if its copy has become a dead letter.
pub(super) async fn send_all(
    host: &Arc<VirtualHost>,
    transit: Source<'_>,
    delivery: &Delivery,
    mut copies: Vec<Outgoing>,
) -> SendReport {
    let checked: Vec<Outgoing> =
        copies.extract_if(.., |copy| may_become_letter(host, transit, copy)).collect();
    let mut report = send_copies(transit, &host.features, delivery, &copies).await;
    for copy in checked {
        if delivery.is_lost() {
            report.errors.push(Error::LeaseOver { token: delivery.token() });
            break;
        }
        match Box::pin(send_or_dead_letter(host, transit, &copy)).await {
            Ok(()) => report.served.push(copy.queue),
            Err(error) => report.errors.push(error),
        }
    }
    report
}

async fn send_or_dead_letter(
    host: &Arc<VirtualHost>,
    transit: Source<'_>,
    copy: &Outgoing,
) -> Result<(), Error> {
    host.client.await_transactions(transit.queue, &copy.queue).await?;
    // The reply to a plain send would not tell a duplicate from a retry of this copy.
    let message = copy.message.clone().header(ROLL_BACK, "");
    match host.client.transaction().send(&copy.queue, [message]).commit().await {
        Ok(_) => transit.record_relay(&host.features, host.client.namespace(), &copy.queue).await,
        Err(Error::Invalid { message }) if message.contains(ROLL_BACK) => {
            dead_letter(host, transit, copy).await
        }
        Err(error) => Err(error),
    }
}

async fn dead_letter(host: &Arc<VirtualHost>, transit: Source<'_>, copy: &Outgoing) -> Result<(), Error> {
    let route = RefusedMessages(Arc::clone(host)).route(&copy.queue, true).await;
    let Some(route) = route.map_err(|error| Error::Unavailable { message: error.text })? else {
        return Ok(());
    };
    let mut letter = route.letter(&copy.message);
    letter.headers.remove(WHILE_QUEUED);
    let source = letter.headers.remove(SOURCE).unwrap_or_default();
    // Several targets of one message may share a transit queue.
    letter.deduplication_id = format!("{} {}", String::from_utf8_lossy(&source), route.queue_uid);
    host.client.send(&route.transit_queue, [letter]).await?;
    transit.record_relay(&host.features, host.client.namespace(), &route.transit_queue).await
}
