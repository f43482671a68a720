//! Queues that forward all their messages to a queue on another shard.

use phalanx_client::{Client, Error, Extended};

use super::consume::{self, ConsumerBehaviour};
use super::produce::{self, MessageKind};
use super::queues::lease;
use super::{Clients, health};

const BUSY: &str = "forwarding";
/// Its target has no consumer, so no ack excuses a message that a backup or the standby lacks.
const UNREAD: &str = "forwarding-unread";

pub(super) async fn start(clients: &mut Clients, client: &Client) -> Result<(), String> {
    let target = create_with_target(clients, client, BUSY).await?;
    clients.add(BUSY, |actor| produce::by_stream(actor, MessageKind::Plain))?;
    clients.add(BUSY, |actor| produce::by_calls(actor, MessageKind::Plain))?;
    let habits = ConsumerBehaviour { nacks: 3, drops: 1, ..ConsumerBehaviour::default() };
    clients.add(&target, move |actor| consume::by_stream(actor, habits))?;
    create_with_target(clients, client, UNREAD).await?;
    clients.add(UNREAD, health::probe)
}

/// Returns the name of the target.
async fn create_with_target(clients: &Clients, client: &Client, queue: &str) -> Result<String, String> {
    let admin = client.admin();
    let failed = |error: Error| format!("queue {queue}: {error}");
    let shard = admin.create_queue(queue, lease(8)).await.map_err(failed)?.shard;
    let target = clients.create_on_other_shard(client, "all", queue, shard).await?;
    let mut settings = Extended::from(lease(8));
    settings.extra.forward_to = Some(target.clone());
    admin.extended().update_queue(queue, settings, None, None).await.map_err(failed)?;
    clients.declare(queue, "forwarding");
    clients.declare(&target, "forwarded");
    Ok(target)
}
