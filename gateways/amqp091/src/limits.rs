//! Limits of connections, channels and messages, with their units.

use std::time::Duration;

use phalanx_client::limits::{HEADERS_BYTES_MAX, HEADERS_MAX};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Highest channel number of a connection, as in RabbitMQ.
pub(crate) const CHANNEL_MAX: u16 = 2047;
/// Largest frame, bytes, as in RabbitMQ.
pub(crate) const FRAME_BYTES_MAX: u32 = 128 * 1024;
/// Largest frame before the login, bytes. A signed token must fit.
pub(crate) const LOGIN_FRAME_BYTES_MAX: usize = phalanx_gateway::LOGIN_BYTES_MAX;
/// Channels of all connections of a gateway.
pub(crate) const CHANNELS_TOTAL_MAX: usize = 200_000;
/// Consumers of all connections of a gateway.
pub(crate) const CONSUMERS_TOTAL_MAX: usize = 100_000;

/// Time for each step that a client takes in the handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the frames of one message to arrive.
pub(crate) const CONTENT_TIMEOUT: Duration = Duration::from_secs(120);
/// While others wait for its memory, a message may fall this far behind [`CONTENT_BYTES_PER_SECOND_MIN`].
pub(crate) const CONTENT_GRACE: Duration = Duration::from_secs(5);
pub(crate) const CONTENT_BYTES_PER_SECOND_MIN: usize = 256 * KIB;
/// Time for channels to send their last confirms before the gateway closes their connection, and then for the
/// client to respond.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the channels of a closed connection to settle and return their deliveries.
pub(crate) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Body of a message, bytes: the most that a queue can allow, and the default of RabbitMQ 4.
pub(crate) const BODY_BYTES_MAX: usize = 16 * MIB;
/// Properties of a message with its headers below feature level 10, bytes. The rest is for the gateway's
/// other headers. From that level on, only the frame limits them.
pub(crate) const PROPERTIES_BYTES_MAX: usize = HEADERS_BYTES_MAX - KIB;
/// Headers are also stored as strings until their total size reaches this, bytes. Applies from feature level
/// 10 on.
pub(crate) const READABLE_BYTES_MAX: usize = 3 * FRAME_BYTES_MAX as usize;
/// Headers that are also stored as text.
pub(crate) const READABLE_HEADERS_MAX: usize = 100;
const _: () = assert!(READABLE_HEADERS_MAX < HEADERS_MAX);
/// Longest `expiration`, ms: ten years, as in RabbitMQ.
pub(crate) const EXPIRATION_MS_MAX: u64 = 315_360_000_000;

/// A connection is not read while it has this much in methods and messages that are not finished, bytes.
pub(crate) const CONNECTION_BYTES_MAX: usize = 8 * MIB;
/// What a connection may have even when the gateway's memory is used up, bytes: this much in messages, and as
/// much again in acks and other methods.
pub(crate) const CONNECTION_BYTES_MIN: usize = 16 * KIB;
/// What a method or a message counts in addition to its own bytes.
pub(crate) const COMMAND_OVERHEAD_BYTES: usize = 768;
/// What one transaction, the direct replies to one channel, or the interleaved messages of one connection may
/// take, bytes.
pub(crate) const RETAINED_BYTES_MAX: usize = 64 * MIB;

/// Deliveries pause while this much waits for the socket, bytes.
pub(crate) const OUTPUT_BYTES_MAX: usize = 256 * KIB;
/// Deliveries pause at this smaller output backlog while half of the node's delivery memory is in use, bytes.
pub(crate) const OUTPUT_BYTES_MIN: usize = 16 * KIB;
/// Methods pause while this much of their responses waits for the socket, bytes. Deliveries do not count, so
/// a client may publish and ack without reading them.
pub(crate) const ANSWER_BYTES_MAX: usize = MIB;
/// A connection is closed when its methods have paused for this time.
pub(crate) const ANSWER_STALL_MAX: Duration = Duration::from_secs(30);

/// A connection is reported as blocked when a publish has waited for this time. A failover takes less.
pub(crate) const BLOCKED_AFTER: Duration = Duration::from_secs(3);

/// Unacknowledged deliveries of a consumer without a prefetch count, and of `basic.get` on one channel.
pub(crate) const UNACKED_MAX: u32 = phalanx_client::limits::CONSUMER_WINDOW_MESSAGES_MAX;
/// Arguments of a consumer, bytes. They are kept for listings.
pub(crate) const CONSUMER_ARGUMENTS_BYTES_MAX: usize = 4 * KIB;
