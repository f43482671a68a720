//! Limits that clients can meet. The guide lists them.

use std::time::Duration;

pub(crate) const MIB: usize = 1024 * 1024;

/// Largest `Produce` request, bytes.
pub(crate) const PRODUCE_BYTES_MAX: usize = 32 * MIB;
/// Largest other request, bytes.
pub(crate) const REQUEST_BYTES_MAX: usize = 4 * MIB;
/// Largest request before the login, bytes.
pub(crate) const LOGIN_BYTES_MAX: usize = phalanx_gateway::LOGIN_BYTES_MAX;
/// Requests of one connection that are not answered yet.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 64;
/// Time to log in, to send a request that has begun, and to take a response.
pub(crate) const TRANSFER_MAX: Duration = Duration::from_secs(30);

/// Largest batch as it is sent, bytes: the largest body of a message.
pub(crate) const BATCH_BYTES_MAX: usize = 16 * MIB;
/// Most records in a response to a fetch, bytes. The first batch comes whole.
pub(crate) const FETCH_BYTES_MAX: usize = 8 * MIB;
/// Fetches that read for the formats from before Kafka 0.11 at a time. Each reserves a largest batch.
pub(crate) const CONVERSIONS_MAX: usize = 2;
/// Longest wait of a fetch.
pub(crate) const FETCH_WAIT_MAX: Duration = Duration::from_secs(30);
/// Most fetch sessions of one gateway: Kafka's default of `max.incremental.fetch.session.cache.slots`.
pub(crate) const FETCH_SESSIONS_MAX: usize = 1000;
/// Most memory of one fetch session, bytes.
pub(crate) const FETCH_SESSION_BYTES_MAX: usize = 4 * MIB;
/// Most memory of all fetch sessions of one gateway, bytes.
pub(crate) const FETCH_CACHE_BYTES_MAX: usize = 32 * MIB;
/// A fetch session of this age yields to a larger one. If it was unused for this long, it yields to any.
pub(crate) const FETCH_SESSION_EVICTION_AGE: Duration = Duration::from_secs(120);
/// Calls to the cluster that one request makes at a time.
pub(crate) const CALLS_PER_REQUEST_MAX: usize = 16;

/// Most partitions of a topic.
pub(crate) const PARTITIONS_MAX: i32 = 10_000;
/// Longest id of a group, a member or a transactional producer, bytes: the longest string of the protocol.
pub(crate) const ID_BYTES_MAX: usize = i16::MAX as usize;
/// The same below feature level 10, where an id must fit a key of the journal.
pub(crate) const SHORT_ID_BYTES_MAX: usize = 512;
/// Most bytes that the group's id takes in the offsets of one commit, each of which has a copy of it.
pub(crate) const COMMIT_ID_BYTES_MAX: usize = 64 * MIB;
/// Most members of a group that an operator can allow.
pub(crate) const MEMBERS_MAX: usize = 32_768;
/// Most bytes of what the members of a group have sent when they joined.
pub(crate) const MEMBER_BYTES_MAX: usize = 8 * MIB;
/// Most topics that a member of the consumer protocol subscribes to.
pub(crate) const SUBSCRIBED_TOPICS_MAX: usize = 4096;
/// Most partitions of these topics.
pub(crate) const SUBSCRIBED_PARTITIONS_MAX: i32 = 65_536;
/// Most partitions that all share groups read. Each takes a topic and a subscription.
pub(crate) const SHARE_PARTITIONS_MAX: i32 = 100_000;
/// Most partitions in all share sessions of one gateway.
pub(crate) const SHARE_SESSION_PARTITIONS_MAX: usize = 250_000;
/// Most dead letters of share groups that wait for their topics. A further one stops its partition.
pub(crate) const SHARE_DEAD_LETTERS_MAX: u64 = 10_000_000;
/// Largest row of a transaction, with its offsets and the names of its topics, bytes.
pub(crate) const TRANSACTION_BYTES_MAX: usize = BATCH_BYTES_MAX - MIB;
/// The coordinator takes no further groups, members and offsets beyond about this many bytes.
pub(crate) const COORDINATOR_BYTES_MAX: usize = 256 * MIB;
/// By default, records, offsets and unused transactional ids are kept this long, ms.
pub(crate) const RETENTION_MS: u64 = 7 * 24 * 3_600_000;

// A group and a transaction are each stored as one message.
const _: () = assert!(MEMBER_BYTES_MAX + REQUEST_BYTES_MAX < BATCH_BYTES_MAX);
