//! Arguments of `phalanx send`, `receive`, `consume`, `subscribe`, `request` and `reply`.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use phalanx_formats::parse::{duration_ms, header, place, unix_time};

use phalanx_client::Place;

/// Arguments of `send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// The queue or topic.
    pub queue: String,
    /// Body of the message. Default: the content of --file or of standard input.
    pub body: Option<String>,
    /// Send the content of a file as one message.
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with = "body", help_heading = "Input")]
    pub file: Option<PathBuf>,
    /// Send each line of standard input (or of --file) as a message. If a message is rejected, none after it
    /// is stored.
    #[arg(long, conflicts_with = "body", help_heading = "Input")]
    pub lines: bool,
    /// Send each JSON object of standard input (or of --file) as a message; the objects may be in an array.
    /// The fields are those that `consume --json` prints (body or body_base64, group, headers, content_type,
    /// deduplication_id, correlation_id, reply_to, traceparent, routing_key, priority), plus delay_ms,
    /// deliver_at_ms and ttl_ms. A body that is an object or an array is sent as JSON.
    #[arg(long, conflicts_with_all = ["body", "lines"], help_heading = "Input")]
    pub json: bool,
    /// Ordering key: messages with the same key are processed in order.
    #[arg(long, short = 'g', value_name = "KEY", help_heading = "Routing and order")]
    pub group: Option<String>,
    /// Routing key, for topics: dot-separated words that are matched against the patterns of subscriptions.
    #[arg(help_heading = "Routing and order")]
    #[arg(long, short = 'k', value_name = "KEY", default_value = "", hide_default_value = true)]
    pub routing_key: String,
    /// Fail if no subscription of the topic matches the message.
    #[arg(long, help_heading = "Routing and order")]
    pub mandatory: bool,
    /// Add a header; may be repeated.
    #[arg(help_heading = "Message fields")]
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<(String, String)>,
    /// Content type, such as application/json.
    #[arg(help_heading = "Message fields")]
    #[arg(long, value_name = "TYPE", default_value = "", hide_default_value = true)]
    pub content_type: String,
    /// Deduplication id: within the queue's deduplication window, a second message with the same id is not
    /// stored.
    #[arg(help_heading = "Routing and order")]
    #[arg(long, value_name = "ID", conflicts_with_all = ["lines", "json"])]
    pub dedup_id: Option<String>,
    /// Delay the delivery by this long, such as 10m or 30d. 0 delivers immediately, even if the queue has a
    /// default delay.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, help_heading = "Timing")]
    pub delay: Option<u64>,
    /// Deliver the message no earlier than this Unix time, in seconds, such as "$(date -d 'tomorrow 9:00'
    /// +%s)".
    #[arg(long, value_name = "SECONDS", value_parser = unix_time, help_heading = "Timing")]
    pub deliver_at: Option<SystemTime>,
    /// Time to live: the message expires after waiting this long, such as 30s.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, help_heading = "Timing")]
    pub ttl: Option<u64>,
    /// Priority, from 0 to 255. Higher priorities are delivered first, but never ahead of earlier messages in
    /// the same ordering group.
    #[arg(help_heading = "Routing and order")]
    #[arg(long, short = 'p', value_name = "0..255", default_value_t = 0, hide_default_value = true, value_parser = clap::value_parser!(u32).range(0..=255))]
    pub priority: u32,
    /// Correlation id, for the application's own use.
    #[arg(help_heading = "Message fields")]
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    pub correlation_id: String,
    /// Queue on which the sender expects a reply, for the application's own use.
    #[arg(help_heading = "Message fields")]
    #[arg(long, value_name = "QUEUE", default_value = "", hide_default_value = true)]
    pub reply_to: String,
}

/// Arguments of `receive`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("returns").args(["nack", "defer", "reject"])))]
pub struct ReceiveArgs {
    /// The queue.
    pub queue: String,
    /// Maximum number of messages to receive.
    #[arg(long, short = 'n', default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub count: u32,
    /// Wait this long for the first message.
    #[arg(long, short = 'w', default_value = "0s", value_name = "DURATION", value_parser = duration_ms)]
    pub wait: u64,
    /// Do not acknowledge the messages. They are redelivered when their lease expires.
    #[arg(long, help_heading = "Settlement")]
    pub no_ack: bool,
    /// Reject the messages after printing them. They go to the queue's dead-letter target, or are dropped if
    /// it has none.
    #[arg(long, conflicts_with = "no_ack", help_heading = "Settlement")]
    pub reject: bool,
    /// Reason for --reject. The dead letters carry it in the header phalanx-dead-letter-cause.
    #[arg(long, value_name = "TEXT", requires = "reject", help_heading = "Settlement")]
    pub cause: Option<String>,
    /// Defer the messages after printing them. They are parked until someone receives them with --sequence.
    #[arg(long, conflicts_with_all = ["no_ack", "reject", "auto_ack"], help_heading = "Settlement")]
    pub defer: bool,
    /// Return the messages to the queue after printing them. This counts as a delivery attempt.
    #[arg(long, conflicts_with_all = ["no_ack", "auto_ack", "keep"], help_heading = "Settlement")]
    pub nack: bool,
    /// Set a header on the messages, with --nack, --defer or --reject; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = header, help_heading = "Settlement")]
    #[arg(requires = "returns", conflicts_with = "auto_ack")]
    pub set_header: Vec<(String, String)>,
    /// Remove a header from the messages, with --nack, --defer or --reject; may be repeated.
    #[arg(help_heading = "Settlement")]
    #[arg(long, value_name = "NAME", requires = "returns", conflicts_with = "auto_ack")]
    pub remove_header: Vec<String>,
    /// Receive only from this ordering group, holding it exclusively until the command ends. With --no-ack,
    /// the hold lasts until the lease expires. With --keep, the group's state is set even if it has no
    /// messages.
    #[arg(long, value_name = "KEY", help_heading = "Ordering groups")]
    pub hold: Option<String>,
    /// Like --hold, but hold the next group that has a message and no consumer.
    #[arg(long, conflicts_with_all = ["hold", "sequence"], help_heading = "Ordering groups")]
    pub hold_next: bool,
    /// Store TEXT as the state of the ordering group, atomically with the acknowledgements. --headers and
    /// --json show it with every later message of the group. '' deletes the state.
    #[arg(help_heading = "Ordering groups")]
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["no_ack", "reject", "defer", "auto_ack"])]
    pub keep: Option<String>,
    /// Receive only the parked message with this sequence; may be repeated.
    #[arg(long, value_name = "N", conflicts_with_all = ["count", "wait"], help_heading = "Selection")]
    pub sequence: Vec<u64>,
    /// With --sequence: if the message is returned, defer it again instead of offering it to any consumer.
    #[arg(long, requires = "sequence", help_heading = "Selection")]
    pub keep_parked: bool,
    /// With --sequence: also receive the message if it is ready, unless earlier messages of its ordering
    /// group block it.
    #[arg(long, requires = "sequence", help_heading = "Selection")]
    pub include_ready: bool,
    /// Receive only messages that match this expression, such as "region = 'eu'" or "@correlation_id = 'a7'".
    /// Other messages stay in the queue.
    #[arg(help_heading = "Selection")]
    #[arg(long, value_name = "EXPRESSION", conflicts_with_all = ["sequence", "hold", "hold_next"])]
    pub selector: Option<String>,
    /// Deliver at most once: the server acknowledges the messages on delivery, whether or not they get
    /// printed.
    #[arg(long, conflicts_with = "no_ack", help_heading = "Settlement")]
    pub auto_ack: bool,
    /// How long the messages stay leased, such as 30s. Default: the queue's lease.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub lease: Option<u64>,
    /// Print JSON lines: the same as --output json.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Also print headers and the other message fields. JSON output always includes them.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
}

/// Arguments of `subscribe`.
#[derive(Debug, Args)]
pub struct SubscribeArgs {
    /// The topic.
    pub topic: String,
    /// Print only messages whose routing key matches this pattern of dot-separated words. In it, * matches
    /// one word, and # any number of words.
    #[arg(help_heading = "Selection")]
    #[arg(long, short = 'p', value_name = "PATTERN", default_value = "", hide_default_value = true)]
    pub pattern: String,
    /// Print only messages whose headers match this filter, such as "region = 'eu' and amount >= 10.5".
    #[arg(help_heading = "Selection")]
    #[arg(long, short = 'f', value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    pub filter: String,
    /// Position in the topic to start from: earliest, a sequence, how long ago (such as 15m), or
    /// unix:SECONDS. Default: new messages only.
    #[arg(long, value_name = "PLACE", value_parser = place, help_heading = "Selection")]
    pub from: Option<Place>,
    /// Skip a message if a newer one with the same ordering key is already waiting.
    #[arg(long, help_heading = "Selection")]
    pub latest_only: bool,
    /// Exit with status 0 after this many messages.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Print JSON lines: the same as --output json.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Also print headers and the other message fields. JSON output always includes them.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
}

/// Arguments of `request`.
#[derive(Debug, Args)]
pub struct RequestArgs {
    /// Queue to send the request to.
    pub queue: String,
    /// Body of the request. Default: standard input.
    pub body: Option<String>,
    /// Wait this long for the reply.
    #[arg(long, short = 'w', default_value = "30s", value_name = "DURATION", value_parser = duration_ms)]
    pub wait: u64,
    /// Ordering key: requests with the same key are handled in order.
    #[arg(long, short = 'g', value_name = "KEY")]
    pub group: Option<String>,
    /// Add a header; may be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<(String, String)>,
}

/// Arguments of `reply`.
#[derive(Debug, Args)]
pub struct ReplyArgs {
    /// Queue to take the requests from.
    pub queue: String,
    /// Run this command with `sh -c` for each request. It gets the body on standard input, and its output is
    /// the reply. If it exits with a non-zero status, the request is returned to the queue.
    #[arg(long, value_name = "CMD")]
    pub exec: String,
    /// Maximum number of commands that run concurrently.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub concurrency: u32,
    /// Exit with status 0 after this many replies.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
}

/// Arguments of `consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// The queue.
    pub queue: String,
    /// Exit with status 0 after this many messages have been acknowledged.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Keep waiting when no message is ready. By default the command exits then, even if delayed messages or
    /// retries are pending, unless --count is given.
    #[arg(long)]
    pub follow: bool,
    /// Run this command with `sh -c` for each message, one at a time, with the body on standard input. Exit
    /// status 0 acknowledges the message; any other returns it to the queue. 126 and 127 mean that the
    /// command cannot run, and stop `consume`. The environment contains PHALANX_SEQUENCE, PHALANX_TOKEN,
    /// PHALANX_ATTEMPT and PHALANX_GROUP.
    #[arg(long, value_name = "CMD", help_heading = "Running a command")]
    pub exec: Option<String>,
    /// Prefetch: the maximum number of messages in flight. Always 1 with --exec.
    #[arg(help_heading = "Consumer")]
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub window: u32,
    /// Deliver at most once: messages are acknowledged before they are printed or processed, and are never
    /// redelivered.
    #[arg(long, help_heading = "Consumer")]
    pub auto_ack: bool,
    /// Priority of this consumer. Consumers with a lower priority get messages only while this one's window
    /// is full, or not at all if the queue has --single-active.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = "Consumer")]
    pub priority: u32,
    /// Be the queue's only consumer: fail if it already has one, and lock others out.
    #[arg(long, help_heading = "Consumer")]
    pub exclusive: bool,
    /// Consume only messages that match this expression, such as "region = 'eu'" or "@correlation_id = 'a7'".
    /// Other messages stay in the queue.
    #[arg(long, value_name = "EXPRESSION", help_heading = "Consumer")]
    pub selector: Option<String>,
    /// Name of this consumer, as shown by `queue info`.
    #[arg(long, default_value = "phalanx-cli", help_heading = "Consumer")]
    pub name: String,
    /// Delay the redelivery of a message that the command failed on by this long. 0 uses the queue's
    /// back-off.
    #[arg(help_heading = "Running a command")]
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration_ms)]
    pub nack_delay: u64,
    /// Exit status with which the command rejects its message. A rejected message is not retried, and goes to
    /// the queue's dead-letter target if there is one.
    #[arg(help_heading = "Running a command")]
    #[arg(long, value_name = "STATUS", requires = "exec", value_parser = clap::value_parser!(i32).range(1..=255))]
    pub reject_status: Option<i32>,
    /// Print JSON lines: the same as --output json.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Also print headers and the other message fields. JSON output always includes them.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
}
