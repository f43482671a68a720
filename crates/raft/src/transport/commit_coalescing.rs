//! Delays messages that only carry the committed index, so that the next entries can carry it instead.
//!
//! When an entry is committed, openraft tells each follower by a request without entries. Under load, the
//! next entries follow soon and carry the same index, so the extra request would cost both sides a round of
//! messages for nothing. Invariant: a request is left out only if a later one follows on the same stream,
//! with the same or a higher committed index.

use std::pin::pin;
use std::time::Duration;

use futures::stream::{Stream, StreamExt as _, unfold};
use openraft::raft::AppendEntriesRequest;
use phalanx_state_machine::ids::{CATALOG, RaftGroupId};

use crate::types::Types;

/// Longest delay for a shard. If nothing follows, followers apply committed entries that much later. That
/// harms nobody, because only the leader serves reads and deliveries. It is longer than the time between two
/// entries of a group that waits for the node's pace.
const SHARD_DELAY: Duration = Duration::from_millis(20);
/// Longest delay for the catalog, whose copies all nodes read.
const CATALOG_DELAY: Duration = Duration::from_millis(5);

type Request = AppendEntriesRequest<Types>;

/// The requests of `input`, without those that have no entries and are followed by another request within
/// the delay of their group.
pub(super) fn coalesce<S>(group: RaftGroupId, input: S) -> impl Stream<Item = Request> + Send
where
    S: Stream<Item = Request> + Send + Unpin + 'static,
{
    let delay_max = if group == CATALOG { CATALOG_DELAY } else { SHARD_DELAY };
    // The last request may be returned after `input` has ended, and a stream must not be polled again after
    // its end.
    unfold(input.fuse(), move |mut input| async move {
        let mut request = input.next().await?;
        let mut delay = pin!(tokio::time::sleep(delay_max));
        while request.entries.is_empty() {
            tokio::select! {
                biased;
                next = input.next() => match next {
                    Some(next) => request = next,
                    // The stream has ended: this was its last request.
                    None => break,
                },
                () = &mut delay => break,
            }
        }
        Some((request, input))
    })
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, SinkExt as _};
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, log_id, vote};

    /// A request with `entries` entries after `previous`, which is committed.
    fn request(previous: u64, entries: u64) -> Request {
        let entry = |index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: vote(1, 1, true),
            prev_log_id: Some(log_id(1, previous)),
            leader_commit: Some(log_id(1, previous)),
            entries: (previous + 1..=previous + entries).map(entry).collect(),
        }
    }

    fn shown(request: Option<Request>) -> Option<(u64, usize)> {
        request.map(|request| (request.leader_commit.unwrap().index, request.entries.len()))
    }

    #[tokio::test]
    async fn news_that_entries_follow_is_left_out() {
        let requests = [request(4, 0), request(4, 2), request(6, 1), request(7, 0)].into_iter();
        // Like openraft's stream, this one panics when it is polled after its end.
        let input = unfold(requests, |mut requests| async { requests.next().map(|next| (next, requests)) });
        let gathered: Vec<_> =
            coalesce(1, Box::pin(input)).map(|request| shown(Some(request)).unwrap()).collect().await;
        assert_eq!(gathered, [(4, 2), (6, 1), (7, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn news_that_nothing_follows_goes_when_the_delay_of_its_group_ends() {
        for (group, delay) in [(CATALOG, CATALOG_DELAY), (1, SHARD_DELAY)] {
            let (mut sender, input) = futures::channel::mpsc::channel(4);
            let mut gathered = Box::pin(coalesce(group, input));
            let begin = tokio::time::Instant::now();
            sender.send(request(4, 0)).await.unwrap();
            assert!(gathered.next().now_or_never().is_none());
            assert_eq!(shown(gathered.next().await), Some((4, 0)));
            sender.send(request(5, 0)).await.unwrap();
            sender.send(request(6, 0)).await.unwrap();
            assert_eq!(shown(gathered.next().await), Some((6, 0)), "the newest news is enough");
            assert_eq!(begin.elapsed(), 2 * delay);
        }
    }
}
