//! Partitioned queues. Clients know them only by their own names.

use phalanx_client::{Admin, Annotations, Client, Error, Extended};

use super::Clients;
use super::consume::{self, ConsumerBehaviour};
use super::produce::{self, MessageKind};
use super::queues::lease;
use crate::check::parts::{CLASS_PREFIX, PARTS};

pub(super) async fn start(clients: &mut Clients, client: &Client) -> Result<(), String> {
    let kinds =
        [("plain", Some(MessageKind::Plain)), ("groups", Some(MessageKind::Grouped)), ("dedup", None)];
    for (class, kind) in kinds {
        let queue = &format!("parts-{class}");
        let mut settings = Extended::from(lease(8));
        settings.extra.parts = Some(PARTS);
        let made = client.admin().extended().create_queue(queue, "", settings, Annotations::new()).await;
        made.map_err(|error| format!("queue {queue}: {error}"))?;
        clients.declare(queue, &format!("{CLASS_PREFIX}{class}"));
        match kind {
            Some(kind) => {
                clients.add(queue, move |actor| produce::by_stream(actor, kind))?;
                clients.add(queue, move |actor| produce::by_calls(actor, kind))?;
            }
            None => clients.add(queue, produce::send_twice)?,
        }
        let habits = ConsumerBehaviour { nacks: 4, ..ConsumerBehaviour::default() };
        clients.add(queue, move |actor| consume::by_calls(actor, habits))?;
        for habits in [ConsumerBehaviour { drops: 1, ..habits }, ConsumerBehaviour { window: 1, ..habits }] {
            clients.add(queue, move |actor| consume::by_stream(actor, habits))?;
        }
    }
    Ok(())
}

/// The queues that can move to another shard: parts in place of a partitioned one.
///
/// # Errors
/// When the queues cannot be listed.
pub async fn movable_queues(admin: &Admin) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for queue in admin.extended().list_queues().await? {
        match queue.extra.parts {
            Some(count) => {
                names.extend((1..=count).map(|number| format!("{}~{number}of{count}", queue.name)))
            }
            None => names.push(queue.base.name),
        }
    }
    Ok(names)
}
