//! Tells what a deletion has left on its way to a target that is full or unreachable.

use std::time::Duration;

use phalanx_client::{Admin, BooksQuery};
use serde_json::Value;
use tokio::time::timeout;

use crate::args::OutputFormat;
use crate::terminal::output::{Outcome, messages, show};

/// The prefix before the uid in the name under which such messages wait.
const DRAINING_PREFIX: &str = "~draining.";
/// How long the read of a queue may delay its deletion, which the catalog accepts while the shard is down.
const READ_WAIT_MAX: Duration = Duration::from_secs(3);
/// Maximum number of names in a request for books, and of books in its response.
const BOOKS_MAX: usize = 1_000;

/// The names whose messages a deletion of this queue can leave on their way: its parts, or else its own.
pub async fn names_of_queue(admin: &Admin, name: &str) -> Vec<String> {
    match timeout(READ_WAIT_MAX, Box::pin(admin.extended().queue_info(name))).await {
        Ok(Ok(info)) if !info.parts().is_empty() => {
            info.parts().iter().map(|part| part.name.clone()).collect()
        }
        _ => vec![name.to_owned()],
    }
}

/// The full names of the bindings and subscriptions of a topic.
pub async fn names_of_topic(admin: &Admin, topic: &str) -> Vec<String> {
    let (bindings, subscriptions) = tokio::join!(admin.list_bindings(topic), admin.list_subscriptions(topic));
    let bindings = bindings.into_iter().flatten().map(|one| format!("{topic}/{}", one.name));
    bindings.chain(subscriptions.into_iter().flatten().map(|one| one.queue)).collect()
}

/// Shows that something is deleted, and how many messages of the queues with these `names` have yet to
/// arrive.
pub async fn show_deleted(
    admin: &Admin,
    names: &[String],
    (mut document, mut text): (Value, String),
    output: OutputFormat,
) -> Outcome {
    let waiting = waiting_messages(admin, names).await;
    let count: u64 = waiting.iter().map(|(_, count)| count).sum();
    if !waiting.is_empty() {
        document["leaving"] = count.into();
        document["draining"] = waiting.iter().map(|(name, _)| name.as_str()).collect();
        let commands = waiting.iter().map(|(name, _)| format!("\n  phalanx queue delete '{name}'"));
        text.push_str(&format!(
            "\n{} still leaving for a target that is full or unreachable, to be delivered when it \
             accepts them. To discard them:{}",
            messages(count),
            commands.collect::<Vec<_>>().concat()
        ));
    }
    show(output, &document, || text)
}

/// The draining queues that had these names, each with the number of its messages. The deletion has succeeded
/// even if the caller may not read the books, so errors are ignored.
async fn waiting_messages(admin: &Admin, names: &[String]) -> Vec<(String, u64)> {
    let mut waiting = Vec::new();
    for some in names.chunks(BOOKS_MAX) {
        let mut query = BooksQuery::default();
        query.names = some.to_vec();
        query.limit = BOOKS_MAX as u32;
        let all = admin.list_books(&query).await.map(|page| page.books).unwrap_or_default();
        let draining = all.into_iter().filter(|books| books.deleted_at.is_some() && books.here > 0);
        waiting.extend(draining.map(|books| (format!("{DRAINING_PREFIX}{}", books.uid), books.here)));
    }
    waiting
}
