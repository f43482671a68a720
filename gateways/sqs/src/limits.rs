//! Limits of the gateway, with their units. Those of SQS itself are defined where they are checked.

/// Open connections. Further ones are closed at once.
pub const CONNECTIONS_MAX: usize = 20_000;
/// Receives that wait for messages at the same time. Further ones are refused at once, and SDKs retry them.
pub const LONG_POLLS_MAX: usize = 10_000;
const _: () = assert!(LONG_POLLS_MAX < CONNECTIONS_MAX);
/// Body of one request, bytes: a batch of 1 MiB, of which each byte may be written with several characters.
pub const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Move tasks that one node runs at the same time.
pub const MOVE_TASKS_MAX: usize = 100;
/// Subscriptions of SNS in all accounts. Each has a relay, with a consumer, on every node.
pub const SUBSCRIPTIONS_MAX: usize = 10_000;
/// HTTP endpoints that one node is asking for a confirmation.
pub const CONFIRMATIONS_MAX: usize = 1_000;
/// Length of the part of an invalid value that an error echoes, characters.
pub const SHOWN_CHARS_MAX: usize = 512;
