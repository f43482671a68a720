//! A partitioned queue is used by its one name.

mod administration;
mod messages;

use std::time::Duration;

use phalanx_client::{Annotations, Client, Delivery, Extended, Message, QueueSettings};
use phalanx_memory::MemoryBroker;

const PARTS: u32 = 4;
/// Shorter than a probe, so that a lost wake-up shows.
const WAIT: Duration = Duration::from_secs(10);

async fn create(client: &Client, parts: Option<u32>) {
    let mut settings = Extended::<QueueSettings>::default();
    settings.extra.parts = parts;
    client.admin().extended().create_queue("q", "", settings, Annotations::new()).await.unwrap();
}

async fn partitioned() -> (MemoryBroker, Client) {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    create(&client, Some(PARTS)).await;
    (broker, client)
}

/// A message whose ordering group is in this part.
fn for_part(number: u32) -> Message {
    let mut messages = (0..1_000).map(|key| Message::new("m").group(key.to_string()));
    messages.find(|message| message.part(PARTS) == Some(number)).unwrap()
}

/// Sends so many messages to each part, and returns their sequences.
async fn fill(client: &Client, count: usize) -> Vec<u64> {
    let messages = (1..=PARTS).flat_map(|number| vec![for_part(number); count]).collect();
    let receipt = client.send_by_part("q", messages, client.random_id()).await.unwrap();
    receipt.sent.iter().map(|sent| sent.sequence).collect()
}

async fn receive(client: &Client, queue: &str) -> Delivery {
    client.receiver(queue).receive(1, WAIT).await.unwrap().remove(0)
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, phalanx_client::Error>, why: &str) {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(why), "{error}");
}
