//! Fetch sessions (KIP-227): requests and responses name only the partitions that have changed.
//!
//! A session holds positions, never topics or permissions. Each incremental fetch is expanded to a full one,
//! and so passes the same checks. Sessions are only a cache: a client that loses its own sends a full fetch.

mod partitions;

use std::collections::HashMap;

use parking_lot::Mutex;
use phalanx_gateway::metrics::IntGauge;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::partitions::{CachedPartitions, bytes_of};
use crate::codec::ErrorCode;
use crate::codec::messages::{FetchRequest, FetchResponse, FetchTopic};
use crate::limits::{
    FETCH_CACHE_BYTES_MAX, FETCH_SESSION_BYTES_MAX, FETCH_SESSION_EVICTION_AGE, FETCH_SESSIONS_MAX,
};

/// The epoch of a full fetch that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a full fetch that wants no session. Versions before 7 always have this epoch.
const FINAL_EPOCH: i32 = -1;

pub(crate) struct FetchSessions(Mutex<FetchSessionCache>);

/// A fetch that is in progress in a session.
pub(crate) struct FetchContext {
    session_id: i32,
    /// For an incremental fetch, the rank of each partition, by topic. The lowest is read first.
    pub(crate) ranks: Option<Vec<Vec<u64>>>,
    /// Cancelled when the session ends or its next fetch begins. An incremental fetch must end then, because
    /// only its session accounts for the memory of its partitions.
    pub(crate) superseded: CancellationToken,
}

struct FetchSessionCache {
    by_id: HashMap<i32, FetchSession>,
    bytes: usize,
    count: IntGauge,
}

struct FetchSession {
    /// The caller that opened the session. Other callers can neither use nor close it.
    owner: Option<String>,
    uses_topic_ids: bool,
    next_epoch: i32,
    created_at: Instant,
    used_at: Instant,
    /// The memory that the session counts against the limits.
    bytes: usize,
    partitions: CachedPartitions,
    /// Cancels [`FetchContext::superseded`].
    _last_fetch: DropGuard,
}

impl FetchSessions {
    pub(crate) fn new(count: IntGauge) -> Self {
        Self(Mutex::new(FetchSessionCache { by_id: HashMap::new(), bytes: 0, count }))
    }

    /// Opens, continues or closes a session, and expands the request to all partitions that must be read.
    /// Returns `None` if the fetch has no session.
    pub(crate) fn begin(
        &self,
        caller: Option<&str>,
        uses_topic_ids: bool,
        request: &mut FetchRequest,
    ) -> Result<Option<FetchContext>, ErrorCode> {
        let mut cache = self.0.lock();
        let found = cache.by_id.get(&request.session_id).filter(|one| one.owner.as_deref() == caller);
        // A full fetch may name any id. kafka-go sends -1.
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if found.is_some() {
                cache.remove(request.session_id);
            }
            let opens = request.session_epoch == INITIAL_EPOCH;
            return Ok(if opens { cache.open(caller, uses_topic_ids, &request.topics) } else { None });
        }
        let session = found.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        cache.advance(request)
    }

    /// Records the response in the session, and reduces an incremental response to the changed partitions.
    pub(crate) fn finish(
        &self,
        context: &FetchContext,
        response: &mut FetchResponse,
    ) -> Result<(), ErrorCode> {
        let mut cache = self.0.lock();
        let is_incremental = context.ranks.is_some();
        match cache.by_id.get_mut(&context.session_id).filter(|_| !context.superseded.is_cancelled()) {
            Some(session) => {
                session.partitions.note_response(&mut response.responses, is_incremental);
                response.session_id = context.session_id;
                Ok(())
            }
            None if is_incremental => Err(ErrorCode::InvalidFetchSessionEpoch),
            None => Ok(()),
        }
    }
}

impl FetchSessionCache {
    fn open(
        &mut self,
        caller: Option<&str>,
        uses_topic_ids: bool,
        topics: &[FetchTopic],
    ) -> Option<FetchContext> {
        let bytes = bytes_of(topics);
        if !self.make_room(bytes) {
            return None;
        }
        // Ids are random: with a counter, a client from before a restart could continue another's session.
        let session_id =
            std::iter::repeat_with(rand::random::<i32>).find(|id| *id > 0 && !self.by_id.contains_key(id))?;
        let mut partitions = CachedPartitions::default();
        partitions.update(topics);
        let superseded = CancellationToken::new();
        let session = FetchSession {
            owner: caller.map(str::to_owned),
            uses_topic_ids,
            next_epoch: epoch_after(INITIAL_EPOCH),
            created_at: Instant::now(),
            used_at: Instant::now(),
            bytes,
            partitions,
            _last_fetch: superseded.clone().drop_guard(),
        };
        self.insert(session_id, session);
        Some(FetchContext { session_id, ranks: None, superseded })
    }

    /// Applies an incremental request. A session ends when it is empty, or has outgrown the limits.
    fn advance(&mut self, request: &mut FetchRequest) -> Result<Option<FetchContext>, ErrorCode> {
        let session_id = request.session_id;
        // Take the session out, so that it cannot evict itself. The gauge keeps counting it.
        let mut session = self.by_id.remove(&session_id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        self.bytes -= session.bytes;
        // Check first, so that an oversized request is not built up in memory.
        let is_bounded = bytes_of(&request.topics) <= FETCH_SESSION_BYTES_MAX;
        if is_bounded {
            session.partitions.update(&request.topics);
            session.partitions.forget(&request.forgotten_topics_data);
            session.bytes = session.partitions.bytes();
        }
        if !is_bounded || !self.make_room(session.bytes) {
            self.count.dec();
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if session.partitions.is_empty() {
            self.count.dec();
            return Ok(None);
        }
        request.topics = session.partitions.to_request();
        let ranks = Some(session.partitions.ranks());
        let superseded = CancellationToken::new();
        session._last_fetch = superseded.clone().drop_guard();
        session.next_epoch = epoch_after(session.next_epoch);
        session.used_at = Instant::now();
        self.insert(session_id, session);
        Ok(Some(FetchContext { session_id, ranks, superseded }))
    }

    /// Evicts sessions to fit one of this size, as Kafka does: first unused ones, then smaller ones that are
    /// not new. Plain LRU would thrash all sessions once there are too many consumers.
    fn make_room(&mut self, bytes: usize) -> bool {
        if bytes > FETCH_SESSION_BYTES_MAX {
            return false;
        }
        while self.by_id.len() >= FETCH_SESSIONS_MAX || self.bytes + bytes > FETCH_CACHE_BYTES_MAX {
            let now = Instant::now();
            let evictable = self.by_id.iter().filter_map(|(id, session)| {
                let is_used = now - session.used_at <= FETCH_SESSION_EVICTION_AGE;
                let is_old = now - session.created_at > FETCH_SESSION_EVICTION_AGE;
                (!is_used || (is_old && session.bytes < bytes)).then_some((is_used, session.bytes, *id))
            });
            let Some((_, _, id)) = evictable.min() else { return false };
            self.remove(id);
        }
        true
    }

    fn insert(&mut self, id: i32, session: FetchSession) {
        self.bytes += session.bytes;
        self.by_id.insert(id, session);
        self.count.set(self.by_id.len() as i64);
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.by_id.remove(&id) {
            self.bytes -= session.bytes;
            self.count.dec();
        }
    }
}

fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::messages::FetchPartition;

    fn sessions() -> FetchSessions {
        FetchSessions::new(IntGauge::new("sessions", "Sessions.").unwrap())
    }

    /// Returns the id of the session, or 0.
    fn fetch(
        sessions: &FetchSessions,
        caller: &str,
        (session_id, session_epoch): (i32, i32),
        indexes: std::ops::Range<i32>,
    ) -> Result<i32, ErrorCode> {
        let partitions =
            indexes.map(|index| FetchPartition { partition: index, ..Default::default() }).collect();
        let topics = vec![FetchTopic { topic: "t".into(), topic_id: 0, partitions }];
        let mut request = FetchRequest { session_id, session_epoch, topics, ..Default::default() };
        Ok(sessions.begin(Some(caller), false, &mut request)?.map_or(0, |context| context.session_id))
    }

    #[test]
    fn the_epoch_wraps_past_those_of_full_fetches() {
        assert_eq!([0, 1, i32::MAX].map(epoch_after), [1, 2, 1]);
    }

    #[test]
    fn another_user_can_neither_continue_nor_close_a_fetch_session() {
        let sessions = sessions();
        let id = fetch(&sessions, "ann", (0, 0), 0..1).unwrap();
        assert_eq!(fetch(&sessions, "bob", (id, 1), 0..1), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(fetch(&sessions, "bob", (id, -1), 0..1), Ok(0));
        assert_eq!(fetch(&sessions, "ann", (id, 1), 0..1), Ok(id));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_evicts_unused_sessions_and_then_old_smaller_ones() {
        let sessions = sessions();
        let open = |count| fetch(&sessions, "ann", (0, 0), 0..count).unwrap();
        let is_kept = |id, epoch| fetch(&sessions, "ann", (id, epoch), 0..1).is_ok();
        let unused = open(9);
        let small = open(1);
        let others: Vec<i32> = (2..FETCH_SESSIONS_MAX).map(|_| open(2)).collect();
        assert_eq!(open(20), 0, "all sessions are new");
        tokio::time::advance(2 * FETCH_SESSION_EVICTION_AGE).await;
        assert!(is_kept(small, 1) && others.iter().all(|id| is_kept(*id, 1)));
        assert_ne!(open(2), 0);
        assert!(!is_kept(unused, 1) && is_kept(small, 2));
        assert_ne!(open(2), 0);
        assert!(!is_kept(small, 3));
        assert_eq!(open(2), 0, "no session is smaller");
    }

    #[tokio::test(start_paused = true)]
    async fn each_session_and_all_together_are_bounded_in_bytes() {
        let sessions = sessions();
        let open = |count| fetch(&sessions, "ann", (0, 0), 0..count).unwrap();
        assert_eq!(open(33_000), 0);
        let ids: Vec<i32> = (0..9).map(|_| open(32_000)).collect();
        assert_eq!(ids.iter().position(|id| *id == 0), Some(8));
        let grown = fetch(&sessions, "ann", (ids[0], 1), 32_000..33_000);
        assert_eq!(grown, Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(sessions.0.lock().count.get(), 7);
        assert_ne!(open(32_000), 0);
    }
}
