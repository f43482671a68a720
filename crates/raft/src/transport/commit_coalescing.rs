//! Coalesces the leader's commit notifications, so that followers get fewer messages and apply entries in
//! larger batches.
//!
//! When an entry commits, openraft notifies each follower with an append request that has no entries. Under
//! load, the next entries follow soon and can carry the commit index, so that extra request is dropped. In
//! addition, a follower that applies each small entry separately does so just when the next append is waiting
//! for its log. So a shard's small appends carry the commit index only occasionally.
//!
//! Invariant: the commit index is omitted only if another request follows, at the latest when this request's
//! entries commit. If they never do, or the stream ends, the next heartbeat carries the index.

use std::pin::pin;
use std::time::Duration;

use futures::stream::{Stream, StreamExt as _, unfold};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use phalanx_state_machine::ids::{CATALOG, RaftGroupId};
use tokio::time::Instant;

use crate::types::{Entry, Types};

/// How long a shard delays a request without entries, and how long its appends may omit the commit index.
/// Followers therefore apply an entry later by up to twice this time plus one commit. That is harmless,
/// because only the leader serves reads and deliveries. It is longer than the interval between two entries of
/// a group that the server's pacer delays.
const SHARD_DELAY: Duration = Duration::from_millis(20);
/// How long the catalog delays a request without entries. It is shorter, because all nodes read their own
/// replica of the catalog.
const CATALOG_DELAY: Duration = Duration::from_millis(5);
/// The maximum size of entries sent without the commit index, in bytes. A follower applies them all at once,
/// and its appends wait meanwhile.
const WITHHELD_BYTES_MAX: usize = 128 * 1024;

type Request = AppendEntriesRequest<Types>;

/// Wraps a group's stream of append requests, and removes most of its commit notifications.
pub(super) fn coalesce<S>(group: RaftGroupId, input: S) -> impl Stream<Item = Request> + Send
where
    S: Stream<Item = Request> + Send + Unpin + 'static,
{
    let is_shard = group != CATALOG;
    let mut last_report = LastReport { at: Instant::now(), bytes_since: 0 };
    skip_empty_requests(input, if is_shard { SHARD_DELAY } else { CATALOG_DELAY }).map(move |mut request| {
        if is_shard && last_report.may_withhold(&request) {
            request.leader_commit = None;
        }
        request
    })
}

/// Drops each request without entries that is followed by another request within `delay_max`.
fn skip_empty_requests<S>(input: S, delay_max: Duration) -> impl Stream<Item = Request> + Send
where
    S: Stream<Item = Request> + Send + Unpin + 'static,
{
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

/// When a request last carried the commit index, and how many bytes of entries have been sent since.
struct LastReport {
    at: Instant,
    bytes_since: usize,
}

impl LastReport {
    /// Whether `request` may omit the commit index. If not, it is recorded as the last report.
    fn may_withhold(&mut self, request: &Request) -> bool {
        let now = Instant::now();
        self.bytes_since += request.entries.iter().map(batch_bytes).sum::<usize>();
        // The commit of its last entry will cause another request. If its entries are already committed,
        // there may be no further request.
        let is_followed = request.entries.last().map(|entry| entry.log_id) > request.leader_commit;
        if is_followed && now < self.at + SHARD_DELAY && self.bytes_since <= WITHHELD_BYTES_MAX {
            return true;
        }
        *self = Self { at: now, bytes_since: 0 };
        false
    }
}

fn batch_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(body) => body.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, SinkExt as _};

    use super::*;
    use crate::codec::decode_entry;
    use crate::types::{log_id, vote};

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
            coalesce(CATALOG, Box::pin(input)).map(|request| shown(Some(request)).unwrap()).collect().await;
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

    /// The committed index that a shard's follower gets with each request, when they come after these pauses.
    async fn reported(requests: Vec<(Duration, Request)>) -> Vec<Option<u64>> {
        let input = futures::stream::iter(requests).then(|(pause, request)| async move {
            tokio::time::sleep(pause).await;
            request
        });
        coalesce(1, Box::pin(input)).map(|request| request.leader_commit.map(|id| id.index)).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn small_entries_of_a_shard_report_commits_once_in_a_delay_and_at_their_end() {
        let requests = [request(1, 1), request(2, 1), request(3, 1), request(4, 1), request(5, 0)];
        let paced = requests.map(|request| (SHARD_DELAY * 2 / 5, request));
        assert_eq!(reported(paced.into()).await, [None, None, Some(3), None, Some(5)]);
    }

    #[tokio::test(start_paused = true)]
    async fn large_entries_and_those_of_a_follower_that_catches_up_report_commits_at_once() {
        let half_full = |previous| {
            // A stored batch begins with a 2.
            let entry = decode_entry(1, previous + 1, vec![2; WITHHELD_BYTES_MAX / 2 + 1].into()).unwrap();
            Request { entries: vec![entry], ..request(previous, 0) }
        };
        let old = Request { leader_commit: Some(log_id(1, 9)), ..request(4, 5) };
        let at_once =
            [half_full(1), half_full(2), half_full(3), old].map(|request| (Duration::ZERO, request));
        assert_eq!(reported(at_once.into()).await, [None, Some(2), None, Some(9)]);
    }
}
