//! An id for each message, for protocols whose servers give one. It is the same through every gateway, in a
//! dead-letter queue, and after a restore.

mod origin;
mod uuid;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use phalanx_client::headers::dead_letter;
use phalanx_client::lineage::{KIND, Lineage};
use phalanx_client::{Client, Error, Message, Record, SEQUENCES_PER_PART};

use crate::{LookupCache, Retention};
pub use origin::{Origin, dead_letter_header};
use uuid::message_id;
pub use uuid::uuid;

/// A restore writes its records before its queues get their names, and those have the highest uids. This
/// age is for a queue that somebody creates in the middle of a restore.
const AGE_MAX: Duration = Duration::from_secs(60);
/// How long a call waits for the records before it goes on with those that were read earlier.
const REFRESH_WAIT: Duration = Duration::from_millis(200);
/// 2^64 divided by the golden ratio. Its multiples are far from each other (Fibonacci hashing).
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// A queue or topic among those of all clusters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ClusterQueue {
    cluster: u64,
    uid: u64,
}

/// Where the messages of a restored queue come from.
struct FormerQueue {
    queue: ClusterQueue,
    sequence_end: u64,
}

/// Gives messages their ids. They differ between clusters, because programs keep ids in databases.
pub struct MessageIds {
    cluster: u64,
    former_queues: BTreeMap<ClusterQueue, FormerQueue>,
    /// A queue with this uid existed when the records were read.
    known_uid: u64,
}

/// Keeps what [`MessageIds`] must know of the backups that were restored.
pub struct MessageIdCache {
    own: Client,
    cluster: u64,
    /// The highest uid that was asked for.
    uid_max: AtomicU64,
    cache: LookupCache<(), Result<Arc<MessageIds>, Error>>,
}

impl MessageIdCache {
    /// `cluster` is the lower half of the cluster's id.
    #[must_use]
    pub fn new(own: &Client, cluster: u64) -> Self {
        let retention =
            |read: &Result<_, _>| if read.is_ok() { Retention::Keep } else { Retention::KeepEarlier };
        Self {
            own: own.in_namespace("default"),
            cluster,
            uid_max: AtomicU64::new(0),
            cache: LookupCache::new(1, AGE_MAX, retention),
        }
    }

    /// Returns the id generator for the messages of this queue or topic. Fetch it before a call takes effect,
    /// since the call must not fail afterwards.
    ///
    /// # Errors
    /// If the records of restores cannot be read.
    pub async fn ids(&self, uid: u64) -> Result<Arc<MessageIds>, Error> {
        match self.cache.get_or_stale(&(), REFRESH_WAIT, || self.read(uid)).await? {
            ids if uid <= ids.known_uid => Ok(ids),
            _ => self.cache.get_fresh(&(), || self.read(uid)).await,
        }
    }

    async fn read(&self, uid: u64) -> Result<Arc<MessageIds>, Error> {
        let known_uid = self.uid_max.fetch_max(uid, Ordering::Relaxed).max(uid);
        let records = match self.own.records().list(KIND, "").await {
            Err(error) if error.needs_feature_level() || error.is_unsupported() => Vec::new(),
            records => records?,
        };
        let former_queues = records.iter().filter_map(former_queues_in).flatten().collect();
        Ok(Arc::new(MessageIds { cluster: self.cluster, former_queues, known_uid }))
    }
}

fn former_queues_in(record: &Record) -> Option<impl Iterator<Item = (ClusterQueue, FormerQueue)>> {
    let cluster = u64::from_str_radix(record.key.split_once('.')?.0, 16).ok()?;
    let lineage = Lineage::read(&record.value)?;
    Some(lineage.sequence_ends.into_iter().filter_map(move |(uid, sequence_end)| {
        let queue =
            ClusterQueue { cluster: lineage.former_cluster, uid: uid.checked_sub(lineage.uid_shift)? };
        Some((ClusterQueue { cluster, uid }, FormerQueue { queue, sequence_end }))
    }))
}

impl MessageIds {
    /// The id of a message that was sent to the queue or topic with this uid.
    #[must_use]
    pub fn of(&self, uid: u64, sequence: u64) -> String {
        self.at(ClusterQueue { cluster: self.cluster, uid }, sequence)
    }

    /// Returns an id like [`Self::of`], for protocols whose ids are numbers. It is below 2^63, and unique
    /// within its queue. The ids of other queues and clusters start elsewhere.
    #[must_use]
    pub fn number_of(&self, uid: u64, sequence: u64) -> u64 {
        let first = self.first_queue(ClusterQueue { cluster: self.cluster, uid }, sequence);
        ((first.uid ^ first.cluster).wrapping_mul(SPREAD) >> 2).wrapping_add(sequence)
    }

    /// The uid that the queue had when the message was sent to it, which may be before a restore.
    #[must_use]
    pub fn first_uid(&self, uid: u64, sequence: u64) -> u64 {
        self.first_queue(ClusterQueue { cluster: self.cluster, uid }, sequence).uid
    }

    /// Whether a restore or a promotion has brought this message from a former history of its queue.
    #[must_use]
    pub fn is_inherited(&self, uid: u64, sequence: u64) -> bool {
        let queue = ClusterQueue { cluster: self.cluster, uid };
        self.first_queue(queue, sequence) != queue
    }

    /// Tells a message from the others of its queue, for the deduplication ids of a relay. The sequence alone
    /// does so only in a cluster's first life: a promotion gives sequences again that targets still remember.
    #[must_use]
    pub fn relay_key(&self, uid: u64, sequence: u64) -> String {
        let cluster = self.first_queue(ClusterQueue { cluster: self.cluster, uid }, sequence).cluster;
        if self.was_restored(cluster) { format!("{sequence}@{cluster:x}") } else { sequence.to_string() }
    }

    /// A dead letter has the id of its origin.
    #[must_use]
    pub fn of_received(&self, uid: u64, sequence: u64, message: &Message) -> String {
        let queue = self.first_queue(ClusterQueue { cluster: self.cluster, uid }, sequence);
        // The uid of an origin is one of the cluster in which the message first became a dead letter. After a
        // second step, that may be an earlier cluster, and a guess might give the id of another message.
        let is_ambiguous = || {
            let history = dead_letter_header(message, dead_letter::HISTORY);
            let is_relayed = Origin::before_relays(message).is_some();
            (is_relayed || history.is_some_and(|steps| steps.contains('\n')))
                && self.was_restored(queue.cluster)
        };
        match Origin::first(message).filter(|_| !is_ambiguous()) {
            Some(origin) => self.at(ClusterQueue { uid: origin.queue_uid, ..queue }, origin.sequence),
            None => self.at(queue, sequence),
        }
    }

    fn at(&self, queue: ClusterQueue, sequence: u64) -> String {
        let first = self.first_queue(queue, sequence);
        message_id(first.uid ^ first.cluster, sequence)
    }

    fn first_queue(&self, mut queue: ClusterQueue, sequence: u64) -> ClusterQueue {
        // Each part of a partitioned queue has a record of its own, by the uids behind that of the queue.
        let part = sequence / SEQUENCES_PER_PART;
        queue.uid = queue.uid.wrapping_add(part);
        // A promotion keeps the uids, so wrong records could form a cycle.
        for _ in 0..self.former_queues.len() {
            let former = self.former_queues.get(&queue).filter(|former| sequence < former.sequence_end);
            let Some(former) = former else { break };
            queue = former.queue;
        }
        ClusterQueue { uid: queue.uid.wrapping_sub(part), ..queue }
    }

    fn was_restored(&self, cluster: u64) -> bool {
        self.former_queues
            .range(ClusterQueue { cluster, uid: 0 }..=ClusterQueue { cluster, uid: u64::MAX })
            .next()
            .is_some()
    }
}
