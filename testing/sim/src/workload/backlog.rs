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
/// The first later messages are large enough to have their segments adopted while faults strike.
const LATER_BYTES: usize = 2_100;
const LARGE_LATER_MESSAGES: usize = 32;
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
    let mut large = std::iter::repeat_n("y".repeat(LATER_BYTES), LARGE_LATER_MESSAGES);
    while matches!(shared.phase(), Phase::Prepare | Phase::Work) {
        let body = large.next().unwrap_or_else(|| "later".to_owned());
        // The rules compare replicas, so the outcome does not matter.
        let _ = client.send(TOPIC, vec![body]).await;
        tokio::time::sleep(PAUSE).await;
    }
}
