//! The limits and defaults of the client.

use std::time::Duration;

use phalanx_levels::Feature;

/// Default seed addresses: the three nodes of `phalanx dev`.
pub const DEFAULT_ADDRESSES: [&str; 3] =
    ["http://127.0.0.1:7420", "http://127.0.0.1:7421", "http://127.0.0.1:7422"];

/// Default timeout for establishing one connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Default number of concurrent calls on one connection, including open consumers and producers. Additional
/// calls use another connection. Nodes accept 256 by default (`limits.streams`), and let further calls wait
/// without an error.
pub const CALLS_PER_CONNECTION: usize = 200;
/// Maximum number of connections to one node. When all of them are full, the next call fails.
pub const CONNECTIONS_PER_NODE_MAX: usize = 32;
/// How long an additional connection must be idle before it is closed. It is closed after at most twice this
/// time.
pub const CONNECTION_IDLE: Duration = Duration::from_secs(10);
/// Timeout of `connect`.
pub const CONNECT_DEADLINE: Duration = Duration::from_secs(10);
/// Default interval between keepalive pings. Idle connections are pinged too, to detect dead peers.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// Default time to wait for a ping's acknowledgement before the connection is closed.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Default timeout of a call, including its retries.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(30);
/// Default timeout from `enqueue` to the confirmation. After it, the outcome is reported as unknown.
pub const SEND_DEADLINE: Duration = Duration::from_secs(30);
/// Default timeout from a settle to its response. After it, the outcome is reported as unknown.
pub const SETTLE_DEADLINE: Duration = Duration::from_secs(30);
/// Default time to wait for a node's response before the client fails over to another node.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// While responses are slow, the stall timeout and a consumer's [`CLOSE_DEADLINE`] grow up to this multiple.
pub(crate) const STALL_FACTOR_MAX: u32 = 4;
/// How long after the last slow response they stay longer.
pub(crate) const STALL_REMEMBERED: Duration = Duration::from_secs(60);
/// How long to wait for a leader's response before asking other nodes whether there is a new leader. It is
/// also the interval between these probes.
pub const DOUBT_AFTER: Duration = Duration::from_millis(300);
/// Default timeout for opening a consumer or a producer.
pub const OPEN_DEADLINE: Duration = Duration::from_secs(30);
/// Timeout for closing a consumer gracefully.
pub const CLOSE_DEADLINE: Duration = Duration::from_secs(5);

/// Initial delay between retries. It doubles with each retry, up to [`BACKOFF_MAX`].
pub const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// Maximum delay between retries, unless the server asks for a longer one.
pub const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Maximum retry delay that the client accepts from a server.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(5);
/// How long an address is avoided after it was unreachable. The time doubles with each failure, up to
/// [`PENALTY_MAX`].
pub const PENALTY_MIN: Duration = Duration::from_millis(250);
/// Maximum time for which an unreachable address is avoided.
pub const PENALTY_MAX: Duration = Duration::from_secs(15);
/// How long a queue's leader is cached. The expiry lets the client notice a leader change even if nodes
/// forward its calls.
pub const TOPOLOGY_AGE_MAX: Duration = Duration::from_secs(30);
/// Maximum number of queues whose leaders the client caches.
pub const TOPOLOGY_QUEUES_MAX: usize = 4_096;
/// Maximum number of node addresses that the client keeps, including the configured ones.
pub const ADDRESSES_MAX: usize = 256;

/// Default number of messages in a producer's window, counting both unsent and unconfirmed messages.
pub const PRODUCER_WINDOW_MESSAGES: usize = 1_024;
/// Default number of payload bytes in a producer's window, counting both unsent and unconfirmed messages.
pub const PRODUCER_WINDOW_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of unconfirmed batches of one producer. The server remembers the last 1,024 results, and
/// the result of a retried batch must still be among them.
pub const BATCHES_IN_FLIGHT_MAX: usize = 512;
const _: () = assert!(BATCHES_IN_FLIGHT_MAX < 1_024);
/// Default number of waiting messages that a producer combines into one batch.
pub const COALESCE_MESSAGES: usize = 64;
/// Default number of payload bytes that a producer combines into one batch.
pub const COALESCE_BYTES: usize = 64 * 1024;
/// Maximum time that a message may wait for others to join its batch.
pub const LINGER_MAX: Duration = Duration::from_secs(1);
/// Size in bytes above which a message gets a batch of its own, because batching would save nothing.
pub const COALESCE_MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// Size in bytes above which a batch is sent only while no other batch is unconfirmed. If the server rejects
/// a frame as too large, the client then knows which batch caused it.
pub const SOLO_BYTES: usize = 1024 * 1024;
/// Target size of a producer's frame, in bytes. Batches are added to a frame until it reaches this size.
pub const FRAME_BYTES: usize = 256 * 1024;
/// Maximum number of frames that wait for the transport.
pub const FRAMES_QUEUED: usize = 2;
/// Maximum number of messages in one explicit batch.
pub const BATCH_MESSAGES_MAX: usize = 1_024;
/// Maximum number of messages in one [`Client::send`](crate::Client::send). Older nodes accept only
/// [`BATCH_MESSAGES_MAX`].
pub const SEND_MESSAGES_MAX: usize = 16_384;
/// Maximum number of queues and topics in one transaction, from feature level 10.
pub const TRANSACTION_QUEUES_MAX: usize = 256;
/// Maximum number of sends in one [`Client::try_send_each`](crate::Client::try_send_each).
pub const SEND_EACH_COUNT_MAX: usize = 256;
/// Maximum number of payload bytes in an explicit batch of several messages.
pub const BATCH_BYTES_MAX: usize = 20 * 1024 * 1024;
/// Maximum size of one message, in bytes: the largest body that a queue may allow, plus headers and fields.
pub const MESSAGE_BYTES_MAX: usize = 18 * 1024 * 1024;
/// Maximum number of headers of one message.
pub const HEADERS_MAX: usize = 128;
/// Maximum length of a header name, in bytes.
pub const HEADER_NAME_BYTES_MAX: usize = 255;
/// Maximum total size of a message's header names and values that every feature level accepts, in bytes.
pub const HEADERS_BYTES_MAX: usize = 64 * 1024;
/// Maximum total size of a message's header names and values from [`LARGE_HEADERS_LEVEL`] on, in bytes.
///
/// Nodes accept 50% more, so that such a message can still be forwarded after settles, dead-lettering and
/// gateways have added headers.
pub const LARGE_HEADERS_BYTES_MAX: usize = 1024 * 1024;
/// The lowest feature level that supports large headers.
pub const LARGE_HEADERS_LEVEL: u32 = Feature::MessageLimits.level();
/// Maximum length of a message's ordering key, in bytes.
pub const GROUP_BYTES_MAX: usize = 1_024;

/// Default number of messages that a consumer may have in flight, including those buffered in the client.
pub const CONSUMER_WINDOW_MESSAGES: u32 = 256;
/// The largest consumer window that the server allows, in messages.
pub const CONSUMER_WINDOW_MESSAGES_MAX: u32 = 65_536;
/// The server's limit on the messages that all consumers of a queue have in flight together.
pub const QUEUE_IN_FLIGHT_MAX: u64 = 1_000_000;
/// Default number of payload bytes that a consumer may have in flight, including those buffered in the
/// client.
pub const CONSUMER_WINDOW_BYTES: u64 = 8 * 1024 * 1024;
/// How long deliveries wait for a consumer's [memory](crate::ConsumerBuilder::memory) by default.
pub const MEMORY_WAIT: Duration = Duration::from_secs(2);
/// Default time for which the client automatically extends a lease.
pub const MAX_PROCESSING: Duration = Duration::from_secs(60 * 60);
/// Redelivery delay of a message whose handler returned an error or panicked.
pub const NACK_DELAY: Duration = Duration::from_secs(1);
/// Redelivery delay of a message that does not match its checksum.
pub const DAMAGED_NACK_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of settles in one frame.
pub const SETTLES_PER_FRAME: usize = 4_096;
/// Maximum number of messages that one `receive` returns.
pub const RECEIVE_MESSAGES_MAX: u32 = 1_024;
/// Maximum wait of one long poll. A `receive` with a longer wait makes several calls.
pub const RECEIVE_WAIT_MAX: Duration = Duration::from_secs(20);

/// Default limit on the size of a response or stream frame that the client accepts, in bytes.
pub const DECODE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum size of an HTTP/2 frame that the client accepts, in bytes. Each frame costs a system call.
pub const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// Default HTTP/2 flow-control window of one stream, in bytes.
pub const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Default HTTP/2 flow-control window of one connection, in bytes.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// Number of queues that a listing requests per page.
pub const PAGE_SIZE: u32 = 1_000;
/// Maximum size of a record's value, in bytes.
pub const RECORD_VALUE_BYTES_MAX: usize = 64 * 1024;

/// How long a reply queue outlives its requester.
pub const REPLY_QUEUE_EXPIRES: Duration = Duration::from_secs(60);
/// How long an ephemeral subscription outlives its consumer, unless its settings say otherwise.
pub const EPHEMERAL_EXPIRES: Duration = Duration::from_secs(60);
/// Maximum number of replies that a requester has in flight.
pub const REPLIES_WINDOW: u32 = 1_024;
/// Maximum number of a requester's requests that wait for a reply. Further requests fail.
pub const REQUESTS_MAX: usize = 65_536;
/// Maximum number of rejects with details in one frame. At 4 KiB each, they fit into the smallest request
/// size that a node may be configured with.
pub(crate) const REJECT_DETAILS_PER_FRAME: usize = 8;

/// Maximum number of batches in one append.
pub const APPEND_BATCHES_MAX: usize = 1_024;
/// Maximum number of messages in all batches of one append.
pub const APPEND_MESSAGES_MAX: usize = 16_384;
/// Maximum encoded size of all messages of one append, in bytes.
pub const APPEND_BYTES_MAX: usize = 20 * 1024 * 1024;
/// Maximum number of keys whose latest messages one call can request.
pub const LATEST_KEYS_MAX: usize = 1_024;
