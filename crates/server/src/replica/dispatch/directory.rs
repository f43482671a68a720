//! A directory of the consumers' open and recently ended streams, with names and addresses. Operators see it
//! in listings of consumers, for example to find out why a queue is stalled.
//!
//! It holds only what this node has seen as leader. Nothing in it is replicated or stored.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use phalanx_state_machine::ids::{Id128, QueueUid, RaftGroupId, TimestampMs};

use crate::platform::clock::MachineClock;

/// Maximum number of ended streams that are remembered for one queue. Their consumers may still hold
/// messages.
const ENDED_PER_QUEUE_MAX: usize = 4;
/// Maximum number of queues for which ended streams are remembered. Beyond it, the queue whose last stream
/// ended longest ago is evicted.
const ENDED_QUEUES_MAX: usize = 10_000;

/// The streams of all queues that this node leads.
#[derive(Default)]
pub struct ConsumerDirectory {
    state: Mutex<DirectoryState>,
}

/// The directory's entry for one stream.
#[derive(Debug)]
pub struct StreamRecord {
    /// The consumer's id.
    pub consumer: Id128,
    /// The name that the consumer gave at its attach.
    pub name: String,
    /// The user that opened the stream. Empty for an anonymous caller.
    pub user: String,
    /// The caller's network address. Empty if it is unknown.
    pub address: String,
    /// The shard, and its Raft term when the consumer attached.
    pub term: (RaftGroupId, u64),
    /// When the consumer attached, in machine time, ms.
    pub since_ms: TimestampMs,
    /// Number of messages acknowledged on the stream.
    pub acked: AtomicU64,
    /// Whether the stream uses auto-ack, and so gets each message at most once.
    pub is_auto_ack: bool,
}

/// The directory's view of the streams of one queue.
#[derive(Default)]
pub struct QueueStreams {
    /// The newest stream of each consumer, open or ended.
    pub by_consumer: BTreeMap<Id128, Arc<StreamRecord>>,
    /// The stream that ended last, and when, in machine time.
    pub last_ended: Option<(Arc<StreamRecord>, TimestampMs)>,
}

/// A guard that keeps a stream listed as open. Dropping it records the stream as ended.
pub struct ListedStream {
    directory: Arc<ConsumerDirectory>,
    clock: Arc<MachineClock>,
    key: (QueueUid, u64),
    record: Arc<StreamRecord>,
}

#[derive(Default)]
struct DirectoryState {
    /// A logical clock that advances whenever a stream opens or ends.
    last_event: u64,
    /// The open streams, keyed by queue and the event at which they opened.
    open: BTreeMap<(QueueUid, u64), Arc<StreamRecord>>,
    ended: BTreeMap<QueueUid, EndedStreams>,
    /// The queues of `ended`, keyed by their last event, for eviction.
    ended_order: BTreeMap<u64, QueueUid>,
}

#[derive(Default)]
struct EndedStreams {
    last_event: u64,
    /// The streams with the times at which they ended, oldest first.
    streams: VecDeque<(Arc<StreamRecord>, TimestampMs)>,
}

impl ConsumerDirectory {
    /// Adds the stream of a consumer that has attached. `clock` is the clock of the queue's shard.
    #[must_use]
    pub fn list(
        self: &Arc<Self>,
        uid: QueueUid,
        record: StreamRecord,
        clock: Arc<MachineClock>,
    ) -> ListedStream {
        let record = Arc::new(record);
        let mut state = self.state.lock();
        state.last_event += 1;
        let key = (uid, state.last_event);
        state.open.insert(key, Arc::clone(&record));
        ListedStream { directory: Arc::clone(self), clock, key, record }
    }

    /// Whether one of these queues has an auto-acknowledging stream on this node.
    #[must_use]
    pub fn has_auto_ack_streams_of(&self, uids: &[QueueUid]) -> bool {
        let state = self.state.lock();
        uids.iter()
            .any(|uid| state.open.range((*uid, 0)..=(*uid, u64::MAX)).any(|(_, record)| record.is_auto_ack))
    }

    /// Whether `shard` has an auto-acknowledging stream on this node.
    #[must_use]
    pub fn has_auto_ack_streams(&self, shard: RaftGroupId) -> bool {
        self.state.lock().open.values().any(|record| record.is_auto_ack && record.term.0 == shard)
    }

    /// The streams that a queue has had in this term of its shard. Streams of earlier terms are omitted,
    /// since another leader may have had newer ones.
    #[must_use]
    pub fn streams_of(&self, uid: QueueUid, term: (RaftGroupId, u64)) -> QueueStreams {
        let state = self.state.lock();
        let ended = state.ended.get(&uid).into_iter().flat_map(|ended| &ended.streams);
        let mut ended = ended.filter(|(record, _)| record.term == term);
        let open = state.open.range((uid, 0)..=(uid, u64::MAX)).map(|(_, record)| record);
        // Later entries overwrite earlier ones in the map, so each consumer is left with its newest stream.
        let all = ended.clone().map(|(record, _)| record).chain(open.filter(|record| record.term == term));
        let mut by_consumer = BTreeMap::new();
        all.for_each(|record| _ = by_consumer.insert(record.consumer, Arc::clone(record)));
        QueueStreams { by_consumer, last_ended: ended.next_back().cloned() }
    }
}

impl DirectoryState {
    fn end(&mut self, key: (QueueUid, u64), now_ms: TimestampMs) {
        let Some(record) = self.open.remove(&key) else { return };
        self.last_event += 1;
        let ended = self.ended.entry(key.0).or_default();
        self.ended_order.remove(&std::mem::replace(&mut ended.last_event, self.last_event));
        self.ended_order.insert(self.last_event, key.0);
        if ended.streams.len() == ENDED_PER_QUEUE_MAX {
            ended.streams.pop_front();
        }
        ended.streams.push_back((record, now_ms));
        if self.ended.len() > ENDED_QUEUES_MAX
            && let Some((_, uid)) = self.ended_order.pop_first()
        {
            self.ended.remove(&uid);
        }
    }
}

impl ListedStream {
    /// Counts the acknowledgements of one settle.
    pub fn count_acked(&self, count: u64) {
        self.record.acked.fetch_add(count, Ordering::Relaxed);
    }
}

impl Drop for ListedStream {
    fn drop(&mut self) {
        let now_ms = self.clock.now_ms();
        self.directory.state.lock().end(self.key, now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_and_end(directory: &ConsumerDirectory, uid: QueueUid, consumer: u64) {
        let record = StreamRecord {
            consumer: Id128 { hi: 0, lo: consumer },
            name: String::new(),
            user: String::new(),
            address: String::new(),
            term: (1, 1),
            since_ms: 0,
            is_auto_ack: false,
            acked: AtomicU64::new(0),
        };
        let mut state = directory.state.lock();
        state.open.insert((uid, 0), Arc::new(record));
        state.end((uid, 0), consumer);
    }

    #[test]
    fn only_the_latest_ended_streams_are_remembered_and_only_for_their_term() {
        let directory = ConsumerDirectory::default();
        (1..=ENDED_QUEUES_MAX as u64).for_each(|uid| open_and_end(&directory, uid, 1));
        (2..=9).for_each(|consumer| open_and_end(&directory, 1, consumer));
        open_and_end(&directory, 0, 1);
        let known = |uid, term| directory.streams_of(uid, (1, term)).by_consumer.len();
        assert_eq!([known(0, 1), known(1, 1), known(2, 1), known(3, 1)], [1, ENDED_PER_QUEUE_MAX, 0, 1]);
        assert_eq!(directory.streams_of(1, (1, 1)).last_ended.unwrap().1, 9);
        assert_eq!(known(1, 2), 0);
    }
}
