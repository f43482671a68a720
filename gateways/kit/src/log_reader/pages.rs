//! Fetches the pages of readers. All that follow a log wake at the same offset, so they share one fetch.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use phalanx_client::{Client, Error, FetchPage};

/// What a reader fetches at a time, unless a single message is larger, bytes.
pub(super) const PAGE_BYTES: usize = 256 << 10;

type Fetch = BoxFuture<'static, Result<FetchPage, Error>>;
/// A topic's uid, and an offset.
type PageKey = (u64, u64);

/// One topic, and never a later one with the same name.
#[derive(Clone)]
pub(super) struct ReadTopic {
    pub(super) client: Client,
    pub(super) name: Arc<str>,
    pub(super) uid: u64,
}

/// The fetches that are under way, at most one for each reader. Clones share them.
#[derive(Clone, Default)]
pub(super) struct RunningFetches(Arc<Mutex<HashMap<PageKey, WeakShared<Fetch>>>>);

/// Forgets a fetch when it ends, or when its last reader has gone.
struct FetchGuard {
    fetches: RunningFetches,
    key: PageKey,
}

impl ReadTopic {
    /// Fails if the topic has been deleted.
    pub(super) async fn check(&self) -> Result<(), Error> {
        if self.client.admin().topic_info(&self.name).await?.topic.uid != self.uid {
            return Err(Error::QueueGone { message: format!("{} was deleted", self.name) });
        }
        Ok(())
    }

    async fn fetch(&self, offset: u64) -> Result<FetchPage, Error> {
        let page = self.client.log(&self.name).fetch(offset, PAGE_BYTES as u32).await?;
        if page.topic_uid == Some(self.uid) {
            return Ok(page);
        }
        self.check().await?;
        // A node whose catalog lags has read an earlier topic of this name.
        Err(Error::Unavailable { message: format!("{} was just created again", self.name) })
    }
}

impl RunningFetches {
    /// The fetch may have begun before this call, so the page may end before the log does.
    pub(super) fn join(&self, topic: &ReadTopic, offset: u64) -> Shared<Fetch> {
        let key = (topic.uid, offset);
        let mut running = self.0.lock();
        if let Some(fetch) = running.get(&key).and_then(WeakShared::upgrade) {
            return fetch;
        }
        let topic = topic.clone();
        let guard = FetchGuard { fetches: self.clone(), key };
        let fetch = async move {
            let _guard = guard;
            topic.fetch(offset).await
        };
        let fetch = fetch.boxed().shared();
        running.extend(fetch.downgrade().map(|weak| (key, weak)));
        fetch
    }
}

impl Drop for FetchGuard {
    fn drop(&mut self) {
        self.fetches.0.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{poll_fn, ready};
    use std::task::Poll;
    use std::time::Duration;

    use phalanx_client::TopicSettings;
    use phalanx_memory::MemoryCluster;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::MemoryPool;
    use crate::log_reader::{LogEnds, Start};

    async fn topic_with_a_message(client: &Client) -> ReadTopic {
        let settings = TopicSettings { retain: Some(Duration::from_secs(3_600)), ..TopicSettings::default() };
        let uid = client.admin().create_topic("events", settings).await.unwrap().uid;
        client.send("events", ["first"]).await.unwrap();
        ReadTopic { client: client.clone(), name: "events".into(), uid }
    }

    #[tokio::test(start_paused = true)]
    async fn readers_share_a_fetch_only_while_it_runs_and_get_no_page_of_a_later_topic() {
        let cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let topic = topic_with_a_message(&client).await;
        let fetches = RunningFetches::default();

        let [first, second, later] = [0, 0, 1].map(|offset| fetches.join(&topic, offset));
        assert!(first.ptr_eq(&second) && !first.ptr_eq(&later));
        drop((first, later));
        assert_eq!(second.await.unwrap().next_offset, 1);
        assert!(fetches.0.lock().is_empty());

        client.send("events", ["second"]).await.unwrap();
        assert_eq!(fetches.join(&topic, 0).await.unwrap().next_offset, 2);

        client.admin().delete_topic("events").await.unwrap();
        topic_with_a_message(&client).await;
        assert!(fetches.join(&topic, 0).await.unwrap_err().is_queue_missing());
    }

    #[tokio::test(start_paused = true)]
    async fn a_drain_does_not_end_with_an_old_page_that_it_has_shared() {
        let cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let topic = topic_with_a_message(&client).await;
        let old_fetch = ready(topic.fetch(0).await).boxed().shared();
        client.send("events", ["second"]).await.unwrap();
        let ends = LogEnds::new(client, None, CancellationToken::new());
        ends.fetches.0.lock().insert((topic.uid, 0), old_fetch.downgrade().unwrap());

        let memory = MemoryPool::new(4 * PAGE_BYTES, None);
        let reader = ends.read(("events", topic.uid), Start::Offset(0), None, &memory).await.unwrap();
        reader.look_again();
        let mut offsets = Vec::new();
        let drained = poll_fn(|context| {
            let _ = reader.poll_ready(context);
            offsets.extend(std::iter::from_fn(|| reader.take()).map(|fetched| fetched.offset));
            if reader.is_at_end() { Poll::Ready(()) } else { Poll::Pending }
        });
        drained.await;
        assert_eq!(offsets, [0, 1]);
    }
}
