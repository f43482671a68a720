//! Tells a subscriber that its topic was deleted. The subscription outlives the topic, but gets no new
//! messages, not even from a later topic of that name. An attach that finds it empty replaces it.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, StandaloneSubscription};
use phalanx_gateway::{LookupCache, Retention};
use phalanx_gateway_amqp10_kit::connection::Link;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{Condition, Error, Scope};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CACHED_TOPICS_MAX: usize = 16_384;
const REASON: &str = "The topic was deleted, and this subscription has got nothing since. Subscribe again. \
                      If it still has delayed or parked messages, read them or unsubscribe first.";

/// Whether the topic with a uid was deleted. All its subscribers at this gateway share one read.
pub(crate) struct DeletedTopics(LookupCache<u64, bool>);

impl Default for DeletedTopics {
    fn default() -> Self {
        Self(LookupCache::new(CACHED_TOPICS_MAX, CHECK_INTERVAL, |_| Retention::Keep))
    }
}

/// Ends the link once the topic is deleted and the backlog is settled, unless the guard is dropped before.
pub(super) fn watch(
    scope: &Scope,
    link: &Link,
    found: &StandaloneSubscription,
    is_durable: bool,
) -> DropGuard {
    let state = Arc::clone(&scope.state);
    let client = scope.own_client();
    let link = link.handle();
    let name = found.subscription.name.clone();
    let topic_uid = found.topic_uid;
    let watching = async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            let is_deleted =
                state.deleted_topics.0.get(&topic_uid, || has_lost_topic(&client, &name, topic_uid)).await;
            if is_deleted && Box::pin(is_drained(&client, &name, is_durable)).await {
                break;
            }
        }
        link.end(Error::new(Condition::ResourceDeleted, REASON));
    };
    let stop = CancellationToken::new();
    let guard = stop.clone().drop_guard();
    tokio::spawn(async move { stop.run_until_cancelled(watching).await });
    guard
}

/// Whether the subscription's topic is gone. A failed read counts as `false`, because the next check retries
/// it.
async fn has_lost_topic(client: &Client, name: &str, topic_uid: u64) -> bool {
    let found = client.admin().standalone_subscription(name).await;
    found.is_ok_and(|found| found.topic_uid == topic_uid && found.topic.is_none())
}

/// A durable subscription keeps its delayed messages, so the error need not wait for them.
async fn is_drained(client: &Client, name: &str, is_durable: bool) -> bool {
    let Ok(info) = client.admin().queue_info(&format!("/{name}")).await else { return false };
    let kept_count = if is_durable { info.delayed } else { 0 };
    info.ready.saturating_sub(kept_count) + info.leased + info.unseen == 0
}
