//! Identifies the queues in which dead letters end up. RabbitMQ does not mark them, and dead-letter exchanges
//! are also used to delay and retry work. A work queue must not be mistaken for one that needs no consumer.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};
use phalanx_client::{Peek, Peeked, Queue};

use crate::message::AmqpMessage;
use crate::topology::errors::Result;
use crate::topology::records::{DeadLetterRoute, Table, created_ms};
use crate::topology::routing::reachable_queues;
use crate::topology::{PARALLEL_CALLS, Session};

/// The oldest messages of a queue, of which one must be a dead letter.
const SAMPLE_MESSAGES: u32 = 16;
/// Sources that are named for one queue.
const SOURCES_MAX: usize = 8;

/// The queues whose dead letters may go to one queue.
#[derive(Default)]
pub(crate) struct DeadLetterSources {
    /// The first few.
    pub(crate) names: Vec<String>,
    pub(crate) count: usize,
}

/// Lists the dead-letter queues among those that the caller may see, sorted by name.
pub(crate) async fn dead_letter_queues(session: &Session) -> Result<Vec<(String, DeadLetterSources)>> {
    let records = &session.host.records;
    records.sync().await?;
    if records.read().transit_indexes.is_empty() {
        return Ok(Vec::new());
    }
    let queues = session.queues().list().await?;
    let candidates = final_targets(&records.read(), &queues);
    let check = |(name, sources): (String, _)| async move {
        (!holds_only_work(session, &name).await).then_some((name, sources))
    };
    let checked: Vec<_> = stream::iter(candidates).map(check).buffered(PARALLEL_CALLS).collect().await;
    Ok(checked.into_iter().flatten().collect())
}

/// The first few queues that dead letters with this exchange and key can reach, and that the caller may see.
pub(crate) fn dead_letter_targets(session: &Session, exchange: &str, key: Option<&str>) -> Vec<String> {
    let table = session.host.records.read();
    let reachable: BTreeSet<String> =
        reachable_queues(&table, exchange, key).into_iter().map(str::to_owned).collect();
    drop(table);
    reachable.into_iter().filter(|queue| session.may_see(queue)).take(SOURCES_MAX).collect()
}

/// Leaves out each queue that passes its own dead letters on to others, as those of a retry loop do.
fn final_targets(table: &Table, queues: &[Queue]) -> BTreeMap<String, DeadLetterSources> {
    let mut by_route = BTreeMap::<_, Vec<&str>>::new();
    for queue in queues.iter().filter(|queue| queue.settings.dead_letter.is_some()) {
        let is_current = |route: &&DeadLetterRoute| route.queue_created_ms == created_ms(queue);
        if let Some(route) = table.dead_letter_route(&queue.name).filter(is_current) {
            by_route.entry((&route.exchange, route.routing_key.as_deref())).or_default().push(&queue.name);
        }
    }
    let mut eligible: BTreeSet<_> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let mut found = BTreeMap::<String, DeadLetterSources>::new();
    for ((exchange, key), mut sources) in by_route {
        let targets = reachable_queues(table, exchange, key);
        // A policy for all queues gives the dead-letter queues a route to themselves.
        sources.retain(|source| !targets.is_empty() && !targets.contains(source));
        sources.iter().for_each(|source| _ = eligible.remove(source));
        for target in targets {
            let entry = found.entry(target.to_owned()).or_default();
            let room = SOURCES_MAX - entry.names.len();
            entry.names.extend(sources.iter().take(room).map(|name| (*name).to_owned()));
            entry.count += sources.len();
        }
    }
    found.retain(|name, sources| sources.count > 0 && eligible.contains(name.as_str()));
    found
}

/// If the queue cannot be read, the bindings alone decide.
async fn holds_only_work(session: &Session, queue: &str) -> bool {
    let peek = Peek { max_messages: SAMPLE_MESSAGES, body_bytes_max: Some(0), ..Peek::default() };
    let Ok(page) = session.own_client().admin().peek(queue, peek).await else { return false };
    let has_died = |peeked: Peeked| {
        // Dead letters that were moved in from RabbitMQ have no trail.
        peeked.message.headers.contains_key(phalanx_client::headers::amqp091::TRAIL)
            || (AmqpMessage::from_message(peeked.message, queue).properties.headers)
                .is_some_and(|headers| headers.get("x-death").is_some())
    };
    !page.messages.is_empty() && !page.messages.into_iter().any(has_died)
}
