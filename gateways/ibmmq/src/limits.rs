//! The limits of the gateway and of the import.

/// Open connections.
pub(crate) const CONNECTIONS_MAX: usize = 10_000;
/// Running gets, with those that clean up after a client that has gone.
pub(crate) const GETS_MAX: usize = 2 * CONNECTIONS_MAX;
/// The largest body that a queue can allow.
pub(crate) const BODY_BYTES_MAX: usize = 16 << 20;
/// The body of a login.
pub(crate) const LOGIN_BYTES_MAX: usize = phalanx_gateway::LOGIN_BYTES_MAX;
/// Entries of one message list.
pub(crate) const LIST_COUNT_MAX: usize = 100_000;
/// A correlation id that an application has chosen, as in IBM MQ.
pub(crate) const CORRELATION_ID_BYTES_MAX: usize = 256;
/// Longest expiry of a message, as in IBM MQ.
pub(crate) const EXPIRY_MS_MAX: u64 = 99_999_999_900;
/// Highest message priority, as in IBM MQ.
pub(crate) const PRIORITY_MAX: u8 = 9;
/// The name of a queue. IBM MQ allows 48.
pub(crate) const NAME_BYTES_MAX: usize = 255;
/// One MQSC command with all its lines.
pub(crate) const COMMAND_BYTES_MAX: usize = 64 << 10;
/// Commands of one MQSC file.
pub(crate) const COMMANDS_MAX: usize = 500_000;
