//! A topic that nobody reads and that seldom grows. Other queues change too often to get page indexes.

use std::time::Duration;

use phalanx_client::{Client, TopicSettings};

use super::{Phase, SharedState};

const TOPIC: &str = "backlog";
/// Each body takes a page of its own, and so many pages are worth an index.
const BODY_BYTES: usize = 4_200;
const PAGES: usize = 4;
/// Each later message ends the index, and another is made before the next one.
const PAUSE: Duration = Duration::from_millis(2_000);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Creates and fills the topic. Tries until it succeeds.
pub(super) async fn prepare(client: &Client) {
    let settings = TopicSettings { retain: Some(Duration::from_secs(86_400)), ..TopicSettings::default() };
    while client.admin().create_topic(TOPIC, settings.clone()).await.is_err() {
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    while client.send(TOPIC, vec!["x".repeat(BODY_BYTES); PAGES]).await.is_err() {
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Runs until the faults end.
pub(super) async fn grow(client: Client, shared: SharedState) {
    tokio::time::sleep(PAUSE).await;
    while matches!(shared.phase(), Phase::Prepare | Phase::Work) {
        // The rules compare replicas, so the outcome does not matter.
        let _ = client.send(TOPIC, vec!["later".to_owned()]).await;
        tokio::time::sleep(PAUSE).await;
    }
}
