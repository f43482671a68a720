//! The limits of client requests, with their units. A request that exceeds a limit is rejected before
//! anything is written.

use std::time::Duration;

use phalanx_state_machine::limits as machine;

/// Maximum number of messages in one unary send, and in one send of a transaction.
pub const SEND_MESSAGES_MAX: usize = machine::SEND_MESSAGES_MAX;
/// Maximum number of messages in one batch on a stream.
pub const BATCH_MESSAGES_MAX: usize = 1_024;
/// Maximum encoded size of the messages of one batch, bytes.
pub const BATCH_BYTES_MAX: usize = machine::SEND_BYTES_MAX as usize;
/// Maximum number of headers in one message. It is high because filters see only headers, and 64 KiB of AMQP
/// hold about 13,000 properties.
pub const HEADERS_MAX: usize = 16_384;
/// Maximum number of headers in one message below feature level 10.
pub const OLDER_HEADERS_MAX: usize = 128;
/// Maximum number of headers that are compared pairwise to find a duplicate name. A message with more is
/// decoded instead.
pub const COMPARED_HEADERS_MAX: usize = 256;
/// Maximum length of a header's name, bytes.
pub const HEADER_NAME_BYTES_MAX: usize = 255;
/// Maximum size of the names and values of all headers of one message, bytes.
pub const HEADERS_BYTES_MAX: usize = machine::HEADERS_BYTES_MAX;
/// Maximum number of headers that one reject adds.
pub const REJECT_HEADERS_MAX: usize = 16;
/// Maximum size of the cause and the headers of one reject, bytes.
pub const REJECT_DETAILS_BYTES_MAX: usize = 4_096;
/// Maximum number of headers that one settle sets or removes. Each counts as at least 64 bytes, so more would
/// never fit.
pub const HEADER_CHANGES_MAX: usize = machine::HEADER_CHANGES_BYTES_MAX as usize / 64;
/// Maximum length of a deduplication id, bytes.
pub const DEDUPLICATION_ID_BYTES_MAX: usize = 256;
/// Maximum length of each of `content_type`, `correlation_id`, `reply_to`, `traceparent` and `sent_to`,
/// bytes.
pub const ATTRIBUTE_BYTES_MAX: usize = 1_024;
/// Maximum length of an ordering key, bytes.
pub const GROUP_BYTES_MAX: usize = machine::GROUP_KEY_BYTES_MAX;

/// Maximum number of messages in one receive.
pub const RECEIVE_MESSAGES_MAX: u32 = machine::RECEIVE_MESSAGES_MAX;
/// Maximum payload in the response to one receive, bytes. It is below gRPC's usual limit of 4 MiB, so that
/// any client accepts it. A single message may be larger.
pub const RECEIVE_BYTES_MAX: u64 = 3 * 1024 * 1024;
/// Longest wait of one receive.
pub const RECEIVE_WAIT_MAX: Duration = Duration::from_secs(20);
/// A waiting receive responds this long before its caller's deadline, so that the response arrives in time.
pub const RECEIVE_RESPONSE_MARGIN: Duration = Duration::from_millis(200);

/// Default window of a consumer, in messages.
pub const WINDOW_MESSAGES_DEFAULT: u32 = 256;
/// Maximum window of a consumer, in messages.
pub const WINDOW_MESSAGES_MAX: u32 = machine::WINDOW_MESSAGES_MAX;
/// Default window of a consumer, in payload bytes.
pub const WINDOW_BYTES_DEFAULT: u64 = 8 * 1024 * 1024;
/// Maximum number of items in one settle.
pub const SETTLE_ITEMS_MAX: usize = 4_096;
/// Maximum number of token ranges in all items of one settle, or in the `held` of an attach.
pub const TOKEN_RANGES_MAX: usize = machine::SETTLE_RANGES_MAX;
/// Maximum number of messages that one call cancels.
pub const CANCEL_MESSAGES_MAX: usize = machine::DELETE_MESSAGES_MAX;
/// Longest lease, and longest delay of a nack, ms.
pub const LEASE_MS_MAX: u64 = machine::LEASE_MAX_MS;

/// Default number of messages in one peek.
pub const PEEK_MESSAGES_DEFAULT: u32 = 10;
/// Maximum number of messages in one peek.
pub const PEEK_MESSAGES_MAX: u32 = 1_000;
/// Maximum payload in the response to one peek, bytes. A single message may be larger.
pub const PEEK_BYTES_MAX: u64 = RECEIVE_BYTES_MAX;
/// Maximum number of reads, of [`PEEK_BYTES_MAX`] each, in a peek that truncates bodies.
pub const PEEK_READS_MAX: usize = 10;
/// A peek that truncates bodies starts no further read once it has read this much payload, bytes.
pub const PEEK_READ_BYTES_MAX: u64 = 24 * 1024 * 1024;
/// Default payload limit of one fetch, bytes.
pub const FETCH_BYTES_DEFAULT: u64 = 1024 * 1024;
/// Maximum payload of one `Fetch` or `ReadLatest`, bytes. A single message may be larger.
pub const FETCH_BYTES_MAX: u64 = RECEIVE_BYTES_MAX;
/// Maximum number of keys in one `ReadLatest`.
pub const LATEST_KEYS_MAX: usize = 1_024;
/// Default number of ordering groups on a page.
pub const GROUPS_PAGE_DEFAULT: u32 = 100;
/// Maximum number of ordering groups on a page. Groups that share a hash with the last one are added beyond
/// it.
pub const GROUPS_PAGE_MAX: u32 = 1_000;

/// Timeout for the first frame of a stream.
pub const FIRST_FRAME_DEADLINE: Duration = Duration::from_secs(10);
/// Timeout for a stream's command to get capacity in the batcher. The stream is not read meanwhile.
pub const STREAM_CAPACITY_DEADLINE: Duration = Duration::from_secs(5);
/// Timeout for the reply to a stream's command. After it the outcome may be unknown, and the stream ends.
pub const STREAM_WRITE_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of commands of one stream that await their replies. The state machine remembers as many
/// results for each producer, so that all of them can be retried.
pub const STREAM_COMMANDS_MAX: usize = machine::PRODUCER_RESULTS_MAX as usize;
/// Maximum number of frames of one stream that wait for the transport.
pub const STREAM_FRAMES_MAX: usize = 4;
/// Maximum number of deliveries in one frame.
pub const FRAME_DELIVERIES_MAX: usize = 256;
/// Maximum payload in one frame, bytes, unless a single delivery is larger.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Maximum length of a routing key, bytes.
pub const ROUTING_KEY_BYTES_MAX: usize = 255;

const ATTRIBUTE_BYTES_TOTAL: usize =
    5 * ATTRIBUTE_BYTES_MAX + ROUTING_KEY_BYTES_MAX + DEDUPLICATION_ID_BYTES_MAX + GROUP_BYTES_MAX;
/// Upper bound on the protobuf tags and lengths around one header or attribute, bytes.
const FIELD_OVERHEAD: usize = 16;
// Whatever passes the limits above must also pass those of the state machine.
const _: () = assert!(
    REJECT_DETAILS_BYTES_MAX + (REJECT_HEADERS_MAX + 1) * FIELD_OVERHEAD
        <= phalanx_state_machine::limits::REJECT_DETAILS_STORED_BYTES_MAX
);
const _: () = assert!(
    HEADERS_BYTES_MAX + ATTRIBUTE_BYTES_TOTAL + (HEADERS_MAX + 8) * FIELD_OVERHEAD
        <= machine::PAYLOAD_OVERHEAD_BYTES_MAX as usize
);
const _: () = assert!(BATCH_MESSAGES_MAX <= machine::SEND_MESSAGES_MAX);
